import Synchronization
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The table cache stays within its limits, and reads are correct with any limits.
@Suite struct TableCacheTests {
    private let files = OpenFileCount()

    /// An engine with `tables` tables on level 0 that are never merged. They have one key each: key-0, key-1 and so on.
    ///
    /// - Parameter areDisjoint: whether a get searches one table only. If not, each table also has the last key of all.
    private func engine(
        tables: Int, maxTables: Int, areDisjoint: Bool = false
    ) throws -> Engine {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        options.level0MergeTables = tables + 1
        options.level0SlowdownTables = 2 * tables + 2
        options.level0StallTables = 2 * tables + 2
        options.maxOpenTables = maxTables
        // Without a block cache every read is from the file.
        options.blockCacheBytes = 0
        let engine = try Engine.open(directory: "/tables", fileSystem: files, options: options)
        var log = TestLog()
        for number in 0..<tables {
            try log.put("key-\(number)", "value-\(number)")
            if !areDisjoint { try log.put("shared", "\(number)") }
            try log.bringUp(engine)
            try engine.flush()
        }
        #expect(engine.statistics.tableCount == tables)
        return engine
    }

    @Test func noMoreTablesAreOpenThanTheCap() throws {
        let engine = try engine(tables: 12, maxTables: 3)
        let others = files.open - engine.statistics.openTables.tables
        for number in Array(0..<12) + [5, 0, 11, 5] {
            #expect(try engine.get("key-\(number)") == "value-\(number)")
            #expect(try engine.get("shared") == "11")
            #expect(engine.statistics.openTables.tables <= 3)
            #expect(files.open - others <= 3)
        }
        #expect(engine.statistics.openTables.tables == 3)
    }

    @Test func whatIsUsedStaysOpen() throws {
        let engine = try engine(tables: 12, maxTables: 4, areDisjoint: true)
        for _ in 0..<2 { _ = try engine.get("key-3") }
        for number in 4..<12 {
            let before = files.opened
            _ = try engine.get("key-\(number)")
            #expect(files.opened == before + 1)
            // The clock hand skips a table that was read since it last passed.
            #expect(try engine.get("key-3") == "value-3")
            #expect(files.opened == before + 1, "the table of key-3 was pushed out by that of key-\(number)")
        }
    }

    @Test func whatIsNoLongerUsedMakesWay() throws {
        let engine = try engine(tables: 8, maxTables: 4, areDisjoint: true)
        for number in [0, 1, 2, 3, 0, 1, 2, 3] { _ = try engine.get("key-\(number)") }
        let before = files.opened
        for number in [4, 5, 6, 4, 5, 6, 4, 5, 6] { #expect(try engine.get("key-\(number)") == "value-\(number)") }
        #expect(files.opened == before + 3, "tables that are read in turn push each other out")
    }

    @Test func aCursorKeepsItsTablesOpen() throws {
        let engine = try engine(tables: 8, maxTables: 1)
        var cursor = engine.view().cursor()
        try cursor.seek(.user, UnsafeRawBufferPointer(start: nil, count: 0))
        for number in 0..<8 {
            #expect(cursor.userKey.elementsEqual("key-\(number)".utf8))
            try cursor.next()
            // Other tables take the only cache slot in the meantime.
            #expect(try engine.get("key-\(7 - number)") == "value-\(7 - number)")
        }
        #expect(cursor.userKey.elementsEqual("shared".utf8))
        #expect(engine.statistics.openTables.tables == 1)
    }

    @Test func aMergedTableIsClosed() throws {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        options.level0MergeTables = 4
        let engine = try Engine.open(directory: "/merged", fileSystem: files, options: options)
        let before = files.open
        var log = TestLog()
        for round in 0..<12 {
            try log.put("key", "\(round)")
            try log.bringUp(engine)
            try engine.flush()
            #expect(try engine.get("key") == "\(round)")
        }
        #expect(engine.statistics.tableCount < 4)
        #expect(engine.statistics.openTables.tables <= engine.statistics.tableCount)
        #expect(files.open - before == engine.statistics.openTables.tables)
    }

    @Test func manyThreadsReadWhileTablesComeAndGo() async throws {
        let engine = try engine(tables: 12, maxTables: 2)
        await withTaskGroup(of: Void.self) { group in
            for thread in 0..<4 {
                group.addTask {
                    var random = SplitMix64(seed: UInt64(thread))
                    for _ in 0..<2_000 {
                        let number = Int.random(in: 0..<12, using: &random)
                        #expect((try? engine.get("key-\(number)")) == "value-\(number)")
                    }
                }
            }
        }
        #expect(engine.statistics.openTables.tables <= 2)
    }
}

/// A disk that counts its open files.
private final class OpenFileCount: ForwardingFileSystem {
    let disk = MemoryFileSystem()
    private let counter = Counter()

    fileprivate final class Counter: Sendable {
        let open = Atomic<Int>(0)
        let opened = Atomic<Int>(0)
    }

    private final class CountedFile: ForwardingFile {
        let file: any File
        private let counter: Counter

        init(_ file: any File, _ counter: Counter) {
            self.file = file
            self.counter = counter
            counter.open.add(1, ordering: .relaxed)
            counter.opened.add(1, ordering: .relaxed)
        }

        deinit { counter.open.subtract(1, ordering: .relaxed) }
    }

    /// The number of files that are open now.
    var open: Int { counter.open.load(ordering: .relaxed) }
    /// How often a file was opened.
    var opened: Int { counter.opened.load(ordering: .relaxed) }

    func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        CountedFile(try disk.open(path, mode), counter)
    }
}
