import NIOCore
import Testing
import VikNode
import VikPlatform
import VikTestSupport
import VikWire

/// An idle node sleeps through ticks, without changing any timeout.
@Suite struct IdleNodeTests {
    private func idleLeader() throws -> ShellHarness {
        let node = try ShellHarness(members: 3)
        node.elect()
        node.acknowledge(from: 2, 3)
        node.tick(20, answeredBy: [2, 3])
        return node
    }

    @Test func aLeaderSleepsUntilItsNextHeartbeat() throws {
        let node = try idleLeader()
        var wakeUps = 0
        for _ in 0..<10 * RaftOptions().heartbeatInterval.ticks {
            let maySleep = node.ticksUntilDue > 1
            _ = node.peers.take(to: 2)
            node.tick(1, answeredBy: [2, 3])
            // Requests for check reports have no deadline.
            let sent = node.peers.take(to: 2).filter { $0.type != .peerRequest }
            #expect(!maySleep || sent.isEmpty, "\(sent)")
            if !maySleep { wakeUps += 1 }
        }
        #expect((10...15).contains(wakeUps))
    }

    @Test func aPendingWriteKeepsALeaderAwake() throws {
        let node = try idleLeader()
        _ = node.put([1])
        for _ in 0..<10 {
            node.tick(1, answeredBy: [2, 3])
            #expect(node.ticksUntilDue == 1)
        }
    }

    @Test func aFollowerWakesUpForItsElectionTimeout() throws {
        let node = try idleLeader()
        node.step(.heartbeat(Heartbeat(term: node.core.term + 1, commit: 0, round: 0)), from: 2)
        node.run(.log)
        for case .readIndexRequest(let request) in node.peers.take(to: 2) {
            #expect(node.ticksUntilDue == 1)
            let reply = ReadIndexReply(term: request.term, context: request.context, index: node.core.commit)
            node.step(.readIndexReply(reply), from: 2)
        }
        var longestSleep = 0
        while node.core.role == .follower {
            let ticks = node.ticksUntilDue
            node.tick()
            #expect(ticks == 1 || node.core.role == .follower)
            longestSleep = max(longestSleep, ticks)
        }
        #expect(longestSleep == NodeOptions().maxIdleTime.ticks && node.ticksUntilDue == 1)
    }

    @Test func aLeaderStaysAwakeWhileALeaseCanExpire() throws {
        let node = try ShellHarness()
        func everSleeps() -> Bool {
            node.tick(30)
            return (0..<20).count { _ in
                node.tick()
                return node.ticksUntilDue > 1
            } > 0
        }
        #expect(everSleeps())
        _ = node.propose(Proposal(LeaseCommand.grant(ttl: .seconds(600))))
        #expect(!everSleeps())
    }
}
