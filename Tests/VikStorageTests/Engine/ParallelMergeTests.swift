import Glibc
import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// Merges that are divided into key ranges.
@Suite(.needsReleaseBuild) struct ParallelMergeTests {
    private func open(_ disk: MemoryFileSystem, onThreads: Bool, historyBytes: UInt64 = 1 << 30) throws -> Engine {
        var options = EngineOptions.tinyWithHistory(maxBytes: historyBytes, maxTables: 8)
        options.blockBytes = 64
        options.maxTableBytes = 64
        options.level1Bytes = 1 << 20
        options.mergeThreads = 4
        options.mergesSerially = !onThreads
        return try Engine.open(directory: "/db", fileSystem: disk, options: options)
    }

    @Test(arguments: Seeds.list(3), [1 << 30, 4_000] as [UInt64])
    func threadsPreserveThePresentAndEveryKeptState(seed: UInt64, historyBytes: UInt64) throws {
        var log = try HistoryLog(seed: seed)
        let engine = try open(MemoryFileSystem(), onThreads: true, historyBytes: historyBytes)
        for _ in 0..<12 {
            try log.write(12, to: engine)
            try log.expectEveryState(in: engine)
        }
        try expectEqual(engine, log.log.model)
        #expect(engine.statistics.counters.parallelMerges > 0)
        #expect(engine.statistics.historyBytes <= historyBytes)
        #expect((engine.oldestIndex(in: engine.view()) == 0) == (historyBytes > 4_000))
    }

    @Test func historyOfOneMergeIsKeptIfAllItsTablesJustFit() throws {
        func history(limit: UInt64) throws -> (tables: Int, bytes: UInt64) {
            var log = try HistoryLog(seed: 1)
            let engine = try open(MemoryFileSystem(), onThreads: true, historyBytes: limit)
            // Only the second merge discards anything.
            for round in 0..<4 {
                for (number, key) in HistoryLog.keys.enumerated() where number % 2 == round % 2 {
                    try log.append(Command.put(key: key, value: [UInt8](repeating: 1, count: 100)))
                }
                try log.write(0, to: engine)
            }
            return (engine.statistics.historyTables, engine.statistics.historyBytes)
        }
        let unlimited = try history(limit: 1 << 30)
        #expect(unlimited.tables > 1)
        #expect(try history(limit: unlimited.bytes).tables == unlimited.tables)
    }

    /// Calls `body` for each file operation of a flush and a divided merge, until it returns false.
    private func forEachOperation(
        onThreads: Bool = false, _ body: (Int, MemoryFileSystem, Engine, inout HistoryLog) throws -> Bool
    ) throws {
        for calls in 0... {
            let disk = MemoryFileSystem()
            var log = try HistoryLog(seed: 1)
            let engine = try open(disk, onThreads: onThreads)
            for _ in 0..<3 { try log.write(12, to: engine) }
            guard try !body(calls, disk, engine, &log) else { continue }
            return #expect(engine.statistics.counters.parallelMerges == 1)
        }
    }

    @Test func aCrashAtAnyFileOperationLosesNoState() throws {
        try forEachOperation { calls, disk, engine, log in
            disk.crashAfter(calls: calls)
            try? log.write(12, to: engine)
            guard disk.hasReachedCrashPoint else { return false }
            disk.crash(keep: .none, using: &log.random)
            let restarted = try open(disk, onThreads: false)
            try log.write(1, to: restarted)
            try #require(restarted.oldestIndex(in: restarted.view()) == 0)
            try log.expectEveryState(in: restarted, "crash after \(calls) calls")
            return true
        }
    }

    @Test(arguments: [false, true]) func aFailureInOneRangeLeavesNoTablesOfTheOthers(onThreads: Bool) throws {
        try forEachOperation(onThreads: onThreads) { calls, disk, engine, log in
            let before = disk.callCount
            disk.failCall(after: calls, code: ENOSPC)
            try? log.write(12, to: engine)
            guard disk.callCount > before + calls else { return false }
            try log.write(1, to: engine)
            try log.expectEveryState(in: engine, "failure after \(calls) calls")
            let files = try disk.list("/db").count { $0.hasSuffix(".sst") }
            try #require(files == engine.statistics.tableCount + engine.statistics.historyTables, "\(calls) calls")
            return true
        }
    }

    @Test func aFullDiskInOneRangeDoesNotHideAFailedSyncInAnother() throws {
        var failures = 0
        // Without history, whose failures are ignored.
        for calls in 0..<200 {
            let disk = MemoryFileSystem()
            var log = try HistoryLog(seed: 1)
            let engine = try open(disk, onThreads: false, historyBytes: 0)
            for _ in 0..<3 { try log.write(12, to: engine) }
            disk.failCall(after: calls, code: ENOSPC)
            disk.thenFailNext("sync", code: EIO)
            let result = Result { try log.write(12, to: engine) }
            guard !disk.hasPendingFault else { continue }
            failures += 1
            guard case .failure(StorageError.io) = result else {
                Issue.record("after \(calls) calls: \(result)")
                continue
            }
        }
        #expect(failures > 0)
    }
}
