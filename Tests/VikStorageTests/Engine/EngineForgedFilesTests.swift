import NIOCore
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Files with correct checksums and contents that no engine writes cause errors, and never trap.
struct EngineForgedFilesTests {
    private static var options: EngineOptions {
        var options = EngineOptions()
        options.memtableMaxBytes = EngineOptions.minMemtableBytes
        return options
    }

    private static var countedPut: ByteBuffer {
        Transaction(then: [.put(key: Array("a".utf8), value: [1], .unlimited)]).encoded()
    }

    private func open(_ fileSystem: MemoryFileSystem) throws -> Engine {
        try Engine.open(directory: "/db", fileSystem: fileSystem, options: Self.options)
    }

    private func writeTable(of log: TestLog, to fileSystem: MemoryFileSystem) throws {
        let engine = try open(fileSystem)
        try log.bringUp(engine)
        try engine.flush()
    }

    /// Changes the manifest's only edit. An engine that has just been opened has such a manifest.
    ///
    /// - Returns: the manifest's path.
    private func forgeManifest(_ fileSystem: MemoryFileSystem, _ change: (inout [UInt8]) throws -> Void) throws
        -> String
    {
        _ = try open(fileSystem)
        let name = try #require(try fileSystem.list("/db").first { $0.hasPrefix("MANIFEST") })
        let number = try #require(UInt64(name.dropFirst("MANIFEST-".count)))
        let path = "/db/" + name
        let recordOffset: UInt64 = 24
        var edit = Array(try #require(fileSystem.contents(of: path)).dropFirst(Int(recordOffset) + 16))
        try change(&edit)

        let length = UInt32(edit.count)
        let durable: UInt64 = 0
        var place = ByteBuffer()
        place.writeMultipleIntegers(number, recordOffset, length, durable)
        let checksum = Checksum.crc32(ByteBuffer(bytes: edit), seed: Checksum.crc32(place))
        var record = ByteBuffer()
        record.writeMultipleIntegers(length, checksum, durable)
        record.writeBytes(edit)
        try fileSystem.open(path, .readWrite).write(record, at: recordOffset)
        return path
    }

    @Test func aKeyOfAnUnknownSpaceIsCorrupt() throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        for number in 0..<3 { try log.put("key\(number)", "value") }
        try writeTable(of: log, to: fileSystem)
        var table = try TableBytes(in: "/db", fileSystem)
        let block = try #require(table.dataBlocks.first)
        try #require(table.bytes[block.offset + 8] == 1)
        table.bytes[block.offset + 8] = 3
        table.seal(block)
        try table.write(to: fileSystem)

        let engine = try open(fileSystem)
        let expected = StorageError.corrupt(
            path: table.path, offset: UInt64(block.offset), reason: "a key of the unknown space 3")
        #expect(throws: expected) { _ = try engine.view().items() }
        #expect(throws: expected) { _ = try engine.view().execute(.get(key: Array("key1".utf8))) }
        #expect(throws: expected) { _ = try engine.view().stateHash() }
    }

    @Test func mergeOfKeysThatAreOutOfOrderFails() throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        for key in ["a", "b", "c"] { try log.put(key, "value") }
        try writeTable(of: log, to: fileSystem)
        var table = try TableBytes(in: "/db", fileSystem)
        let block = try #require(table.dataBlocks.first)
        let second = try #require(table.bytes[block.contents].firstIndex(of: UInt8(ascii: "b")))
        table.bytes[second] = UInt8(ascii: "d")
        table.seal(block)
        try table.write(to: fileSystem)

