import Testing
import VikPlatform
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// An earlier state is served exactly or not at all (invariant 49).
struct EngineHistoryTests {
    private let disk = MemoryFileSystem()

    private func open(_ options: EngineOptions = .tinyWithHistory()) throws -> Engine {
        try Engine.open(directory: "/db", fileSystem: disk, options: options)
    }

    private func oldest(_ engine: Engine) -> LogIndex { engine.oldestIndex(in: engine.view()) }

    @Test(.needsReleaseBuild, arguments: Seeds.list(4)) func everyStateSurvivesFlushesMergesAndRestarts(seed: UInt64)
        throws
    {
        var log = try HistoryLog(seed: seed)
        for _ in 0..<3 {
            let engine = try open()
            for _ in 0..<8 { try log.write(8, to: engine) }
            #expect(oldest(engine) == 0 && (1...4).contains(engine.statistics.historyTables))
            try log.expectEveryState(in: engine)
        }
    }

    @Test(.needsReleaseBuild, arguments: Seeds.list(12)) func historyStaysWithinItsSizeAndRevivesNoKey(seed: UInt64)
        throws
    {
        let maxBytes = 1_500 + 500 * (seed % 6)
        var log = try HistoryLog(seed: seed)
        let engine = try open(.tinyWithHistory(maxBytes: maxBytes, maxTables: 2 + Int(seed % 4)))
        var previous: LogIndex = 0
        for round in 0..<40 {
            try log.write(.random(in: 1...12, using: &log.random), to: engine)
            #expect(engine.statistics.historyBytes <= maxBytes && oldest(engine) >= previous)
            previous = oldest(engine)
            try log.expectEveryState(in: engine, "round \(round)")
        }
        #expect(previous > 0)
    }

    @Test(.needsReleaseBuild, arguments: MemoryFileSystem.Keep.sampled)
    func historyIsCorrectAfterACrashAtAnyFileOperation(
        keep: MemoryFileSystem.Keep
    )
        throws
    {
        var calls = 0
        while true {
            let disk = MemoryFileSystem()
            var log = try HistoryLog(seed: 1)
            disk.crashAfter(calls: calls)
            do {
                let engine = try Engine.open(
                    directory: "/db", fileSystem: disk, options: .tinyWithHistory(maxTables: 2))
                for _ in 0..<5 { try log.write(8, to: engine) }
            } catch is StorageError {}
            guard disk.hasReachedCrashPoint else { break }
            disk.crash(keep: keep, using: &log.random)
            let engine = try Engine.open(directory: "/db", fileSystem: disk, options: .tinyWithHistory(maxTables: 2))
            try log.write(2, to: engine)
            try #require(oldest(engine) == 0, "crash after \(calls) calls")
            try log.expectEveryState(in: engine, "crash after \(calls) calls")
            let files = try disk.list("/db").count { $0.hasSuffix(".sst") }
            try #require(files == engine.statistics.tableCount + engine.statistics.historyTables)
            calls += 1
        }
        #expect(calls > 100)
    }

    @Test func fullDiskCostsHistoryInsteadOfAFlush() throws {
        var log = try HistoryLog(seed: 1)
        let engine = try open()
        for _ in 0..<20 { try log.write(20, to: engine) }
        #expect(oldest(engine) == 0)
        for _ in 0..<3 {
            disk.capacity = disk.usedBytes + (engine.statistics.historyTables > 0 ? 300 : 5_000)
            try log.write(40, to: engine)
            #expect(engine.flushed.index == log.last && oldest(engine) > 0)
            try log.expectEveryState(in: engine)
        }
    }

    @Test func failedHistoryWriteMovesTheOldestState() throws {
        var skipped = 0
        for call in 0..<40 {
            let disk = MemoryFileSystem()
            var log = try HistoryLog(seed: 2)
            let engine = try Engine.open(directory: "/db", fileSystem: disk, options: .tinyWithHistory())
            try log.write(20, to: engine)
            disk.failCall(after: call, code: 5)
            guard (try? log.write(20, to: engine)) != nil else { continue }
            disk.failCall(after: 1 << 40, code: 5)
            if oldest(engine) > 0 { skipped += 1 }
            try log.expectEveryState(in: engine, "call \(call)")
        }
        #expect(skipped > 0)
    }

