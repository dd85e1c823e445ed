import Testing
import VikNode
import VikServiceTestSupport
import VikSimulator
import VikTestSupport
import VikWire

/// Members that move, and their clones (invariant 57).
extension ScenarioTests {
    private func writeEverywhere(at leader: Int, _ simulation: Simulation) {
        #expect(isWritten(simulation.awaitOutcome(of: simulation.put("k", at: leader))))
        simulation.run(for: 5 * Self.electionTime)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func cloneGetsNoEntriesAndNoVotes(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        let leader = try #require(simulation.startCluster())
        let clone = simulation.nodes[others(simulation, than: leader)[0]]
        writeEverywhere(at: leader, simulation)
        simulation.crash(clone, restartAfter: nil)
        simulation.startClone(of: clone)
        simulation.run(for: 5 * Self.electionTime)
        let copied = try #require(simulation.core(of: clone.position)).lastIndex
        writeEverywhere(at: leader, simulation)

        simulation.crash(simulation.nodes[leader], restartAfter: nil)
        #expect(simulation.awaitLeader(within: 15 * Self.electionTime) == nil)
        #expect(simulation.core(of: clone.position)?.lastIndex == copied)

        // The original returns at the recorded address.
        simulation.crash(clone, restartAfter: 10_000)
        writeEverywhere(at: try #require(simulation.awaitLeader()), simulation)
        #expect(simulation.violation == nil)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func laggingNodeRejectsACloneThatIsAhead(seed: UInt64) throws {
        let simulation = cluster(5, seed: seed)
        let leader = try #require(simulation.startCluster())
        let peers = others(simulation, than: leader)
        let lagging = peers[0]
        let clone = simulation.nodes[peers[1]]
        writeEverywhere(at: leader, simulation)
        simulation.cutAppends(from: leader, to: [lagging])
        writeEverywhere(at: leader, simulation)
        simulation.crash(clone, restartAfter: nil)
        simulation.startClone(of: clone)
        simulation.run(for: 5 * Self.electionTime)
        let copied = try #require(simulation.core(of: clone.position)).lastIndex

        simulation.healAppends()
        writeEverywhere(at: leader, simulation)
        simulation.ask(.transferLeadership(to: simulation.nodes[lagging].name), at: leader)
        try #require(simulation.awaitLeader(otherThan: [leader]) == lagging)
        writeEverywhere(at: lagging, simulation)
        #expect(simulation.core(of: clone.position)?.lastIndex == copied)
        #expect(simulation.violation == nil)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func restartedNodeCountsNoClone(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        writeEverywhere(at: try #require(simulation.startCluster()), simulation)
        for node in simulation.nodes { simulation.crash(node, restartAfter: nil) }
        simulation.startClone(of: simulation.nodes[2])
        simulation.restart(0)
        #expect(simulation.awaitLeader(within: 15 * Self.electionTime) == nil)
        #expect(simulation.coverage[.addressesRejected] > 0 && simulation.violation == nil)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>, [Simulation.Move.sameMachine, .alias])
    func nodeFollowsAMoveWithinItsMachineByItself(seed: UInt64, kind: Simulation.Move) throws {
        let simulation = cluster(3, seed: seed)
        let leader = try #require(simulation.startCluster())
        let moving = simulation.nodes[seed <= 2 ? leader : others(simulation, than: leader)[0]]
        writeEverywhere(at: leader, simulation)
        let address = simulation.move(moving, kind, askedAt: leader)
        simulation.run(for: 10 * Self.electionTime)
        #expect(simulation.listeningAddress(of: moving) == address)
        simulation.crash(simulation.nodes[others(simulation, than: moving.position)[0]], restartAfter: nil)
        writeEverywhere(at: try #require(simulation.awaitLeader()), simulation)
        #expect(simulation.violation == nil)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func leftoverNewAddressesTakeNoLaterMoveBack(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        writeEverywhere(at: try #require(simulation.startCluster()), simulation)
        let moving = simulation.nodes[2]
        for node in simulation.nodes { simulation.crash(node, restartAfter: nil) }
        for node in simulation.nodes { simulation.start(node, changing: moving.replicationAddress, to: "new:1") }
        writeEverywhere(at: try #require(simulation.awaitLeader()), simulation)
        let leader = try #require(simulation.awaitLeader())
        try #require(simulation.core(of: leader)?.configuration?.members.contains { $0.address == "new:1" } == true)

        let back = AdminRequest.setMember(nodeName: moving.name, address: moving.replicationAddress, becomesVoter: true)
        #expect(simulation.change(back, at: leader))
        for _ in 0..<2 {
            simulation.run(for: 10 * Self.electionTime)
            let leader = try #require(simulation.awaitLeader())
            writeEverywhere(at: leader, simulation)
            #expect(simulation.core(of: leader)?.configuration?.members.contains { $0.address == "new:1" } == false)
            #expect(simulation.listeningAddress(of: moving) == moving.replicationAddress)
            for node in simulation.nodes { simulation.crash(node, keep: .all, restartAfter: 10_000) }
        }
        #expect(simulation.violation == nil)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func voterThatMissedAMoveAsksWithoutAMajority(seed: UInt64) throws {
        let simulation = cluster(5, seed: seed)
        let leader = try #require(simulation.startCluster())
        let peers = others(simulation, than: leader).map { simulation.nodes[$0] }
        writeEverywhere(at: leader, simulation)
        simulation.crash(peers[0], restartAfter: nil)
        simulation.run(for: 2 * Self.electionTime)
        simulation.move(peers[1], .otherMachine, askedAt: leader)
        simulation.run(for: 10 * Self.electionTime)
        for node in [simulation.nodes[leader], peers[3]] { simulation.crash(node, restartAfter: nil) }
        simulation.restart(peers[0].position)
        writeEverywhere(at: try #require(simulation.awaitLeader()), simulation)
        #expect(simulation.coverage[.membersMoved] == 1 && simulation.violation == nil)
    }

    /// The follower still dials the old address, since it has not learned that the move is committed.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func moveSurvivesTheLeadersCrashRightAfterIt(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        let leader = try #require(simulation.startCluster())
        let moving = simulation.nodes[others(simulation, than: leader)[0]]
        writeEverywhere(at: leader, simulation)
        simulation.crash(moving, restartAfter: nil)
        let move = try #require(simulation.core(of: leader)).lastIndex + 1
        simulation.ask(.setMember(nodeName: moving.name, address: "new:1", becomesVoter: true), at: leader)
        try #require(simulation.run(within: Self.electionTime) { simulation.core(of: leader)?.commit == move })
        simulation.crash(simulation.nodes[leader], restartAfter: nil)
        simulation.start(moving, changing: moving.replicationAddress, to: "new:1")
        writeEverywhere(at: try #require(simulation.awaitLeader()), simulation)
        #expect(simulation.violation == nil)
    }

    /// The learner asks the addresses in its `-join`.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func learnerThatMissedTheLeadersMoveCatchesUp(seed: UInt64) throws {
        let simulation = cluster(1, seed: seed) { $0.spareCount = 1 }
        let leader = try #require(simulation.startCluster())
        let learner = simulation.nodes[1]
        #expect(
            simulation.change(
                .setMember(nodeName: learner.name, address: learner.replicationAddress, becomesVoter: false), at: leader
            ))
        writeEverywhere(at: leader, simulation)
        simulation.crash(learner, restartAfter: nil)
        simulation.move(simulation.nodes[leader], .otherMachine, askedAt: leader)
        try #require(simulation.run(within: 5_000_000) { simulation.coverage[.membersMoved] == 1 })
        simulation.run(for: 5 * Self.electionTime)
        try #require(simulation.awaitLeader() == leader)
        simulation.restart(learner.position)
        simulation.run(for: 5 * Self.electionTime)
        writeEverywhere(at: leader, simulation)
        #expect(simulation.core(of: learner.position)?.lastIndex == simulation.core(of: leader)?.lastIndex)
        #expect(simulation.violation == nil)
    }

    /// `vikdb setup apply` starts the node before it records the move.
    @Test(arguments: 1...4 as ClosedRange<UInt64>, [false, true])
    func installedFounderCanMoveBeforeItsFirstEntry(seed: UInt64, startsFirst: Bool) throws {
        let simulation = cluster(3, seed: seed)
        simulation.installFounders()
        for sender in 0..<3 { simulation.cutAppends(from: sender, to: others(simulation, than: sender)) }
        simulation.startAll()
        func hasEntries(_ position: Int) -> Bool { simulation.core(of: position)?.lastIndex ?? 0 > 0 }
        try #require(simulation.run(within: 20 * Self.electionTime) { (0..<3).contains(where: hasEntries) })
        let moving = simulation.nodes[try #require((0..<3).first { !hasEntries($0) })]
        simulation.crash(moving, restartAfter: nil)
        simulation.healAppends()
        simulation.run(for: 10 * Self.electionTime)
        let leader = try #require(simulation.awaitLeader())
        writeEverywhere(at: leader, simulation)

        let move = AdminRequest.setMember(nodeName: moving.name, address: "new:1", becomesVoter: true)
        if !startsFirst { #expect(simulation.change(move, at: leader)) }
        simulation.start(moving, changing: moving.replicationAddress, to: "new:1")
        simulation.run(for: 10 * Self.electionTime)
        #expect(simulation.listeningAddress(of: moving) == "new:1")
        if startsFirst { #expect(simulation.change(move, at: leader)) }
        simulation.run(for: 10 * Self.electionTime)
        #expect(simulation.core(of: moving.position)?.lastIndex == simulation.core(of: leader)?.lastIndex)
        #expect(simulation.violation == nil)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func laggingNodeLearnsOfItsOwnMove(seed: UInt64) throws {
        let simulation = cluster(3, seed: seed)
        let leader = try #require(simulation.startCluster())
        let moving = simulation.nodes[others(simulation, than: leader)[0]]
        writeEverywhere(at: leader, simulation)
        simulation.crash(moving, restartAfter: nil)
        let address = simulation.move(moving, .sameMachine, askedAt: leader)
        simulation.run(for: 2 * Self.electionTime)
        simulation.restart(moving.position)
        simulation.run(for: 10 * Self.electionTime)
        writeEverywhere(at: leader, simulation)
        let core = try #require(simulation.core(of: moving.position))
        #expect(core.lastIndex == simulation.core(of: leader)?.lastIndex)
        #expect(simulation.listeningAddress(of: moving) == address)
        #expect(simulation.violation == nil)
    }
}