        let engine = try open(fileSystem)
        try log.put("bb", "value")
        try log.bringUp(engine)
        engine.requestMerge()
        let error = #expect(throws: StorageError.self) { try engine.flush() }
        #expect(error?.description.contains("keys are out of order") == true)
    }

    /// The byte 36 announces a head of four fields, for which a merge would choose a newer table format.
    @Test(arguments: ["", String(UnicodeScalar(36))])
    func mergeDoesNotReadBeyondAValueWithATruncatedHead(_ value: String) throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        try log.put("a", value)
        try writeTable(of: log, to: fileSystem)
        var table = try TableBytes(in: "/db", fileSystem)
        let block = try #require(table.dataBlocks.first)
        // The key's last byte is its kind, and 3 announces a head. Only the block's restarts follow the value.
        let kind = block.contents.upperBound - 9 - value.utf8.count
        try #require(table.bytes[kind] == 1)
        table.bytes[kind] = 3
        table.seal(block)
        try table.write(to: fileSystem)

        let engine = try open(fileSystem)
        for key in ["0", "b"] { try log.put(key, "value") }
        try log.bringUp(engine)
        engine.requestMerge()
        try engine.flush()
        #expect(try TableBytes(in: "/db", fileSystem).version == 13)
        #expect(throws: StorageError.self) { _ = try engine.view().execute(.get(key: Array("a".utf8))) }
    }

    /// A table whose key "a" has a head with these fields.
    private func forgeHead(created: UInt64, writes: UInt64, _ log: inout TestLog) throws -> MemoryFileSystem {
        let fileSystem = MemoryFileSystem()
        var head = ByteBuffer()
        head.writeMultipleIntegers(UInt8(18), UInt8(1), created, UInt8(2), writes)
        try log.append(Command.put(key: Array("a".utf8), value: Array(head.readableBytesView)))
        try writeTable(of: log, to: fileSystem)
        var table = try TableBytes(in: "/db", fileSystem)
        let block = try #require(table.dataBlocks.first)
        table.bytes[block.contents.upperBound - 9 - head.readableBytes] = 3
        table.seal(block)
        try table.write(to: fileSystem)
        return fileSystem
    }

    @Test(arguments: [(0, 1), (.max, 1), (1, 0), (1, .max)] as [(UInt64, UInt64)])
    func transactionOnAKeyWithAnImpossibleHeadFails(created: UInt64, writes: UInt64) throws {
        var log = TestLog()
        let engine = try open(try forgeHead(created: created, writes: writes, &log))
        try log.append(Self.countedPut, kind: .transaction)
        #expect(throws: StorageError.self) { try log.bringUp(engine) }
    }

    @Test func transactionFailsOnAKeyStoredWithLogIndex0() throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        try log.put("a", "")
        try writeTable(of: log, to: fileSystem)
        var table = try TableBytes(in: "/db", fileSystem)
        let block = try #require(table.dataBlocks.first)
        // The index follows the entry's lengths, the space and the key.
        table.set(UInt64(0), at: block.offset + 8 + 2)
        table.seal(block)
        try table.write(to: fileSystem)

        let engine = try open(fileSystem)
        for _ in 0..<2 { try log.append(Self.countedPut, kind: .transaction) }
        #expect(throws: StorageError.self) { try log.bringUp(engine) }
    }

    @Test func countOfWritesStopsAtItsLimit() throws {
        var log = TestLog()
        let engine = try open(try forgeHead(created: 1, writes: 1 << 62, &log))
        try log.append(Self.countedPut, kind: .transaction)
        try log.bringUp(engine)
        #expect(try ClusterModel(of: engine).values[Array("a".utf8)]?.writes == 1 << 62)
    }

    @Test func pruningSurvivesATombstoneOfEntry0() throws {
        let fileSystem = MemoryFileSystem()
        func openEngine() throws -> Engine {
            try Engine.open(directory: "/db", fileSystem: fileSystem, options: .tinyWithHistory())
        }
        var log = try HistoryLog(seed: 1)
        try log.append(Command.put(key: [1], value: [1]))
        try log.append(Command.delete(key: [1]))
        let deletedAt = log.last
        for value in [[4], [5]] as [[UInt8]] { try log.append(Command.put(key: [1], value: value)) }
        try log.write(0, to: try openEngine())
        var history = try TableBytes(in: "/db", fileSystem)
        // The end of the tombstone's key: the last byte of its index, its ordinal and its kind.
        let tombstone = try #require(history.bytes.firstRange(of: [UInt8(deletedAt.rawValue), 0, 0, 0, 0, 2]))
        history.bytes[tombstone.lowerBound] = 0
        history.seal(try #require(history.dataBlocks.first))
        try history.write(to: fileSystem)

        let engine = try openEngine()
        try log.append(HistoryCommand.forget(through: deletedAt).encoded(), kind: .history)
        try log.write(0, to: engine)
        #expect(try !fileSystem.exists(history.path))
        try engine.expectState(log.states[4], at: 4, keys: [[1]])
    }

    /// Tables of the previous format version, and of a future one.
    @Test(arguments: [UInt32(1), 16])
    func anotherVersionOfTablesIsRejected(_ version: UInt32) throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        try log.put("key", "value")
        try writeTable(of: log, to: fileSystem)
        var table = try TableBytes(in: "/db", fileSystem)
        table.set(version, at: table.bytes.count - 16)
        table.sealFooter()
        try table.write(to: fileSystem)
        let expected = StorageError.incompatible(
            path: table.path, reason: "table version \(version), this build knows 15")
        #expect(throws: expected) { _ = try open(fileSystem) }
    }

    @Test(arguments: ["18446744073709551615.sst", "MANIFEST-18446744073709551615", "4611686018427387905.sst"])
    func aFileWithAnImpossibleNumberIsNamed(_ name: String) throws {
        let fileSystem = MemoryFileSystem()
        _ = try open(fileSystem)
        _ = try fileSystem.open("/db/" + name, .create)
        do {
            _ = try open(fileSystem)
            Issue.record("opened beside \(name)")
        } catch StorageError.incompatible(let path, _) {
            #expect(path == "/db/" + name)
        }
        try fileSystem.remove("/db/" + name)
        _ = try open(fileSystem)
    }

    /// The offsets are those of the flushed index, its term, and the next file number.
    @Test(arguments: [1, 9, 18] as [Int], [.max, .max - 1, 1 << 63 + 1] as [UInt64])
    func manifestWithAnImpossibleNumberIsCorrupt(offset: Int, number: UInt64) throws {
        let fileSystem = MemoryFileSystem()
        let path = try forgeManifest(fileSystem) { edit in
            edit.replaceSubrange(offset..<offset + 8, with: ByteBuffer(integer: number).readableBytesView)
        }
        #expect(throws: StorageError.corrupt(path: path, offset: 24, reason: "the edit is malformed")) {
            _ = try open(fileSystem)
        }
    }

    /// The tags are those of the installed snapshot and of the oldest state in the history.
    @Test(arguments: [5, 6] as [UInt8]) func manifestWithAnImpossibleSnapshotOrHistoryIndexIsCorrupt(tag: UInt8) throws
    {
        let fileSystem = MemoryFileSystem()
        let path = try forgeManifest(fileSystem) { edit in
            edit += [tag] + ByteBuffer(integer: UInt64.max).readableBytesView
        }
        #expect(throws: StorageError.corrupt(path: path, offset: 24, reason: "the edit is malformed")) {
            _ = try open(fileSystem)
        }
    }

    @Test func manifestWithAnImpossibleCountOfEntriesIsCorrupt() throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        try log.put("key", "value")
        try writeTable(of: log, to: fileSystem)
        // The count follows the flushed position, the next file number, and the table's level, number and size.
        let path = try forgeManifest(fileSystem) { edit in edit[17 + 9 + 18] = 0x80 }
        #expect(throws: StorageError.corrupt(path: path, offset: 24, reason: "the edit is malformed")) {
            _ = try open(fileSystem)
        }
    }

    @Test func manifestThatListsATableTwiceIsCorrupt() throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        try log.put("key", "value")
        try writeTable(of: log, to: fileSystem)
        // The table follows the flushed position and the next file number.
        let path = try forgeManifest(fileSystem) { edit in edit += edit.dropFirst(17 + 9) }

        let reason = "the edit is inconsistent: a table is listed twice"
        #expect(throws: StorageError.corrupt(path: path, offset: 24, reason: reason)) { _ = try open(fileSystem) }
    }

    @Test func mergeOfATableWithKeysOutsideItsListedRangeFails() throws {
        let fileSystem = MemoryFileSystem()
        var log = TestLog()
        func openEngine(mergingAt tables: Int) throws -> Engine {
            try Engine.open(fileSystem) { options in
                options.level0MergeTables = tables
                // Otherwise a merge would include the small table beside its range.
                options.maxTableBytes = 1
            }
        }
        func flush(_ keys: [String], mergingAt tables: Int) throws {
            let engine = try openEngine(mergingAt: tables)
            for key in keys { try log.put(key, "value") }
            try log.bringUp(engine)
            try engine.flush()
        }
        // This leaves "key-m" on level 1, and two tables on level 0, which the manifest lists first.
        try flush(["key-m"], mergingAt: 1)
        try flush(["key-a", "key-m"], mergingAt: 3)
        try flush(["key-a"], mergingAt: 3)
        _ = try forgeManifest(fileSystem) { edit in
            let largest = try #require(edit.firstRange(of: Array("key-m".utf8)))
            edit.replaceSubrange(largest, with: "key-b".utf8)
        }
        let tablesBefore = try fileSystem.list("/db").filter { $0.hasSuffix(".sst") }

        let engine = try openEngine(mergingAt: 2)
        let error = #expect(throws: StorageError.self) { try engine.runJobs() }
        #expect(error?.description.contains("it does not match the tables") == true)
        #expect(try fileSystem.list("/db").filter { $0.hasSuffix(".sst") } == tablesBefore)
    }
}
