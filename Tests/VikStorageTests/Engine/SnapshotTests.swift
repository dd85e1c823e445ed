import NIOCore
import Synchronization
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// What snapshots promise, with one test for each promise.
struct SnapshotTests {
    private static func tables(_ fileSystem: MemoryFileSystem) throws -> [String] {
        try fileSystem.list("/db").filter { $0.hasSuffix(".sst") }
    }

    /// An engine with a different state, partly in tables.
    private static func used(_ fileSystem: MemoryFileSystem) throws -> (engine: Engine, log: TestLog) {
        let engine = try Engine.open(fileSystem)
        var log = TestLog()
        for number in 0..<4 { try log.put("old\(number)", "old") }
        try log.bringUp(engine)
        try engine.flush()
        try log.put("both", "old")
        try log.bringUp(engine)
        return (engine, log)
    }

    @Test func recordsAreLaidOutAsDocumented() throws {
        let engine = try Engine.open()
        var batch = ByteBuffer()
        Command.writeHeader(operationCount: 2, into: &batch)
        Command.writePut(key: [7], value: [1], into: &batch)
        Command.writePut(key: [7], value: [2, 3], into: &batch)
        _ = try engine.apply([
            Entry(index: 1, term: 1, kind: .configuration, payload: ByteBuffer(string: "c")),
            Entry(index: 2, term: 1, kind: .command, payload: batch),
            Entry(index: 3, term: 1, kind: .command, payload: Command.put(key: [8], value: [])),
            Entry(index: 4, term: 1, kind: .command, payload: Command.delete(key: [8])),
        ])
        let reader = engine.snapshotReader()
        let chunk = try #require(try reader.next(targetBytes: 1_000))
        var expected = ByteBuffer()
        expected.writeMultipleIntegers(UInt16(27), UInt32(1), UInt8(0))
        expected.writeString("configuration")
        expected.writeMultipleIntegers(UInt64(1), UInt32(0), UInt8(1))
        expected.writeString("c")
        expected.writeMultipleIntegers(UInt16(15), UInt32(2), UInt8(1), UInt8(7), UInt64(2), UInt32(1), UInt8(1))
        expected.writeBytes([2, 3])
        #expect(chunk == expected)
        #expect(try reader.next(targetBytes: 1_000) == nil)
        #expect(reader.records == 2)
        #expect(reader.index == 4)
    }

    @Test func anEmptyStateIsASnapshotToo() throws {
        let source = try Engine.open()
        _ = try source.apply([
            Entry(index: 1, term: 4, kind: .command, payload: Command.put(key: [1], value: [1])),
            Entry(index: 2, term: 4, kind: .command, payload: Command.delete(key: [1])),
        ])
        #expect(try source.snapshotReader().next(targetBytes: 1) == nil)
        let fileSystem = MemoryFileSystem()
        let (target, _) = try Self.used(fileSystem)
        let position = FlushedPosition(index: 9, term: 4)
        try target.install(target.snapshotWriter(for: 9), at: position)
        try expectEqual(target, Model())
        try target.runJobs()
        #expect(try Self.tables(fileSystem).isEmpty)
        let reopened = try Engine.open(fileSystem)
        try expectEqual(reopened, Model())
        #expect(reopened.flushed == position && reopened.installedIndex == 9)
    }

    /// Keys that the snapshot lacks must not come back from tables, from the active memtable, from a sealed one, or
    /// after a restart.
    @Test func aSnapshotReplacesEverything() throws {
        let fileSystem = MemoryFileSystem()
        let (target, log) = try Self.used(fileSystem)
        target.requestFlush()
        _ = try target.apply([Entry(index: 6, term: 1, kind: .command, payload: Command.put(key: [9], value: [9]))])
        #expect(target.statistics.sealedMemtables == 1 && target.installedIndex == 0)
        let view = target.view()
        let oldItems = try view.items()
        #expect(oldItems.count == log.model.values.count + 1)

        let writer = target.snapshotWriter(for: 20)
        try writer.append(
            TestRecord.chunk(
                TestRecord(space: 0, key: Array("configuration".utf8), index: 1, value: [5]),
                TestRecord(key: Array("both".utf8), index: 20, value: [6])))
        #expect(try target.view().items() == oldItems)
        let position = FlushedPosition(index: 20, term: 3)
        try target.install(writer, at: position)

        for engine in [target, try Engine.open(fileSystem)] {
            #expect(try engine.view().items() == [RangePage.Item(key: Array("both".utf8), value: [6], version: 20)])
            #expect(try engine.get("old1") == nil)
            #expect(try engine.view().storedConfiguration() == StoredValue(bytes: [5], version: 1))
            #expect(engine.flushed == position && engine.appliedIndex == 20 && engine.installedIndex == 20)
            #expect(engine.statistics.sealedMemtables == 0 && engine.statistics.levels[6].tables == 1)
        }
        #expect(try view.items() == oldItems)
    }

