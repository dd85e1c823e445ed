import Testing
import VikNode
import VikSimulator
import VikTestSupport

/// Events that few random seeds reach. Each test forces one, whatever its seed, while all of the simulator's checks
/// apply.
@Suite(.serialized) struct RareEventScenarioTests {
    /// ``RandomSeedsTests`` need not reach these. The scenarios of stores force the last two.
    static let events: Set<Coverage.Counter> = [
        .snapshotsResumed, .throttledWrites, .httpDiskFull, .zombies, .storesRejected,
    ]

    private static let seeds = Seeds.list(Seeds.isExhaustive ? 4 : 1)

    @Test(.needsReleaseBuild, arguments: seeds) func snapshotResumesAfterItsConnectionBreaks(seed: UInt64) throws {
        var profile = SimulationProfile(seed: seed, nodeCount: 3)
        profile.nodeOptions.logTailEntries = 0
        let simulation = Simulation(profile)
        let leader = try #require(simulation.startCluster())
        let follower = (leader + 1) % 3
        simulation.crash(simulation.nodes[follower], restartAfter: nil)
        for number in 0..<500 { _ = simulation.awaitOutcome(of: simulation.put("key \(number)", at: leader)) }
        simulation.restart(follower)
        try #require(simulation.run(within: 5_000_000) { simulation.sentChunkCount > 0 })

        simulation.cutSnapshots(from: leader)
        simulation.finish()

        #expect(simulation.violation == nil)
        #expect(simulation.coverage[.snapshotsResumed] > 0)
        #expect(simulation.coverage[.snapshotsInstalled] == 1)
    }

    @Test(.ownThreads, .needsReleaseBuild, arguments: seeds)
    func promisesHoldAndWritesAreThrottledWhileExpiryIsBehind(seed: UInt64) {
        let simulation = Simulation.runWithExpiryBacklog(seed: seed)
        #expect(simulation.violation == nil)
        #expect(simulation.coverage[.throttledWrites] > 0)
    }

    @Test(.ownThreads, .needsReleaseBuild, arguments: seeds) func writesGet507WhileEveryDiskIsFull(seed: UInt64) {
        let simulation = Simulation.runWithFullDisks(seed: seed)
        #expect(simulation.violation == nil)
        #expect(simulation.coverage[.httpDiskFull] > 0)
    }
}
