import NIOCore
import Testing
import VikDB
import VikTestSupport
import VikWire

/// Filters and indexes that do not fit in memory are read in parts.
@Suite struct TableIndexTests {
    private static let keys = 3_000
    private let files = ReadCount()

    private static func key(_ number: Int) -> String { "key-\(10_000 + number)" }

    /// Two tables whose keys alternate, each with dozens of partitions. Every third key is missing.
    private func engine(indexCacheBytes: Int, maxOpenTables: Int = 256) throws -> Engine {
        var options = EngineOptions()
        (options.memtableMaxBytes, options.blockBytes, options.blockCacheBytes) = (1 << 20, 64, 0)
        (options.indexCacheBytes, options.maxOpenTables) = (indexCacheBytes, maxOpenTables)
        let engine = try Engine.open(directory: "/tables", fileSystem: files, options: options)
        var log = TestLog()
        for remainder in 0..<2 {
            for number in stride(from: remainder, to: Self.keys, by: 3) { try log.put(Self.key(number), "\(number)") }
            try log.bringUp(engine)
            try engine.flush()
        }
        return engine
    }

    @Test(arguments: [0, 40_000, 1 << 20]) func readsAreRightAndMemoryIsBoundedWithAnyBudget(budget: Int) throws {
        let engine = try engine(indexCacheBytes: budget)
        for number in -1...Self.keys {
            let exists = 0..<Self.keys ~= number && number % 3 != 2
            #expect(try engine.get(Self.key(number)) == (exists ? "\(number)" : nil))
        }
        let items = try engine.view().items(limit: 7)
        #expect(items.map(\.key) == (0..<Self.keys).filter { $0 % 3 != 2 }.map { Array(Self.key($0).utf8) })
        #expect(try engine.view().reversedItems(limit: 7) == items.reversed())
        let bytes = engine.statistics.openTables.bytes
        #expect(bytes <= budget + 5_000 && (bytes > 40_000 || budget <= 40_000))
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
        #expect(engine.statistics.openTables.bytes > 40_000)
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

/// A disk that counts the bytes read.
private final class ReadCount: ForwardingFileSystem {
    let disk = MemoryFileSystem()
    let bytes = Shared(0)

    private final class CountedFile: ForwardingFile {
        let file: any File
        private let bytes: Shared<Int>

        init(_ file: any File, _ bytes: Shared<Int>) { (self.file, self.bytes) = (file, bytes) }

        func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
            let count = buffer.count
            bytes.change { $0 += count }
            return try file.read(at: offset, into: buffer)
        }
    }

    func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        CountedFile(try disk.open(path, mode), bytes)
    }
}