    @Test func theInstalledIndexStaysBehindTheNextFlush() throws {
        let fileSystem = MemoryFileSystem()
        let engine = try Engine.open(fileSystem)
        let writer = engine.snapshotWriter(for: 20)
        try writer.append(TestRecord.chunk(TestRecord(key: [1], index: 20, value: [6])))
        try engine.install(writer, at: FlushedPosition(index: 20, term: 3))
        _ = try engine.apply([Entry(index: 21, term: 3, kind: .command, payload: Command.delete(key: [1]))])
        try engine.flush()
        for engine in [engine, try Engine.open(fileSystem), try Engine.open(fileSystem)] {
            #expect(engine.flushed.index == 21 && engine.installedIndex == 20)
            #expect(try engine.view().items().isEmpty)
        }
    }

    @Test func aSnapshotIsCutIntoTables() throws {
        let fileSystem = MemoryFileSystem()
        let engine = try Engine.open(fileSystem) { $0.maxTableBytes = 10_000 }
        let writer = engine.snapshotWriter(for: 5)
        for number in 0..<100 as Range<UInt8> {
            try writer.append(
                TestRecord.chunk(TestRecord(key: [number], index: 5, value: [UInt8](repeating: 1, count: 1_000))))
        }
        try engine.install(writer, at: FlushedPosition(index: 5, term: 1))
        let level = engine.statistics.levels[6]
        #expect((8...11).contains(level.tables))
        #expect(level.bytes / UInt64(level.tables) < 16_000)
        #expect(try engine.view().items().count == 100)
    }

    /// A snapshot that is abandoned, released or rejected leaves no file.
    @Test func whatIsNotInstalledIsRemoved() throws {
        let fileSystem = MemoryFileSystem()
        let (engine, log) = try Self.used(fileSystem)
        let files = try fileSystem.list("/db")
        let chunk = TestRecord.chunk(TestRecord(key: [1], index: 5, value: [6]))
        let abandoned = engine.snapshotWriter(for: 9)
        try abandoned.append(chunk)
        #expect(try fileSystem.list("/db").count == files.count + 1)
        abandoned.abandon()
        #expect(try fileSystem.list("/db") == files)
        do {
            let forgotten = engine.snapshotWriter(for: 9)
            try forgotten.append(chunk)
            #expect(try fileSystem.list("/db").count == files.count + 1)
        }
        #expect(try fileSystem.list("/db") == files)
        let rejected = engine.snapshotWriter(for: 9)
        try rejected.append(chunk)
        let rejection = #expect(throws: SnapshotError.self) { try rejected.append(chunk) }
        let error = try #require(rejection)
        #expect(try fileSystem.list("/db") == files)
        #expect(throws: error) { try rejected.append(TestRecord.chunk(TestRecord(key: [2], index: 5, value: []))) }
        try expectEqual(engine, log.model)
    }

