import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// How a node reports a hung disk and a lagging engine.
@Suite struct StalledDiskTests {
    /// Two seconds in ticks; the request timeout is shorter here.
    private static let stall = 200

    private static func warnings(_ node: ShellHarness) -> [String] { node.lines.filter { $0.hasPrefix("warning") } }

    @Test(.needsReleaseBuild) func diskStallIsReportedAndLoggedOnceUntilItRecovers() throws {
        let node = try ShellHarness()
        let write = node.put([1])
        node.run(.apply)
        node.tick(Self.stall - 1, running: [.apply, .read])
        #expect(node.status.diskStall == nil && Self.warnings(node).isEmpty)
        #expect(node.metrics.logWriteDelay == .ticks(Self.stall - 1))
        guard case .unknown(.timedOut)? = node.outcome(of: write) else {
            Issue.record("the write ended as \(String(describing: node.outcome(of: write)))")
            return
        }
        node.tick(1, running: [.apply, .read])
        #expect(node.status.diskStall == "a write to the log has been pending for 2 s")
        #expect(Self.warnings(node).count == 1 && Self.warnings(node)[0].contains("log write is stalled"))
        // However long it lasts, one line is logged and no work piles up.
        node.tick(5_000, running: [.apply, .read, .fetch])
        #expect(Self.warnings(node).count == 1)
        #expect(node.waitingJobs(.log) <= 2)
        #expect(node.status.diskStall == "a write to the log has been pending for 52 s")
        #expect(node.status.failure == nil && node.failure == nil)

        node.run(.log, .apply)
        node.tick()
        #expect(node.status.diskStall == nil && node.metrics.logWriteDelay == .zero)
        #expect(Self.warnings(node).count == 1)
        node.tick(1_000)
        #expect(Self.warnings(node).count == 2 && Self.warnings(node)[1].contains("has recovered"))
        let later = node.put([2])
        node.tick()
        #expect(node.isWritten(later))
    }

    /// A stall is detected even without writes, because saving the commit index and checking free space use the same
    /// disk.
    @Test func idleNodeDetectsADiskStall() throws {
        let node = try ShellHarness()
        node.tick(Self.stall + 100, running: [.apply, .read])
        #expect(node.status.diskStall != nil)
        #expect(node.waitingJobs(.log) == 1)
        node.run(.log)
        node.tick()
        #expect(node.status.diskStall == nil)
    }

    /// Repeated short stalls log two lines in total, not two per write.
    @Test func repeatedShortStallsAreLoggedOnce() throws {
        let node = try ShellHarness()
        for round in 0..<10 {
            _ = node.put([UInt8(round)])
            node.tick(Self.stall + 5, running: [.apply, .read])
            #expect(node.status.diskStall != nil)
            node.run(.log, .apply)
            node.tick(10)
            #expect(node.status.diskStall == nil)
        }
        node.tick(1_000)
        #expect(Self.warnings(node).filter { $0.contains("log write is stalled") }.count == 1)
        #expect(Self.warnings(node).filter { $0.contains("has recovered") }.count == 1)
    }

    @Test func followerWithAStalledDiskAlsoReportsAnApplyStall() throws {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        node.step(.append(term: 1, after: (1, 1), [1], commit: 2), from: 2)
        node.tick(Self.stall + 1, running: [.apply, .read])
        #expect(node.status.diskStall != nil)
        #expect(node.status.commitIndex == 2 && node.status.appliedIndex == 1)
        #expect(node.status.applyStall == "entries committed 2 s ago are not applied yet")
        #expect(node.metrics.applyDelay == .ticks(Self.stall))
        node.run(.log, .apply)
        node.tick()
        #expect(node.status.diskStall == nil && node.status.applyStall == nil && node.status.appliedIndex == 2)
    }

