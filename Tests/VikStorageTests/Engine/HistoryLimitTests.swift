import Glibc
import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The size limit and requests to forget remove the oldest states, and no others (invariant 49).
struct HistoryLimitTests {
    private let disk = MemoryFileSystem()

    private func open(_ options: EngineOptions) throws -> Engine {
        try Engine.open(directory: "/db", fileSystem: disk, options: options)
    }

    private func oldest(_ engine: Engine) -> LogIndex { engine.oldestIndex(in: engine.view()) }

    private func isOnDisk(_ text: String) throws -> Bool {
        try disk.list("/db").contains { disk.contents(of: "/db/" + $0)?.firstRange(of: Array(text.utf8)) != nil }
    }

    /// Keys are written in bursts, so that merges discard values that were overwritten at very different times.
    @Test(.needsReleaseBuild, arguments: Seeds.list(16)) func newestStatesThatFillHalfTheLimitStayReadable(seed: UInt64)
        throws
    {
        let maxBytes = 20_000
        var options = EngineOptions.tinyWithHistory(maxBytes: UInt64(maxBytes), maxTables: [3, 32][Int(seed % 2)])
        options.level0MergeTables = 2 + Int(seed % 5)
        options.mergeThreads = 1 + Int(seed % 3)
        options.mergesSerially = true
        options.compression = .none
        var engine = try open(options)
        var log = try HistoryLog(seed: seed)
        var sizes: [[UInt8]: Int] = [:]
        var replaced: [(index: LogIndex, bytes: Int)] = []
        for round in 0..<25 {
            let keyCount = [1, 10, 150].randomElement(using: &log.random)!
            let valueBytes = [5, 400].randomElement(using: &log.random)!
            for _ in 0..<[2, 30, 200].randomElement(using: &log.random)! {
                let key = Array("key\(Int.random(in: 0..<keyCount, using: &log.random))".utf8)
                let value =
                    Int.random(in: 0..<6, using: &log.random) == 0 ? nil : [UInt8](repeating: 7, count: valueBytes)
                try log.append(value.map { Command.put(key: key, value: $0) } ?? Command.delete(key: key))
                // With the framing of the value and of a tombstone.
                replaced.append((log.last, (sizes[key] ?? 0) + 60))
                sizes[key] = value?.count
            }
            try log.log.bringUp(engine)
            try engine.flush()
            if round % 10 == 9 {
                engine = try open(options)
                engine.requestMerge()
                try engine.runJobs()
            }
            var bytes = 0
            let fitting = replaced.reversed().prefix { change in
                bytes += change.bytes
                return bytes <= maxBytes / 2
            }
            try #require(oldest(engine) <= (fitting.last?.index ?? log.last + 1) - 1, "round \(round)")
            try #require(engine.statistics.historyBytes <= maxBytes)
            try #require(try engine.violatedHistoryInvariantInTables() == nil)
            try engine.expectState(log.states[Int(oldest(engine))], at: oldest(engine), keys: HistoryLog.keys)
        }
        #expect(oldest(engine) > 0)
    }

    @Test func forgottenValueIsNotCopiedToHistoryByALaterMerge() throws {
        var options = EngineOptions.tinyWithHistory()
        options.level0MergeTables = 4
        let engine = try open(options)
        var log = try HistoryLog(seed: 1)
        try log.append(Command.put(key: [1], value: Array("hunter2".utf8)))
        try log.write(0, to: engine)
        try log.append(Command.put(key: [1], value: Array("rotated".utf8)))
        try log.append(HistoryCommand.forget(through: log.last).encoded(), kind: .history)
        try log.append(Command.put(key: [1], value: Array("again".utf8)))
        try log.write(0, to: engine)
        engine.requestMerge()
        try engine.runJobs()
        #expect(try !isOnDisk("hunter2") && isOnDisk("rotated"))
    }

    @Test(arguments: Seeds.list(20)) func forgettingAtAnyMomentErasesOlderValuesAndKeepsNewerOnes(seed: UInt64) throws {
        var options = EngineOptions.tinyWithHistory()
        options.mergeSliceBytes = 64
        let engine = try open(options)
        var log = try HistoryLog(seed: seed)
        try log.append(Command.put(key: HistoryLog.keys[0], value: Array("hunter2".utf8)))
        try log.write(0, to: engine)
        try log.append(Command.put(key: HistoryLog.keys[0], value: []))
        let through = log.last
        for _ in 0..<Int.random(in: 1...3, using: &log.random) { try log.write(20, to: engine) }
        engine.requestMerge()
        for _ in 0..<Int.random(in: 0...12, using: &log.random) { try engine.takeBackgroundJob()?.run() }
        try log.append(HistoryCommand.forget(through: through).encoded(), kind: .history)
        try log.write(1, to: engine)
        #expect(try !isOnDisk("hunter2") && oldest(engine) == through)
        try log.expectEveryState(in: engine)
    }

