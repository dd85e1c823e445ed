import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Filters and indexes that do not fit in memory are read in parts.
@Suite struct TableIndexTests {
    private static let keys = 3_000
    private let files = ReadCount()

    private static func key(_ number: Int) -> String { "key-\(10_000 + number)" }

    /// Two tables whose keys alternate, each with dozens of partitions. Every third key is missing.
    private func engine(indexCacheBytes: Int, maxOpenTables: Int = 256, blockBytes: Int = 64) throws -> Engine {
        var options = EngineOptions()
        options.memtableMaxBytes = 1 << 20
        options.blockBytes = blockBytes
        options.blockCacheBytes = 0
        options.indexCacheBytes = indexCacheBytes
        options.maxOpenTables = maxOpenTables
        let engine = try Engine.open(directory: "/tables", fileSystem: files, options: options)
        var log = TestLog()
        for remainder in 0..<2 {
            for number in stride(from: remainder, to: Self.keys, by: 3) { try log.put(Self.key(number), "\(number)") }
            try log.bringUp(engine)
            try engine.flush()
        }
        return engine
    }

    @Test(arguments: [0, 6_000, 12_000, 1 << 20]) func readsAreRightAndMemoryIsBoundedWithAnyBudget(budget: Int) throws
    {
        let engine = try engine(indexCacheBytes: budget)
        for number in -1...Self.keys {
            let exists = 0..<Self.keys ~= number && number % 3 != 2
            #expect(try engine.get(Self.key(number)) == (exists ? "\(number)" : nil))
        }
        let items = try engine.view().items(limit: 7)
        #expect(items.map(\.key) == (0..<Self.keys).filter { $0 % 3 != 2 }.map { Array(Self.key($0).utf8) })
        #expect(try engine.view().reversedItems(limit: 7) == items.reversed())
        #expect(engine.statistics.openTables.bytes <= budget + 5_000)
    }

    /// The number of reads from the tables' files for each get of these keys.
    private func readsPerGet(_ engine: Engine, of numbers: StrideTo<Int>) throws -> Double {
        let before = files.reads.value
        for number in numbers { _ = try engine.get(Self.key(number)) }
        return Double(files.reads.value - before) / Double(numbers.underestimatedCount)
    }

    @Test func indexTakesFarLessMemoryThanItsBlockInTheFile() throws {
        let engine = try engine(indexCacheBytes: 1 << 20)
        for number in [3, 4] { _ = try engine.get(Self.key(number)) }
        #expect(engine.statistics.openTables.bytes < files.bytes.value / 3)
    }

    @Test func filterOnDiskIsSkippedOnlyWhileGetsFindTheirKeys() throws {
        let engine = try engine(indexCacheBytes: 0)
        let present = stride(from: 1, to: Self.keys - 3, by: 3)
        let missing = stride(from: 2, to: Self.keys - 3, by: 3)
        // A partition of the index, and a data block of the newer table.
        #expect(try readsPerGet(engine, of: present) < 2.1)
        // A partition of each table's filter.
        #expect(try readsPerGet(engine, of: missing) < 2.2)
    }

    /// Each index takes about 350 bytes, and each filter 1,280.
    @Test func filtersLeaveMemoryForTheIndexesOfTablesOpenedLater() throws {
        let engine = try engine(indexCacheBytes: 2_300, blockBytes: 512)
        for number in [4, 3] { _ = try engine.get(Self.key(number)) }
        let before = files.reads.value
        _ = try engine.view().execute(.range(start: [], end: [], limit: 1, maxBytes: .max))
        // The first data block of each table, and no partition.
        #expect(files.reads.value - before == 2)
    }

    /// The index leaves out shared prefixes and most trailers, so keys that are prefixes of each other are hardest.
    @Test(.needsReleaseBuild, arguments: 0..<10 as Range<UInt64>, [0, 1 << 20])
    func searchesAgreeWithASortedList(seed: UInt64, budget: Int) throws {
        var random = SplitMix64(seed: seed)
        func anyKey() -> String {
            let start = Bool.random(using: &random) ? "" : String(repeating: "a", count: 150)
            let letters = (0..<Int.random(in: 1...9, using: &random)).map { _ in "ab".randomElement(using: &random)! }
            return start + String(letters)
        }
        let engine = try Engine.open { options in
            options.memtableMaxBytes = 1 << 20
            options.blockBytes = 64
            options.indexCacheBytes = budget
        }
        var log = TestLog()
        let keys = Set((0..<400).map { _ in anyKey() }).sorted()
        for key in keys { try log.put(key, String(repeating: "v", count: .random(in: 0...200, using: &random))) }
        try log.bringUp(engine)
        try engine.flush()
        for key in keys + (0..<400).map({ _ in anyKey() }) {
            #expect((try engine.get(key) != nil) == keys.contains(key))
        }
        let items = try engine.view().items(limit: 1)
        #expect(items.map(\.key) == keys.map { Array($0.utf8) })
        #expect(try engine.view().reversedItems(limit: 1) == items.reversed())
    }

    @Test func reopeningATableDoesNotReloadItsFilterAndIndex() throws {
        let engine = try engine(indexCacheBytes: 0, maxOpenTables: 1)
        for number in [3, 4] { _ = try engine.get(Self.key(number)) }
        for number in stride(from: 5, to: Self.keys, by: 101) {
            let before = files.bytes.value
            _ = try engine.get(Self.key(number))
            #expect(files.bytes.value - before < 2_000)
        }
    }

    @Test func theMemoryOfDeletedTablesIsFreed() throws {
        let engine = try engine(indexCacheBytes: 1 << 20)
        for number in [3, 4] { _ = try engine.get(Self.key(number)) }
        #expect(engine.statistics.openTables.bytes > 5_000)
        engine.requestMerge()
        while let job = engine.takeBackgroundJob() { try job.run() }
        #expect(engine.statistics.openTables.bytes == 0)
    }

    /// The footer begins with the handles of the index and the filter.
    @Test(arguments: [0, 12]) func damageAfterTheFirstReadIsDetected(handleOffset: Int) throws {
        let engine = try engine(indexCacheBytes: 0)
        for number in [3, 4] { _ = try engine.get(Self.key(number)) }
        let path = "/tables/" + (try #require(try files.list("/tables").last { $0.hasSuffix(".sst") }))
        let bytes = ByteBuffer(bytes: try #require(files.disk.contents(of: path)))
        let start = try #require(bytes.getInteger(at: bytes.readableBytes - 60 + handleOffset, as: UInt64.self))
        files.disk.corrupt(path, at: Int(start) + 700, xor: 1)
        let error = #expect(throws: StorageError.self) {
            for number in 0..<Self.keys { _ = try engine.get(Self.key(number)) }
        }
        #expect(error?.description.contains("\(path) is corrupt") == true)
    }
}

/// A disk that counts reads and their bytes.
private final class ReadCount: ForwardingFileSystem {
    let disk = MemoryFileSystem()
    let bytes = Shared(0)
    let reads = Shared(0)

    private final class CountedFile: ForwardingFile {
        let file: any File
        private let counts: ReadCount

        init(_ file: any File, _ counts: ReadCount) {
            self.file = file
            self.counts = counts
        }

        func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
            let count = buffer.count
            counts.bytes.change { $0 += count }
            counts.reads.change { $0 += 1 }
            return try file.read(at: offset, into: buffer)
        }
    }

    func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        CountedFile(try disk.open(path, mode), self)
    }
}
