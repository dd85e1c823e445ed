import Testing
import VikNode
import VikPlatform
import VikServiceTestSupport
import VikSimulator
import VikStorage
import VikTestSupport
import VikWire

/// Invariant 62.
extension ScenarioTests {
    /// With a short tail of the log, the leader offers a snapshot.
    @Test(arguments: [1_000, 0]) func followerTakesNothingFromAnotherHistory(tailEntries: Int) throws {
        var found = 0
        for seed in 1...3 as ClosedRange<UInt64> {
            let simulation = cluster(3, seed: seed) {
                $0.logsTime = true
                $0.nodeOptions.logTailEntries = .init(tailEntries)
                $0.nodeOptions.logTailBytes = .init(tailEntries << 10)
                $0.engineOptions.maxUnflushedLogBytes = 4 << 10
            }
            try #require(simulation.startCluster() != nil)
            simulation.run(for: 5 * Self.electionTime)
            simulation.splitHistory(restoring: [0, 1], writes: 100)
            #expect(simulation.violation == nil && simulation.core(of: 2) == nil)
            found += simulation.coverage[.otherHistoriesFound]
        }
        #expect(found > 0)
    }

    @Test(arguments: [Lane.fetch, .apply], [false, true])
    func replicationGoesOnIfALookupOrAReplayHangs(lane: Lane, isAtLeader: Bool) throws {
        let simulation = cluster(3, seed: 1) { $0.logsTime = true }
        let leader = try #require(simulation.startCluster())
        let follower = others(simulation, than: leader)[0]
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: 5 * Self.electionTime)
        simulation.crash(simulation.nodes[follower], restartAfter: nil)
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        let last = try #require(simulation.core(of: leader)).lastIndex
        simulation.restart(follower)
        simulation.hang(lane, of: isAtLeader ? leader : follower, for: 60_000_000)
        #expect(simulation.run(within: 2_000_000) { simulation.core(of: follower)?.lastIndex ?? 0 >= last })
    }
}
