import Testing
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// A node is not ready until it has everything that was committed when it began following its leader.
@Suite struct CatchingUpTests {
    /// Replies as the leader, if the node has sent a request.
    private static func confirm(_ index: LogIndex, term: Term = 1, from leader: Int, to node: ShellHarness) {
        for case .readIndexRequest(let request) in node.peers.take(to: leader) {
            node.step(.readIndexReply(ReadIndexReply(term: term, context: request.context, index: index)), from: leader)
        }
    }

    /// It follows member 2, which has one entry.
    private static func followerWithEverything() throws -> ShellHarness {
        let node = try ShellHarness(members: 3)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        confirm(1, from: 2, to: node)
        #expect(!node.status.isCatchingUp)
        return node
    }

    @Test func followerIsCatchingUpUntilItAppliesTheLeadersCommitIndex() throws {
        let node = try ShellHarness(members: 3)
        #expect(node.status.isCatchingUp)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        // Its own commit index and the engine agree, and the leader has more: a snapshot, say, that has not begun.
        #expect(node.status.commitIndex == node.status.appliedIndex && node.status.isCatchingUp)
        Self.confirm(3, from: 2, to: node)
        #expect(node.status.isCatchingUp)
        node.step(.append(term: 1, after: (1, 1), [1, 1], commit: 3), from: 2)
        node.run(.log, .apply)
        #expect(!node.status.isCatchingUp)
    }

    /// It falls behind only later, and its leader sends it nothing.
    @Test func followerThatFallsBehindReportsAnApplyStall() throws {
        let node = try Self.followerWithEverything()
        for tick in 0..<400 where node.status.applyStall == nil {
            if tick % 5 == 0 { node.step(.heartbeat(1, commit: 1), from: 2) }
            Self.confirm(9, from: 2, to: node)
            node.tick()
        }
        #expect(node.status.applyStall != nil)
    }

    /// What the old leader confirmed says nothing about what the new one has committed.
    @Test func followerIsCatchingUpAgainAfterALeaderChange() throws {
        let node = try Self.followerWithEverything()
        node.step(.heartbeat(2, commit: 1), from: 3)
        #expect(node.status.isCatchingUp)
        Self.confirm(1, term: 2, from: 3, to: node)
        #expect(!node.status.isCatchingUp)
    }

    @Test func standaloneNodeIsNotCatchingUp() throws {
        #expect(try !ShellHarness().status.isCatchingUp)
    }
}
