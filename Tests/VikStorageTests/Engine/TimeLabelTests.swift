import Testing
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A time stands for one state, or is rejected (invariant 51).
struct TimeLabelTests {
    private let engine: Engine
    private var log: HistoryLog

    init() throws {
        engine = try Engine.open(directory: "/db", fileSystem: MemoryFileSystem(), options: .tinyWithHistory())
        log = try HistoryLog(seed: 1)
    }

    /// Logs a label and one write.
    ///
    /// - Returns: the index of that write.
    @discardableResult
    private mutating func write(at second: UInt64, _ cause: LabelCause = .sameClock, limit: UInt32 = 1_000) throws
        -> LogIndex
    {
        try log.append(
            HistoryCommand.runLabel(UnixTime(seconds: second), limit: limit, cause).encoded(), kind: .history)
        try log.append(Command.put(key: [1], value: []))
        try log.log.bringUp(engine)
        return log.last
    }

    /// One state if the time is answered, several if it is ambiguous, and none if it is gone.
    private func states(at second: UInt64, isStale: Bool = false) throws -> [LogIndex] {
        let query = HistoryQuery(.get(key: [1]), at: .time(UnixTime(seconds: second)))
        switch try engine.execute(query, in: engine.view(), isStale: isStale) {
        case .found(_, let index): return [index]
        case .ambiguous(_, let candidates): return candidates.map(\.index)
        default: return []
        }
    }

    @Test mutating func clockThatWasBehindSpoilsNeitherEarlierNorLaterTimes() throws {
        let first = try write(at: 5_000, .newLeader)
        let second = try write(at: 5_010)
        let behind = try write(at: 1_420, .newLeader)
        let corrected = try write(at: 5_030, .clockStep)
        try write(at: 5_040)
        #expect(try states(at: 5_005) == [first])
        #expect(try states(at: 5_035) == [corrected])
        #expect(try states(at: 5_020) == [second, behind])
    }

    @Test mutating func clockThatWasAheadSpoilsOnlyTheTimesThatItShowed() throws {
        try write(at: 100, .newLeader)
        let ahead = try write(at: 3_700, .clockStep)
        try write(at: 3_710)
        let corrected = try write(at: 130, .clockStep)
        engine.setWallTime(UnixTime(seconds: 4_000))
        #expect(try [131, 2_000, 3_900].map { try states(at: $0) } == [[corrected], [corrected], [corrected]])
        #expect(try states(at: 3_705) == [ahead, corrected])
    }

    @Test mutating func periodThatEndsEarlierInTheLogThanItBeginsIsAmbiguous() throws {
        let end = try write(at: 104, .newLeader)
        try write(at: 105)
        try write(at: 9_000, .newLeader)
        let start = try write(at: 103, .clockStep)
        try write(at: 104)
        try #require(try states(at: 104) == [start] && states(at: 105) == [end])

        var changes = VersionQuery(KeyRange(prefix: []), limit: 10, maxBytes: 1_000)
        changes.since = .time(UnixTime(seconds: 104))
        changes.isPeriod = true
        let query = HistoryQuery(.versions(changes), at: .time(UnixTime(seconds: 105)))
        let result = try engine.execute(query, in: engine.view(), isStale: false)
        let candidates = if case .ambiguous(_, let candidates) = result { candidates } else { [CandidateState]() }
        #expect(candidates.map(\.index) == [end, start])
    }

    @Test mutating func timeBetweenTwoLeadersIsAnswered() throws {
        let first = try write(at: 100, .newLeader)
        try write(at: 900, .newLeader)
        #expect(try states(at: 500) == [first])
    }

    @Test mutating func gapBeforeTheCorrectionOfANewLeadersClockIsAmbiguous() throws {
        let first = try write(at: 100, .newLeader)
        let behind = try write(at: 1_400, .newLeader)
        try write(at: 5_000, .clockStep)
        #expect(try states(at: 3_000) == [first, behind])
    }

    @Test(arguments: [false, true])
    mutating func forwardStepMakesOnlyTheWritesJustBeforeItDoubtful(hasNewLeader: Bool) throws {
        try write(at: 100, .newLeader)
        try write(at: 200, hasNewLeader ? .newLeader : .sameClock)
        let good = try write(at: 10_000)
        try write(at: 19_900)
        let closing = HistoryCommand.runLabel(UnixTime(seconds: 20_000), limit: 1_000, .sameClock)
        try log.append(closing.encoded(), kind: .history)
        let beforeStep = log.last
        try write(at: 23_600, .clockStep)
        #expect(try states(at: 23_501) == [beforeStep])
        #expect(try states(at: 23_500) == [good, beforeStep])
    }

    @Test mutating func leadersThatDifferByTwoSecondsCountAsOneClock() throws {
        let first = try write(at: 100, .newLeader)
        try write(at: 110)
        let behind = try write(at: 108, .newLeader)
        try write(at: 112)
        #expect(try [109, 110, 111].map { try states(at: $0) } == [[first], [first], [behind]])
    }

    @Test mutating func presentIsAmbiguousWhileTheClockIsBehind() throws {
        let first = try write(at: 5_000, .newLeader)
        let behind = try write(at: 1_400, .newLeader)
        engine.setWallTime(UnixTime(seconds: 1_410))
        #expect(try states(at: 5_005) == [first, behind])
    }

    @Test mutating func everyTimeStaysReadableAfterMoreLeadersThanTheLimitOfRuns() throws {
        let writes = try (1...200).map { try write(at: 10 * $0, .newLeader) }
        #expect(try (1...200).map { try states(at: 10 * $0 + 5) } == writes.map { [$0] })
    }

    @Test mutating func runsBeyondTheLimitThatCannotBeJoinedAreGone() throws {
        for run: UInt64 in 0..<100 {
            try write(at: 100_000 - 100 * run, .clockStep)
            try write(at: 100_010 - 100 * run)
        }
        #expect(try states(at: 100_005).count != 1)
        let last = try write(at: 200_000)
        try write(at: 200_010)
        #expect(try states(at: 200_005) == [last])
    }

    @Test mutating func timeBeforeANewClusterIsEmptyUntilLabelsArePruned() throws {
        try write(at: 100, .newLeader)
        #expect(try states(at: 50) == [0])
        for second: UInt64 in 101...105 { try write(at: second, limit: 3) }
        #expect(try states(at: 50) == [])
    }

    @Test mutating func timeBeforeAnUpgradeIsGone() throws {
        try log.write(2, to: engine)
        try write(at: 100, .newLeader)
        #expect(try states(at: 50) == [])
    }

    @Test mutating func staleViewAnswersOnlyTimesBeforeItsLastLabel() throws {
        let first = try write(at: 100, .newLeader)
        try write(at: 110)
        #expect(try [105, 115].map { try states(at: $0, isStale: true) } == [[first], []])
    }
}
