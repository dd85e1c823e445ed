import Testing
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// What the leader reports about its followers. A guess must not look like a fact.
@Suite(.serialized, .ownThreads) struct GatewayFollowerStatusTests {
    private static func follower(_ number: UInt64, _ role: MemberRole, silence: NodeDuration) -> MemberStatus {
        MemberStatus(
            id: MemberID(rawValue: number), nodeName: "node\(number)", address: "h:\(number)", apiAddress: nil,
            role: role,
            isLeader: false, match: 0, lag: 9, silence: silence)
    }

    /// It has sent nothing since the election. The length of the silence distinguishes a dead node from a new leader.
    @Test func followerNeverHeardFromHasSilenceButNoLastContact() async throws {
        try await GatewayHarness.run { gateway in
            var status = ScriptedService.leader
            status.members = [Self.follower(2, .voter, silence: .seconds(7))]
            gateway.service.status = status
            for target in ["/cluster/members", "/cluster/status"] {
                let answer = try #require(gateway.client().request("GET", target))
                let member = try #require((answer.json["members"] as? [[String: Any]])?.first)
                #expect(member["silent_ms"] as? Int == 7_000)
                #expect(member["last_contact_ms"] == nil)
            }
        }
    }

    /// An alert about fault tolerance must not count learners, including those awaiting promotion.
    @Test func metricsDoNotCountLearnersAsVoters() async throws {
        try await GatewayHarness.run { gateway in
            var status = ScriptedService.leader
            status.members = [
                Self.follower(2, .voter, silence: .zero), Self.follower(3, .learner, silence: .zero),
                Self.follower(4, .voterToBe, silence: .zero),
            ]
            gateway.service.status = status
            let metrics = try #require(gateway.client().request("GET", "/metrics")).text
            for (node, isVoter) in [(2, 1), (3, 0), (4, 0)] {
                #expect(metrics.contains("vikdb_follower_is_voter{node_id=\"node\(node)\"} \(isVoter)\n"))
            }
        }
    }
}