    @Test func damagedHistoryTableCostsOnlyHistory() throws {
        var log = try HistoryLog(seed: 3)
        var options = EngineOptions.tinyWithHistory()
        options.level0MergeTables = 4
        try log.write(60, to: try open(options))
        // The overwritten versions outnumber the live ones.
        let paths = try disk.list("/db").filter { $0.hasSuffix(".sst") }.map { "/db/" + $0 }
        disk.corrupt(
            try #require(paths.max { disk.contents(of: $0)!.count < disk.contents(of: $1)!.count }), at: 9, xor: 1)
        let engine = try open(options)
        #expect(throws: StorageError.self) { try engine.expectState(log.states[30], at: 30, keys: HistoryLog.keys) }
        #expect(engine.takeHistoryDamage().isEmpty)
        var limits = HistoryLimits()
        limits.now = UnixTime(seconds: 60)
        engine.limitHistory(limits)
        #expect(try !engine.expectState(log.states[30], at: 30, keys: HistoryLog.keys))
        #expect(engine.takeHistoryDamage().count == 1)
        try log.write(5, to: engine)
        try log.expectEveryState(in: engine)
        try expectEqual(engine, log.log.model)
    }

    @Test func noFailedCallDuringAStartCostsHistory() throws {
        var log = try HistoryLog(seed: 3)
        try log.write(30, to: try open())
        var call = 0
        repeat {
            disk.failCall(after: call, code: 5)
            _ = try? open()
            call += 1
        } while !disk.hasPendingFault
        disk.killProcess()
        let engine = try open()
        #expect(oldest(engine) == 0)
        try log.expectEveryState(in: engine)
    }

    @Test func historyStartsAnewAfterItWasOff() throws {
        var log = try HistoryLog(seed: 4)
        try log.write(30, to: try open())
        try log.write(30, to: try open(.tiny))
        let engine = try open()
        let restart = log.last
        #expect(engine.statistics.historyTables == 0)
        try log.write(30, to: engine)
        #expect(oldest(engine) == restart)
        try log.expectEveryState(in: engine)
    }

    @Test func oldTablesAreDroppedByAge() throws {
        var log = try HistoryLog(seed: 5)
        var limits = HistoryLimits()
        let engine = try open(.tinyWithHistory(maxTables: 32))
        try log.write(30, to: engine)
        limits.now = UnixTime(seconds: HistoryOptions().maxAge.wholeSeconds)
        engine.limitHistory(limits)
        try log.write(30, to: engine)
        #expect(oldest(engine) == 0)
        limits.now = limits.now.adding(.seconds(1))
        engine.limitHistory(limits)
        try engine.runJobs()
        #expect((1...31).contains(oldest(engine)))
        try log.expectEveryState(in: engine)
    }

    @Test func tableFromAClockThatWasAheadExpiresWithTheLaterOnes() throws {
        var log = try HistoryLog(seed: 5)
        let engine = try open(.tinyWithHistory(maxTables: 32))
        for day: UInt64 in [365, 0] {
            engine.setWallTime(UnixTime(seconds: day * 86_400))
            try log.write(30, to: engine)
        }
        var limits = HistoryLimits()
        limits.now = UnixTime(seconds: 2 * 86_400)
        engine.limitHistory(limits)
        try engine.runJobs()
        #expect(engine.statistics.historyTables == 0)
    }

    /// The ticks are a week behind. Without a wall time, tables are stamped as 0.6.0 stamped them.
    @Test(arguments: [false, true]) func restartKeepsHistoryUntilItIsReallyTooOld(hasWallTime: Bool) throws {
        let written = UnixTime(seconds: 7 * 86_400)
        var log = try HistoryLog(seed: 5)
        do {
            let engine = try open(.tinyWithHistory(maxTables: 32))
            if hasWallTime {
                engine.setWallTime(written)
            } else {
                try log.append(HistoryCommand.runLabel(written, limit: 10, .newLeader).encoded(), kind: .history)
            }
            try log.write(30, to: engine)
        }
        let engine = try open(.tinyWithHistory(maxTables: 32))
        for excess in [0, 1] {
            var limits = HistoryLimits()
            limits.now = written.adding(HistoryOptions().maxAge + .seconds(excess))
            engine.limitHistory(limits)
            try engine.runJobs()
            #expect((oldest(engine) > 0) == (excess > 0))
        }
    }

    @Test func forgottenValueIsNotServedAndLeavesTheTables() throws {
        var log = try HistoryLog(seed: 6)
        let engine = try open()
        for value in ["hunter2", "rotated"] {
            try log.append(Command.put(key: HistoryLog.keys[0], value: Array(value.utf8)))
        }
        try log.write(10, to: engine)
        func isOnDisk() throws -> Bool {
            try disk.list("/db").contains {
                disk.contents(of: "/db/" + $0)?.firstRange(of: Array("hunter2".utf8)) != nil
            }
        }
        #expect(try isOnDisk())
        let through = log.last
        try log.append(HistoryCommand.forget(through: through).encoded(), kind: .history)
        try log.log.bringUp(engine)
        #expect(oldest(engine) == through)
        try engine.flush()
        #expect(try !isOnDisk())
        try log.expectEveryState(in: engine)
    }

    @Test func earlierTimeLabelCapsLaterOnesBelowLevel11() throws {
        var log = try HistoryLog(seed: 7)
        let engine = try open()
        var labels: [LogIndex] = []
        for second: UInt64 in [100, 110, 999_999, 120, 130] {
            try log.append(HistoryCommand.label(UnixTime(seconds: second), limit: 9).encoded(), kind: .history)
            labels.append(log.last)
            try log.write(2, to: engine)
        }
        func index(at second: UInt64) throws -> LogIndex? {
            let query = HistoryQuery(.get(key: [1]), at: .time(UnixTime(seconds: second)))
            guard case .found(_, let index) = try engine.execute(query, in: engine.view()) else { return nil }
            return index
        }
        let expected = [0, labels[1] - 1, labels[1] - 1, labels[2] - 1, labels[4] - 1, log.last]
        #expect(try [100, 101, 110, 120, 121, 131].map(index) == expected)
    }
}
