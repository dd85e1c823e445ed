import Glibc
import Testing
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTestSupport
import VikWire

/// When a node tries a failed read again, and what it does meanwhile (invariant 33).
@Suite struct NodeConditionTests {
    private struct Node {
        var condition = NodeCondition(NodeOptions())
        var now = NodeInstant.start
        var backlog = NodeCondition.Backlog.tolerable
        var recoveries: [NodeCondition.Work] = []

        /// - Returns: the milliseconds that have passed; nil if they exceed ten minutes.
        @discardableResult
        mutating func wait(until isOver: (inout NodeCondition) -> Bool) -> Int? {
            let start = now
            while !isOver(&condition) {
                guard now - start < .minutes(10) else { return nil }
                now += .tick
                if let work = condition.tick(backlog, now: now) { recoveries.append(work) }
            }
            return (now - start).milliseconds
        }
    }

    private static let error = StorageError.io(operation: "read", path: "/tables/000001.sst", code: EIO)

    @Test func pauseGrowsToTenSecondsAndASuccessResetsIt() {
        var node = Node()
        var pauses: [Int?] = []
        for attempt in 0..<10 {
            if attempt == 9 { node.condition.noteAppliedEntry() }
            _ = node.condition.noteFailedEntry(Self.error)
            pauses.append(node.wait { $0.mayApply })
        }
        #expect(pauses == [100, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000, 100])
    }

    @Test func pauseOfAMergeGrowsWithWhatItHasRead() throws {
        var node = Node()
        _ = node.condition.noteFailedMerge(MergeFailure(error: Self.error, wastedBytes: 4 << 30))
        let pause = node.wait { $0.takeMergeRetry() }
        #expect(try #require(pause) / 1_000 == 64)
    }

    @Test func mergesThatFailTogetherCountAsOneAttempt() {
        var node = Node()
        for _ in 0..<9 { _ = node.condition.noteFailedMerge(MergeFailure(error: Self.error, wastedBytes: 0)) }
        let pause = node.wait { $0.takeMergeRetry() }
        #expect(pause == 100)
    }

    @Test func retryWithoutAResultIsFollowedByAnother() {
        var node = Node()
        _ = node.condition.noteFailedMerge(MergeFailure(error: Self.error, wastedBytes: 0))
        let pauses = (0..<2).map { _ in node.wait { $0.takeMergeRetry() } }
        #expect(pauses == [100, 10_000])
    }

    @Test func diskThatFailsNowAndThenIsLoggedAsOneEpisode() {
        var node = Node()
        var beginnings = 0
        for _ in 0..<500 {
            if node.condition.noteFailedEntry(Self.error) { beginnings += 1 }
            node.wait { $0.mayApply }
            node.condition.noteAppliedEntry()
        }
        node.wait { _ in false }
        #expect(beginnings == 1 && node.recoveries == [.applying])
    }

    @Test(arguments: [false, true], [NodeCondition.Backlog.tolerable, .blocksWrites, .stalled])
    func consequencesFollowFromWhatFailsAndEndWithIt(isEntry: Bool, backlog: NodeCondition.Backlog) {
        var node = Node(backlog: backlog)
        if isEntry {
            _ = node.condition.noteFailedEntry(Self.error)
        } else {
            _ = node.condition.noteFailedMerge(MergeFailure(error: Self.error, wastedBytes: 0))
        }

        let watchesEndAfter = node.wait { $0.endsWatches }

        let isHalted = isEntry || backlog == .stalled
        #expect(!node.condition.mayLead && node.condition.isHalted == isHalted)
        #expect(watchesEndAfter == (isHalted ? 5_000 : nil))
        #expect((node.condition.rejection(applied: 1) != nil) == isEntry)
        #expect((node.condition.complaint(applied: 1) != nil) == (isEntry || backlog != .tolerable))
        if isEntry { node.condition.noteAppliedEntry() } else { node.condition.noteReadableTables() }
        #expect(node.condition.mayLead && !node.condition.endsWatches && node.condition.complaint(applied: 1) == nil)
    }
}
