import Testing
import VikNode
import VikService
import VikSimulator
import VikTestSupport
import VikWire

/// Events that few random seeds reach. Each test forces one, whatever its seed, while all of the simulator's checks
/// apply.
@Suite(.serialized) struct RareEventScenarioTests {
    /// ``RandomSeedsTests`` need not reach these.
    static let events: Set<Coverage.Counter> = [.snapshotsResumed, .throttledWrites, .httpDiskFull]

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

    @Test(arguments: seeds) func writesWithATTLAreThrottledWhileExpiryIsBehind(seed: UInt64) throws {
        var profile = SimulationProfile(seed: seed, nodeCount: 3)
        profile.hasSlowJobs = false
        // Expiring 400 keys then takes at least 1.6 s.
        profile.nodeOptions.maxRecordsPerEntry = 2
        profile.syncTime = 8_000...9_000
        let simulation = Simulation(profile)
        let leader = try #require(simulation.startCluster())
        _ = simulation.awaitOutcome(of: simulation.put((0..<400).map { "old \($0)" }, ttl: .seconds(1), at: leader))
        // Expiry is overdue once it is 0.5 s late.
        simulation.run(for: 1_800_000)

        for batch in 0..<2 { _ = simulation.put((0..<20).map { "new \(batch) \($0)" }, ttl: .seconds(1), at: leader) }
        simulation.run(for: 1_000_000)
        let metrics = try #require(simulation.metrics(of: leader))
        simulation.finish()

        #expect(simulation.violation == nil)
        #expect(metrics.throttledWrites > 0)
    }

    @Test(.ownThreads, .needsReleaseBuild, arguments: seeds) func writesGet507WhileEveryDiskIsFull(seed: UInt64) {
        let simulation = Simulation.runWithFullDisks(seed: seed)
        #expect(simulation.violation == nil)
        #expect(simulation.coverage[.httpDiskFull] > 0)
    }
}