    /// It is no longer the leader, and reports why it is unavailable.
    @Test func leaderWithAStalledDiskStepsDown() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        _ = node.put([1])
        for _ in 0...Self.stall {
            node.tick(1, running: [.apply, .read])
            guard node.core.isLeader else { continue }
            // The other members' disks store the writes that its own cannot.
            let reply = AppendReply(term: node.core.term, outcome: .matched(node.core.lastIndex))
            for number in [2, 3] { node.step(.appendReply(reply), from: number) }
        }
        #expect(!node.core.isLeader && node.status.diskStall != nil)
    }

    /// The commit index is saved on the same lane, so a disk that is merely slow puts a write two syncs behind.
    @Test func timeBehindAVoterCountsFromTheEndOfHousekeeping() throws {
        let node = try ShellHarness(members: 3)
        node.elect()
        while node.waitingJobs(.log) == 0 {
            node.acknowledge(from: 2, 3)
            node.tick(1, running: [.apply, .read])
        }
        _ = node.put([1])
        func waitForSlowSync() {
            for _ in 0..<RaftOptions().electionTimeouts.upperBound.ticks * 3 / 4 where node.core.isLeader {
                node.tick(1, running: [.apply, .read])
                let reply = AppendReply(term: node.core.term, outcome: .matched(node.core.lastIndex))
                for number in [2, 3] where node.core.isLeader { node.step(.appendReply(reply), from: number) }
            }
        }
        waitForSlowSync()
        node.runOldest(.log)
        waitForSlowSync()
        #expect(node.core.isLeader && node.core.isDiskStalled)
        waitForSlowSync()
        #expect(!node.core.isLeader)
    }

    /// Ticks without the engine, while the other members acknowledge everything but decline to take over.
    ///
    /// - Returns: the number of leadership transfers that began.
    private func countTransfers(of node: ShellHarness, ticks: Int) -> Int {
        (0..<ticks).count { _ in
            let wasTransferring = node.core.isTransferringLeadership
            node.tick(1, running: [.log, .fetch])
            let reply = AppendReply(term: node.core.term, outcome: .matched(node.core.lastIndex))
            for number in [2, 3] { node.step(.appendReply(reply), from: number) }
            return !wasTransferring && node.core.isTransferringLeadership
        }
    }

    @Test(.needsReleaseBuild, arguments: [30, 100]) func leaderWithAStalledEnginePausesBetweenTransfers(
        electionTimeouts: Int
    ) throws {
        var options = ShellHarness.impatient
        options.raft.electionTimeouts = .ticks(electionTimeouts)...NodeDuration.ticks(2 * electionTimeouts)
        let node = try ShellHarness(members: 3, options: options)
        node.elect()
        node.tick(200, answeredBy: [2, 3])
        _ = node.put([1])
        #expect(countTransfers(of: node, ticks: Self.stall) == 0)
        #expect(countTransfers(of: node, ticks: 10) == 1)
        let second = node.administer(.transferLeadership(to: nil))
        node.run(.log)
        guard case .notChanged(.busy(let reason))? = node.outcome(of: second) else {
            Issue.record("a second transfer was not refused")
            return
        }
        #expect(reason == "a leadership transfer is in progress")
        #expect(countTransfers(of: node, ticks: 12 * electionTimeouts) == 3)
        #expect(node.core.isLeader)
        #expect(node.lines.count { $0.contains("is stalled or damaged: transferring leadership") } == 1)

        node.tick(1_500, answeredBy: [2, 3])
        #expect(countTransfers(of: node, ticks: 100) == 0)
        #expect(node.core.isLeader && node.status.applyStall == nil)
    }

    /// The log accepts everything, but committed entries are not applied.
    @Test func laggingEngineIsReportedAsAnApplyStall() throws {
        let node = try ShellHarness()
        _ = node.put([1])
        node.run(.log)
        node.tick(Self.stall, running: [.log, .read])
        #expect(node.status.applyStall == nil && Self.warnings(node).isEmpty)
        node.tick(1, running: [.log, .read])
        #expect(node.status.applyStall != nil && node.status.diskStall == nil)
        #expect(node.metrics.applyDelay >= .ticks(Self.stall))
        #expect(Self.warnings(node).count == 1)
        node.run(.apply)
        node.tick()
        #expect(node.status.applyStall == nil && node.metrics.applyDelay == .zero)
        node.tick(1_000)
        #expect(Self.warnings(node).count == 2 && Self.warnings(node)[1].contains("caught up"))
    }

    /// A steady stream of promptly applied writes is not a stall, even though some are always pending.
    @Test func steadyBacklogThatIsAppliedPromptlyIsNotAStall() throws {
        let node = try ShellHarness()
        for round in 0..<300 {
            _ = node.put([UInt8(round % 250)])
            node.run(.log)
            _ = node.put([UInt8(round % 250)])
            node.runOnce(.apply)
            node.tick(1, running: [.log])
        }
        #expect(node.status.applyStall == nil && Self.warnings(node).isEmpty)
    }
}
