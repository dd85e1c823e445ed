import Testing
import VikNode
import VikSimulator
import VikTestSupport
import VikWire

/// First starts, and starts that only look like one.
extension ScenarioTests {
    /// Founders start at arbitrary times and leave out arbitrary peers. Once all have started they form one cluster,
    /// regardless of which were left out or have since gone down.
    @Test(.ownThreads) func foundersThatLeaveOutOthers() {
        for seed in 1...20 as ClosedRange<UInt64> {
            let simulation = cluster([2, 3, 3, 4, 5][Int(seed % 5)], seed: seed) { $0.scatterFounders() }
            simulation.startAll()
            simulation.run(for: seed % 3 * 700_000)
            // A founder that others may have relied on before the first entry existed.
            if seed % 4 == 0 { simulation.crash(simulation.nodes[0], restartAfter: 3_000_000) }
            simulation.run(for: 3_000_000)
            finish(simulation, seed: seed)
        }
    }

    /// It has `-join`, and stops with its first entries, before the others have recorded its name or its store.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func skippedFounderThatRestartsEarlyStillJoins(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed) { profile in
            profile.nodeOptions.raft.appendBytes = 200
            profile.nodeOptions.raft.maxInflightAppends = 1
            for position in 0...2 {
                profile.founders[position] = .init(
                    delay: position == 0 ? 2_000_000 : 0, without: position == 0 ? [] : [0])
            }
        }
        simulation.installFounders()
        let leader = try #require(simulation.startCluster())
        for _ in 0..<20 { _ = simulation.put("k", bytes: 200, at: leader) }
        try #require(simulation.run(within: 5_000_000) { simulation.core(of: 0)?.durableIndex ?? 0 > 0 })
        try #require(simulation.core(of: leader)?.configuration?.members.contains { $0.nodeName.isEmpty } == true)
        for node in simulation.nodes.dropFirst() { simulation.crash(node, restartAfter: 400_000) }
        // Long enough to remove its founders file, if it were due.
        simulation.run(for: 100_000)
        simulation.crash(simulation.nodes[0], restartAfter: 10_000)
        finish(simulation, seed: seed)
    }

    /// A cluster bootstrapped by one node has grown. When that node restarts with an empty disk, it rejoins instead of
    /// bootstrapping a second cluster.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func emptyDiskOfTheOnlyFounder(seed: UInt64) throws {
        let simulation = cluster(1, seed: seed) { $0.spareCount = 2 }
        #expect(simulation.startCluster() == 0)
        for spare in 1...2 {
            let node = simulation.nodes[spare]
            let leader = try #require(simulation.awaitLeader())
            let request = AdminRequest.setMember(
                nodeName: node.name, address: node.replicationAddress, becomesVoter: true)
            #expect(simulation.change(request, at: leader))
            #expect(simulation.run(within: 5_000_000) { simulation.role(of: spare) == .voter })
        }
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: 0))))
        simulation.wipe(simulation.nodes[0], restartAfter: 10_000)
        let new = try #require(simulation.awaitLeader(otherThan: [0]), "\(simulation.violation ?? "no leader")")
        #expect(simulation.run(within: 5_000_000) { simulation.isOnRecord(simulation.nodes[0], at: new) })
        finish(simulation, seed: seed)
    }
}