    @Test func malformedRecordsAreRejected() throws {
        let fileSystem = MemoryFileSystem()
        let (engine, log) = try Self.used(fileSystem)
        let files = try fileSystem.list("/db")
        let good = TestRecord(key: [5], index: 3, value: [1])
        func record(_ change: (inout TestRecord) -> Void) -> TestRecord {
            var record = good
            record.key = [6]
            change(&record)
            return record
        }
        func head(created: UInt64, writes: UInt64) -> [UInt8] {
            func bytes(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }
            return [18, 1] + bytes(created) + [2] + bytes(writes)
        }
        let bad = [
            record { $0.key = [] },
            record { $0.key = [UInt8](repeating: 6, count: 4_097) },
            record { $0.value = [UInt8](repeating: 6, count: 1 << 20 + 1) },
            record { $0.space = 2 },
            record { $0.space = 255 },
            record { $0.space = 0 },
            record { $0.kind = 2 },
            record { $0.kind = 0 },
            record {
                $0.index = 0
                $0.kind = 3
                $0.value = head(created: 1, writes: 1)
            },
            // Heads that are unterminated, from the future, or about to overflow.
            record {
                $0.kind = 3
                $0.value = [9, 1]
            },
            record {
                $0.kind = 3
                $0.value = head(created: 4, writes: 1)
            },
            record {
                $0.kind = 3
                $0.value = head(created: 0, writes: 1)
            },
            record {
                $0.kind = 3
                $0.value = head(created: 2, writes: .max)
            },
            record {
                $0.kind = 3
                $0.value = head(created: 2, writes: 0)
            },
            record { $0.index = 0 },
            record { $0.index = 10 },
            record { $0.index = .max },
            record { $0.ordinal = 1_000 },
            record { $0.key = [4] },
            record { $0.key = [5] },
            record {
                $0.key = [5]
                $0.index = 2
            },
        ]
        for (number, record) in bad.enumerated() {
            for isApart in [false, true] {
                let writer = engine.snapshotWriter(for: 9)
                let error = #expect(throws: SnapshotError.self, "record \(number)") {
                    if isApart {
                        try writer.append(TestRecord.chunk(good))
                        try writer.append(TestRecord.chunk(record))
                    } else {
                        try writer.append(TestRecord.chunk(good, record))
                    }
                }
                guard case .malformed(let reason) = error else {
                    Issue.record("record \(number): \(String(describing: error))")
                    return
                }
                #expect(reason.hasPrefix("record 2: "))
                #expect(try fileSystem.list("/db") == files)
            }
        }
        try expectEqual(engine, log.model)
        let writer = engine.snapshotWriter(for: 9)
        try writer.append(TestRecord.chunk(good, record { $0.index = 9 }))
        try engine.install(writer, at: FlushedPosition(index: 9, term: 1))
        #expect(try engine.view().items().map(\.key) == [[5], [6]])
    }

    /// The keys are those of the cluster's list of idempotency keys and of a token's, without the index at their end.
    @Test(arguments: [([0x69], 20), ([0x6a, 0, 0, 0, 0, 0, 0, 0, 1], 0)] as [([UInt8], Int)])
    func rememberedKeyOfAnImpossibleEntryIsRejected(prefix: [UInt8], valueBytes: Int) throws {
        func append(index: UInt64) throws {
            let key = prefix + ByteBuffer(integer: index).readableBytesView
            let value = Array(([UInt8](repeating: 0, count: 16) + "name".utf8).prefix(valueBytes))
            let record = TestRecord(space: 0, key: key, index: 3, value: value)
            try Engine.open().snapshotWriter(for: 9).append(TestRecord.chunk(record))
        }
        try append(index: 3)
        #expect(throws: SnapshotError.self) { try append(index: .max) }
    }

    /// Truncates a small chunk at every byte, and flips every byte. The result is accepted only if it is still a valid
    /// snapshot.
    @Test func damagedChunksAreRejectedOrStillSnapshots() throws {
        let fileSystem = MemoryFileSystem()
        let (engine, log) = try Self.used(fileSystem)
        let files = try fileSystem.list("/db")
        let chunk = TestRecord.chunk(
            TestRecord(space: 0, key: Array("configuration".utf8), index: 3, value: [1, 2, 3]),
            TestRecord(key: [4, 5], index: 7, ordinal: 2, value: [4, 5]), TestRecord(key: [4, 6], index: 7, value: []),
            TestRecord(key: [5], index: 9, value: [6]))
        var damaged = (0..<chunk.readableBytes).map { chunk.getSlice(at: 0, length: $0)! }
        for offset in 0..<chunk.readableBytes {
            for mask in [0x01, 0x80, 0xff] as [UInt8] {
                var copy = chunk
                copy.setInteger(copy.getInteger(at: offset, as: UInt8.self)! ^ mask, at: offset)
                damaged.append(copy)
            }
        }
        var rejected = 0
        for damaged in damaged {
            let records = TestRecord.decode(damaged)
            let isSnapshot = records.map { TestRecord.isSnapshot($0, of: 9) } ?? false
            let writer = engine.snapshotWriter(for: 9)
            do throws(SnapshotError) {
                try writer.append(damaged)
                #expect(isSnapshot && writer.records == UInt64(records!.count))
                writer.abandon()
            } catch {
                guard case .malformed = error else { throw error }
                #expect(!isSnapshot)
                rejected += 1
            }
            try #require(try fileSystem.list("/db") == files)
        }
        print("snapshot test: \(rejected) of \(damaged.count) damaged chunks refused")
        #expect(rejected > damaged.count / 2)
        try expectEqual(engine, log.model)
    }

    private final class Counter: Sendable {
        let count = Atomic<Int>(0)
    }

    /// A reader, a writer and the lanes of an engine, each on its own thread.
    @Test func snapshotsAreReadAndTakenBesideEverythingElse() throws {
        let engine = try Engine.open { $0.level0MergeTables = 2 }
        let other = try Engine.open()
        var log = TestLog()
        var random = SplitMix64(seed: 3)
        try log.appendRandom(400, &random)
        _ = try engine.apply(Array(log.entries[..<200]))
        let hash = try engine.view().stateHash()
        let reader = engine.snapshotReader()
        let writers = [engine.snapshotWriter(for: 200), other.snapshotWriter(for: 200)]
        let faults = Counter()
        let entries = log.entries
        let executor = ThreadExecutor()
        @Sendable func attempt(_ body: () throws -> Void) {
            do { try body() } catch { faults.count.add(1, ordering: .relaxed) }
        }
        executor.submit(.apply) {
            attempt {
                for entry in entries[200...] {
                    _ = try engine.apply([entry])
                    if entry.index % 10 == 0 { engine.requestFlush() }
                }
            }
        }
        executor.submit(.background) {
            attempt { while engine.appliedIndex < 400 { try engine.runJobs() } }
        }
        executor.submit(.read) {
            attempt {
                while let chunk = try reader.next(targetBytes: 500) {
                    for writer in writers { try writer.append(chunk) }
                }
            }
        }
        executor.shutdown()
        #expect(faults.count.load(ordering: .relaxed) == 0)
        try engine.runJobs()
        try expectEqual(engine, log.model)
        try other.install(writers[1], at: FlushedPosition(index: 200, term: 21))
        #expect(try other.view().stateHash() == hash)
        writers[0].abandon()
        try log.bringUp(other)
        #expect(try other.view().stateHash() == engine.view().stateHash())
    }
}
