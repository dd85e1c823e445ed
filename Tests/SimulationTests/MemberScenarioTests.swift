import Testing
import VikNode
import VikServiceTestSupport
import VikSimulator
import VikTestSupport
import VikWire

/// Simulated membership changes while some members are down, with one known hazard per test. Once the faults end, a
/// live majority must elect a leader, write and read without restarts or intervention.
extension ScenarioTests {
    /// A voter returns, unaware of the members that were added and removed while it was down.
    @Test(arguments: 1...6 as ClosedRange<UInt64>) func voterThatMissedTwoChanges(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed) { $0.spareCount = 1 }
        let leader = try #require(simulation.startCluster())
        let peers = others(simulation, than: leader).filter { simulation.nodes[$0].isPresent }
        let away = peers[0]
        let leaving = peers[1]
        let added = 3
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: Self.electionTime)
        simulation.crash(simulation.nodes[away], restartAfter: nil)
        #expect(
            simulation.change(
                .setMember(nodeName: "node4", address: simulation.nodes[added].replicationAddress, becomesVoter: true),
                at: leader))
        #expect(simulation.run(within: 5_000_000) { simulation.role(of: added) == .voter })
        #expect(simulation.change(.remove(nodeName: simulation.nodes[leaving].name), at: leader))
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: Self.electionTime)
        simulation.crash(simulation.nodes[leader], restartAfter: nil)
        simulation.crash(simulation.nodes[leaving], restartAfter: nil)
        simulation.restart(away)
        let new = try #require(simulation.awaitLeader(), "\(simulation.violation ?? "no leader")")
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: new))))
        for node in [away, added] {
            guard case .served? = simulation.awaitOutcome(of: simulation.get("k", at: node)) else {
                Issue.record("seed \(seed): node \(node) does not read")
                continue
            }
        }
        if let violation = simulation.violation { Issue.record("seed \(seed): \(violation)") }
    }

    /// Only the leader has the entry that removes it, so the other voter can neither win nor tell it who it is.
    @Test(arguments: 1...3 as ClosedRange<UInt64>, [false, true])
    func leaderThatRestartsDuringItsOwnRemovalCompletesIt(seed: UInt64, hasJoinFlag: Bool) throws {
        let simulation = cluster(2, seed: seed)
        if hasJoinFlag { simulation.installFounders() }
        let leader = try #require(simulation.startCluster())
        let other = others(simulation, than: leader)[0]
        simulation.run(for: 5 * Self.electionTime)
        simulation.cut(from: leader, to: other)
        simulation.ask(.remove(nodeName: simulation.nodes[leader].name), at: leader)
        simulation.run(for: Self.electionTime)
        try #require(simulation.core(of: leader)?.configuration?.members.count == 1)
        simulation.crash(simulation.nodes[leader], keep: .all, restartAfter: 10_000)
        simulation.heal()
        try #require(simulation.awaitLeader(otherThan: [leader]) == other, "\(simulation.violation ?? "no leader")")
        #expect(simulation.role(of: leader) == nil)
        finish(simulation, seed: seed)
    }

    /// The leader is lost when only the follower that it removes has that entry. The other two are no majority of four.
    @Test(arguments: 1...3 as ClosedRange<UInt64>)
    func followerThatRestartsDuringItsRemovalStillCountsForAMajority(seed: UInt64) throws {
        let simulation = cluster(4, seed: seed)
        let leader = try #require(simulation.startCluster())
        let peers = others(simulation, than: leader)
        simulation.run(for: 5 * Self.electionTime)
        simulation.split([[leader, peers[0]], peers])
        simulation.ask(.remove(nodeName: simulation.nodes[peers[0]].name), at: leader)
        simulation.run(for: Self.electionTime / 4)
        try #require(simulation.core(of: peers[0])?.configuration?.members.count == 3)
        simulation.crash(simulation.nodes[leader], restartAfter: nil)
        simulation.crash(simulation.nodes[peers[0]], keep: .all, restartAfter: 10_000)
        let new = try #require(simulation.awaitLeader(otherThan: [peers[0]]), "\(simulation.violation ?? "no leader")")
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: new))))
        finish(simulation, seed: seed)
    }

    /// A member's replacement disk is recorded while a voter is down; then only those two are left.
    @Test(arguments: 1...6 as ClosedRange<UInt64>) func voterThatMissedANewStore(seed: UInt64) throws {
        let simulation = cluster(5, seed: seed)
        let leader = try #require(simulation.startCluster())
        let peers = others(simulation, than: leader)
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: Self.electionTime)
        simulation.crash(simulation.nodes[peers[0]], restartAfter: nil)
        simulation.wipe(simulation.nodes[peers[1]], restartAfter: 10_000)
        #expect(simulation.run(within: 5_000_000) { simulation.coverage[.readmissions] == 1 })
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: Self.electionTime)
        // The leader and one other node are down. The majority consists of the wiped node, a node that knows its new
        // store and one that does not.
        simulation.crash(simulation.nodes[leader], restartAfter: nil)
        simulation.crash(simulation.nodes[peers[2]], restartAfter: nil)
        simulation.restart(peers[0])
        simulation.proveMajorityServes()
        if let violation = simulation.violation { Issue.record("seed \(seed): \(violation)") }
        #expect(simulation.coverage[.majorityServedAlone] == 1)
    }

    /// A member changes its address while a voter is down; then only those two are left, and the voter dials the old
    /// address.
    @Test(arguments: 1...6 as ClosedRange<UInt64>) func voterThatMissedAMoveAndFindsNobodyNeedsNewAddresses(
        seed: UInt64
    ) throws {
        let simulation = cluster(3, seed: seed)
        let leader = try #require(simulation.startCluster())
        let peers = others(simulation, than: leader)
        let away = simulation.nodes[peers[0]]
        let moving = simulation.nodes[peers[1]]
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: Self.electionTime)
        simulation.crash(away, restartAfter: nil)
        let address = simulation.move(moving, .otherMachine, askedAt: leader)
        #expect(simulation.run(within: 5_000_000) { simulation.coverage[.membersMoved] == 1 })
        // Until it is back, the leader is alone.
        simulation.run(for: 5 * Self.electionTime)
        let next = try #require(simulation.awaitLeader(), "\(simulation.violation ?? "no leader")")
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: next))))
        simulation.run(for: Self.electionTime)
        simulation.crash(simulation.nodes[leader], restartAfter: nil)
        simulation.restart(away.position)
        // Nobody is left who could tell the moved member from a clone. If that member leads, it soon steps down.
        simulation.run(for: 5 * Self.electionTime)
        #expect(simulation.awaitLeader(within: 10 * Self.electionTime) == nil)
        simulation.crash(away, restartAfter: nil)
        simulation.start(away, changing: moving.replicationAddress, to: address)
        simulation.run(for: 5 * Self.electionTime)
        let new = try #require(simulation.awaitLeader(), "\(simulation.violation ?? "no leader")")
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: new))))
        if let violation = simulation.violation { Issue.record("seed \(seed): \(violation)") }
    }

    /// Leadership is transferred to a node whose heartbeats reach all members, and whose connections for entries never
    /// open.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func leaderThatNeverCouldSendEntries(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        let old = try #require(simulation.startCluster())
        let mute = others(simulation, than: old)[0]
        simulation.crash(simulation.nodes[mute], restartAfter: nil)
        simulation.cutAppends(from: mute, to: others(simulation, than: mute))
        simulation.restart(mute)
        simulation.run(for: Self.electionTime / 4)
        simulation.ask(.transferLeadership(to: simulation.nodes[mute].name), at: old)
        simulation.run(for: 10 * Self.electionTime)
        let new = try #require(simulation.awaitLeader(otherThan: [mute]), "\(simulation.violation ?? "no leader")")
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: new))))
        if let violation = simulation.violation { Issue.record("seed \(seed): \(violation)") }
    }

    /// A leader whose heartbeats reach all members but whose entries reach none yields to one that can commit.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func leaderCutOffFromSendingEntries(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        let leader = try #require(simulation.startCluster())
        simulation.cutAppends(from: leader, to: others(simulation, than: leader))
        let lost = simulation.put("k", at: leader)
        let new = try #require(simulation.awaitLeader(otherThan: [leader]), "\(simulation.violation ?? "no leader")")
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: new))))
        guard case .unknown? = simulation.awaitOutcome(of: lost) else {
            Issue.record("seed \(seed): a write that got to nobody ended as \(simulation.outcome(of: lost) as Any)")
            return
        }
        // The old leader does not disrupt the new one.
        simulation.run(for: 20 * Self.electionTime)
        #expect(simulation.leaderPosition == new)
        if let violation = simulation.violation { Issue.record("seed \(seed): \(violation)") }
    }

    /// A read that is waiting for confirmations when the quorum shrinks completes, as do all later reads.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func readsWhileTheQuorumShrinks(seed: UInt64) throws {
        for count in [2, 4] {
            let simulation = cluster(count, seed: seed)
            let leader = try #require(simulation.startCluster())
            simulation.run(for: Self.electionTime)
            let peers = others(simulation, than: leader)
            let reads = (0..<3).map { _ in simulation.get("k", at: leader) }
            simulation.ask(.remove(nodeName: simulation.nodes[peers[0]].name), at: leader)
            for _ in 0..<40 {
                _ = simulation.get("k", at: leader)
                simulation.run(for: 500)
            }
            let last = simulation.get("k", at: leader)
            for read in reads + [last] {
                guard case .served? = simulation.awaitOutcome(of: read) else {
                    Issue.record(
                        "seed \(seed): a read of \(count) nodes ended as \(simulation.outcome(of: read) as Any)")
                    continue
                }
            }
            if let violation = simulation.violation { Issue.record("seed \(seed): \(violation)") }
        }
    }
}