    @Test func temporaryErrorOfAHistoryTableCostsNoHistory() throws {
        var log = try HistoryLog(seed: 3)
        try log.write(60, to: try open(.tinyWithHistory()))
        var unreadable = 0
        for call in 0..<60 {
            disk.failCall(after: call, code: EMFILE)
            guard let engine = try? open(.tinyWithHistory()) else { continue }
            let query = HistoryQuery(.range(RangeQuery(start: [], end: [], limit: 99, maxBytes: 9_999)), at: .index(9))
            if case .unreadable? = try? engine.execute(query, in: engine.view()) { unreadable += 1 }
            disk.failCall(after: 1 << 40, code: EMFILE)
            try #require(oldest(engine) == 0 && engine.takeHistoryDamage().isEmpty, "call \(call)")
        }
        #expect(unreadable > 0)
    }

    @Test(arguments: [9, 10]) func mergeThatCannotReadItsNewTableCostsHistoryOnlyAfterTenAttempts(failures: Int) throws
    {
        var log = try HistoryLog(seed: 3)
        do {
            let engine = try open(.tinyWithHistory(maxTables: 32))
            for _ in 0..<4 { try log.write(15, to: engine) }
        }
        let engine = try open(.tinyWithHistory(maxTables: 1))
        let future = Set((1...999).map { "/db/\(String("00000\($0)".suffix(6))).sst" })
            .subtracting(try disk.list("/db").map { "/db/" + $0 })
        var limits = HistoryLimits()
        for attempt in 0...failures {
            disk.unreadablePaths = attempt < failures ? future : []
            limits.now = UnixTime(seconds: UInt64(attempt * 10))
            engine.limitHistory(limits)
            // Only a job notices that the pause is over.
            engine.retryMerges()
            try engine.runJobs()
        }
        #expect((oldest(engine) > 0) == (failures == 10))
        #expect(engine.takeHistoryDamage().count == failures / 10)
        try log.expectEveryState(in: engine)
    }

    @Test func errorsWithASuccessBetweenThemCostNoHistory() throws {
        var log = try HistoryLog(seed: 3)
        try log.write(60, to: try open(.tinyWithHistory()))
        var options = EngineOptions.tinyWithHistory()
        options.blockCacheBytes = 0
        let engine = try open(options)
        let query = HistoryQuery(.range(RangeQuery(start: [], end: [], limit: 99, maxBytes: 9_999)), at: .index(9))
        let largest = try disk.list("/db").filter { $0.hasSuffix(".sst") }.map { "/db/" + $0 }
            .max { disk.contents(of: $0)!.count < disk.contents(of: $1)!.count }
        var limits = HistoryLimits()
        for seconds: UInt64 in [0, 61] {
            limits.now = UnixTime(seconds: seconds)
            engine.limitHistory(limits)
            for isDamaged in [true, false] {
                disk.corrupt(try #require(largest), at: 9, xor: 1)
                let result = try engine.execute(query, in: engine.view())
                if case .unreadable = result { #expect(isDamaged) } else { #expect(!isDamaged) }
            }
        }
        #expect(oldest(engine) == 0)
    }

    @Test func historyTableThatKeepsFailingIsDroppedAfterAMinute() throws {
        var log = try HistoryLog(seed: 3)
        try log.write(60, to: try open(.tinyWithHistory()))
        let engine = try open(.tinyWithHistory())
        let range = RangeQuery(start: [], end: [], limit: 99, maxBytes: 9_999)
        // Opens the live tables, so that the next file to be opened is a history table.
        _ = try engine.view().page(range)
        var limits = HistoryLimits()
        for seconds: UInt64 in [0, 59, 60] {
            limits.now = UnixTime(seconds: seconds)
            engine.limitHistory(limits)
            disk.failNext("open", code: EACCES)
            _ = try engine.execute(HistoryQuery(.range(range), at: .index(9)), in: engine.view())
            #expect((oldest(engine) > 0) == (seconds == 60))
        }
    }
}
