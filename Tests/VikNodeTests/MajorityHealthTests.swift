import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// Admission, readiness and the cluster's clock depend on a majority of the disks, and not only on the leader's.
@Suite struct MajorityHealthTests {
    private static func leader() throws -> ShellHarness {
        let node = try ShellHarness(members: 3, options: NodeOptions(), meetsOthers: false)
        for number in 2...3 { node.connect(number, features: .own) }
        node.elect()
        for _ in 0..<300 where node.status.level < .newest {
            node.tick(1, answeredBy: [2, 3])
            node.acknowledge(from: 2, 3)
        }
        return node
    }

    private static func report(_ node: ShellHarness, from number: Int, reservePercent: UInt8?, isFull: Bool? = nil) {
        let reply = HeartbeatReply(
            term: node.core.term, round: 0, verified: node.core.lastIndex,
            isDiskFull: isFull ?? (reservePercent != nil),
            health: HealthReport(reservePercent: reservePercent))
        node.step(.heartbeatReply(reply), from: number)
    }

    /// Whether a put, a delete and a renewal are written.
    private static func accepted(_ node: ShellHarness) -> [Bool] {
        node.tick()
        let writes = [node.put([1]), node.delete("a", "b"), node.propose(Proposal(LeaseCommand.renew([1])))]
        node.run(.log)
        node.acknowledge(from: 2, 3)
        #expect(writes.allSatisfy { node.isWritten($0) || node.rejection(of: $0) == .diskFull })
        return writes.map(node.isWritten)
    }

    @Test func leaderAcceptsOnlyWhatAMajorityHasRoomFor() throws {
        let node = try Self.leader()
        Self.report(node, from: 2, reservePercent: 0)
        #expect(Self.accepted(node) == [true, true, true] && !node.status.isMajorityFull)
        Self.report(node, from: 3, reservePercent: 50)
        #expect(Self.accepted(node) == [false, true, true] && node.status.isMajorityFull)
        Self.report(node, from: 3, reservePercent: 2)
        #expect(Self.accepted(node) == [false, false, true])
        // It has its reserve again, though not yet enough to lead.
        Self.report(node, from: 3, reservePercent: nil, isFull: true)
        #expect(Self.accepted(node) == [true, true, true])
    }

    @Test func missingLeaderIsReportedOnlyOnceAFailoverIsOverdue() throws {
        let node = try Self.leader()
        node.tick(200)
        #expect(node.status.leaderID == nil && node.status.electionStall == nil)
        node.tick(180)
        #expect(node.status.electionStall == "no leader has been known for 3 s")
        node.elect()
        node.tick(1, answeredBy: [2, 3])
        #expect(node.status.electionStall == nil)
    }

    @Test func memberThatIsDownDoesNotCountAsHavingRoom() throws {
        let node = try Self.leader()
        for _ in 0..<100 {
            Self.report(node, from: 2, reservePercent: 50)
            node.tick()
        }
        let write = node.put([1])
        node.run(.log)
        #expect(node.rejection(of: write) == .diskFull)
    }

    @Test func memberWhoseLogHangsDoesNotCountAsHavingRoom() throws {
        let node = try Self.leader()
        node.acknowledge(from: 2, 3)
        let hung = HeartbeatReply(
            term: node.core.term, round: 0, verified: node.core.lastIndex, health: HealthReport(isUnhealthy: true))
        node.step(.heartbeatReply(hung), from: 3)
        Self.report(node, from: 2, reservePercent: 50)
        for isAccepted in [true, false] {
            node.tick()
            let write = node.put([1])
            node.run(.log)
            node.acknowledge(from: 2)
            #expect(node.isWritten(write) == isAccepted)
        }
    }

    @Test func followerReportsItsReserve() throws {
        let node = try ShellHarness(members: 3, meetsOthers: false)
        node.connect(2)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        node.handle(.job(.freeSpace(bytes: NodeOptions().minFreeBytes / 4)))
        node.step(.heartbeat(1, commit: 1), from: 2)
        guard case .heartbeatReply(let reply)? = node.peers.take(to: 2).last(where: { $0.type == .heartbeatReply })
        else {
            throw TimedOut(description: "a heartbeat reply")
        }
        #expect(reply.health.reservePercent == 25)
    }

    @Test func leaseDoesNotExpireWhileTheLogsOfAllFollowersHang() throws {
        let node = try Self.leader()
        let grant = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(5))))
        node.run(.log)
        node.acknowledge(from: 2, 3)
        let lease = try #require(node.lease(grantedBy: grant))
        let durable = node.core.lastIndex
        for _ in 0..<1_000 {
            node.tick()
            let reply = HeartbeatReply(term: node.core.term, round: 0, verified: durable)
            for number in 2...3 { node.step(.heartbeatReply(reply), from: number) }
        }
        #expect(node.core.isLeader && node.status.complaint?.hasPrefix("no pending entry has been committed") == true)
        let renewal = node.propose(Proposal(LeaseCommand.renew([lease])))
        node.run(.log)
        node.acknowledge(from: 2, 3)
        node.tick()
        #expect(node.status.complaint == nil)
        guard case .written(_, .leased(.renewed(_, gone: [])))? = node.outcome(of: renewal) else {
            Issue.record("\(String(describing: node.outcome(of: renewal)))")
            return
        }
    }

    @Test func stalledLeaderTransfersEvenIfAllOtherDisksAreFull() throws {
        let node = try Self.leader()
        node.engine.requestFlush()
        var isTransferring = false
        for _ in 0..<NodeOptions().laneStallTime.ticks + 100 {
            node.tick()
            for number in 2...3 { Self.report(node, from: number, reservePercent: 90) }
            node.acknowledge(from: 2, 3)
            isTransferring = isTransferring || node.core.isTransferringLeadership
        }
        #expect(isTransferring)
    }

    @Test(arguments: [false, true]) func leaderRemovesItselfOnlyIfAnotherVoterIsHealthy(isOneHealthy: Bool) throws {
        let node = try Self.leader()
        node.tick(1, answeredBy: [2, 3])
        node.acknowledge(from: 2, 3)
        for (number, isUnhealthy) in [(2, true), (3, !isOneHealthy)] {
            let reply = HeartbeatReply(
                term: node.core.term, round: 0, verified: node.core.lastIndex,
                health: HealthReport(isUnhealthy: isUnhealthy))
            node.step(.heartbeatReply(reply), from: number)
        }

        let request = node.administer(.remove(nodeName: "node1"))
        node.run(.log)

        let count = node.core.configuration?.members.count
        #expect(count == (isOneHealthy ? 2 : 3), "\(String(describing: node.outcome(of: request)))")
    }
}
