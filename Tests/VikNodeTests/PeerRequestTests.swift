import NIOCore
import Testing
import VikNode
import VikPlatform
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Questions that a node asks other members on behalf of its clients.
@Suite struct PeerRequestTests {
    private static func follower() throws -> ShellHarness {
        let node = try ShellHarness(members: 3, options: ShellHarness.impatient)
        node.connect(2, state: .entries)
        node.connect(3, state: .entries)
        node.step(node.firstAppend, from: 2)
        node.run(.log, .apply)
        _ = node.peers.take(to: 2)
        return node
    }

    private static func asked(by node: ShellHarness, _ number: Int = 2) -> [PeerRequest] {
        node.peers.take(to: number).compactMap { if case .peerRequest(let question) = $0 { question } else { nil } }
    }

    private static func rejection(_ outcome: AnyOutcome?) -> AdminRejection? {
        if case .notChanged(let rejection)? = outcome { rejection } else { nil }
    }

    @Test func onlyTheAddressedMembersReplyCompletesARequest() throws {
        let node = try Self.follower()
        let requestID = node.ask(.status, of: "node2")
        let question = try #require(Self.asked(by: node).first)
        #expect(question.subject == .status)
        let text = ByteBuffer(string: "{}")
        // No other member can respond to it.
        node.step(.peerReply(PeerReply(id: question.id, .text(text))), from: 3)
        #expect(node.outcome(of: requestID) == nil)
        node.step(.peerReply(PeerReply(id: question.id, .text(text))), from: 2)
        guard case .report(text)? = node.outcome(of: requestID) else {
            Issue.record("\(String(describing: node.outcome(of: requestID)))")
            return
        }
    }

    @Test func requestsToUnknownOrDisconnectedMembersFail() throws {
        let node = try Self.follower()
        #expect(Self.rejection(node.outcome(of: node.ask(.status, of: "node9"))) == .noSuchMember("node9"))
        let requestID = node.ask(.metrics, of: "node2")
        node.handle(.peer(.appendsCutOff(ShellHarness.member(2))))
        #expect(Self.rejection(node.outcome(of: requestID)) == .notReady("the member is not responding"))
        #expect(Self.rejection(node.outcome(of: node.ask(.status, of: "node2"))) != nil)
    }

    @Test func requestsWithoutAReplyTimeOut() throws {
        let node = try Self.follower()
        let text = node.ask(.status, of: "node2")
        let change = node.administer(.promote(nodeName: "node3"), forwards: true)
        node.waitInVain()
        #expect(Self.rejection(node.outcome(of: text)) == .notReady("the member is not responding"))
        guard case .unknown? = node.outcome(of: change) else {
            Issue.record("\(String(describing: node.outcome(of: change)))")
            return
        }
    }

    /// A change goes to the leader and back, and is forwarded only if the client agrees.
    @Test func adminChangeIsForwardedToTheLeaderOnlyOnRequest() throws {
        let follower = try Self.follower()
        let change = AdminRequest.setMember(nodeName: "node4", address: "host4:7000", becomesVoter: true)
        let alone = follower.administer(change)
        follower.run()
        guard case .notLeader? = Self.rejection(follower.outcome(of: alone)) else {
            Issue.record("\(String(describing: follower.outcome(of: alone)))")
            return
        }
        let requestID = follower.administer(change, forwards: true)
        let question = try #require(Self.asked(by: follower).first)

        let leader = try ShellHarness(members: 3)
        leader.elect()
        _ = leader.peers.take(to: 3)
        leader.step(.peerRequest(question), from: 3)
        leader.run(.log)
        leader.acknowledge(from: 2)
        let answers = leader.peers.take(to: 3).compactMap {
            if case .peerReply(let answer) = $0 { answer } else { nil }
        }
        #expect(leader.core.configuration?.members.count == 4)
        follower.step(.peerReply(try #require(answers.first)), from: 2)
        guard case .changed(leader.core.commit)? = follower.outcome(of: requestID) else {
            Issue.record("\(String(describing: follower.outcome(of: requestID))), \(answers)")
            return
        }
    }

    /// A member never forwards a peer request that it receives.
    @Test func followerRejectsAChangeForwardedToIt() throws {
        let node = try Self.follower()
        node.step(.peerRequest(PeerRequest(id: 5, .change(.remove(nodeName: "node3")))), from: 3)
        node.run()
        #expect(Self.asked(by: node).isEmpty)
        let answers = node.peers.take(to: 3).compactMap {
            if case .peerReply(let answer) = $0 { answer.outcome } else { nil }
        }
        guard case .notChanged(.notLeader)? = answers.first else {
            Issue.record("\(answers)")
            return
        }
    }

    /// A configuration that no node can read would break the cluster permanently.
    @Test func memberWithAnInvalidNameOrAddressIsNotAdded() throws {
        let leader = try ShellHarness(members: 3)
        leader.elect()
        for (nodeName, address) in [("node4", "no port here"), ("a\nb", "host4:7000")] {
            let requestID = leader.administer(.setMember(nodeName: nodeName, address: address, becomesVoter: true))
            leader.run()
            guard case .impossible? = Self.rejection(leader.outcome(of: requestID)) else {
                Issue.record("\(nodeName) at \(address): \(String(describing: leader.outcome(of: requestID)))")
                return
            }
        }
        #expect(leader.core.configuration?.members.count == 3)
    }

    /// Clients with the same request share one question.
    @Test func identicalClientRequestsShareOnePeerRequest() throws {
        let node = try Self.follower()
        let requestIDs = (0..<50).map { _ in node.ask(.status, of: "node2") }
        let questions = Self.asked(by: node)
        #expect(questions.count == 1)
        node.step(.peerReply(PeerReply(id: questions[0].id, .text(ByteBuffer(string: "{}")))), from: 2)
        #expect(requestIDs.allSatisfy { if case .report? = node.outcome(of: $0) { true } else { false } })
    }

    @Test func replyToAnotherKindOfRequestIsRejected() throws {
        let node = try Self.follower()
        _ = node.ask(.status, of: "node2")
        let question = try #require(Self.asked(by: node).first)
        node.step(.peerReply(PeerReply(id: question.id, .changed(3))), from: 2)
        #expect(node.peers.rejected.map(\.member) == [ShellHarness.member(2)])
    }
}
