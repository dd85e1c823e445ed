import NIOCore
import Testing
import VikDB
import VikTestSupport
import VikWire

/// A hung node: its last published status grows stale, and it replies to nothing.
@Suite struct GatewaySilenceTests {
    private static func aged(_ status: NodeStatus, milliseconds: UInt64) -> NodeStatus {
        var status = status
        status.tickedAt = MonotonicInstant(nanoseconds: MonotonicClock.now.nanoseconds - milliseconds * 1_000_000)
        status.members = [
            MemberStatus(
                id: MemberID(rawValue: 1), nodeName: "node1", address: "a:1", apiAddress: APIAddress("a:2"),
                role: .voter,
                isLeader: true)
        ]
        return status
    }

    @Test func hungNodeFailsReadinessAndThenLiveness() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            gateway.service.status = Self.aged(ScriptedService.leader, milliseconds: 10)
            #expect(client.request("GET", "/livez")?.status == 200)
            #expect(client.request("GET", "/readyz")?.status == 200)
            #expect(client.request("GET", "/health")?.status == 200)

            gateway.service.status = Self.aged(ScriptedService.leader, milliseconds: 3_000)
            #expect(client.request("GET", "/livez")?.status == 200)
            let ready = try #require(client.request("GET", "/readyz"))
            #expect(ready.status == 503, "\(ready.text)")
            #expect(ready.text.hasPrefix("failed running: the node hangs"), "\(ready.text)")
            let health = try #require(client.request("GET", "/health"))
            #expect(health.status == 503)
            #expect(health.json["status"] as? String == "unhealthy")
            #expect((health.json["error"] as? String)?.contains("has not run for 3 s") == true)

            gateway.service.status = Self.aged(ScriptedService.leader, milliseconds: 6_000)
            let live = try #require(client.request("GET", "/livez"))
            #expect(live.status == 503)
            #expect(live.text == "failed running: the node hangs: its loop has not run for 6 s\n")
        }
    }

    @Test func hungNodeReportsNoLeader() throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            gateway.service.status = Self.aged(ScriptedService.leader, milliseconds: 0)
            let fresh = try #require(client.request("GET", "/cluster/status")).json
            #expect(fresh["is_leader"] as? Bool == true)
            #expect(fresh["stale"] == nil)
            gateway.service.status = Self.aged(ScriptedService.leader, milliseconds: 3_000)
            let stale = try #require(client.request("GET", "/cluster/status"))
            #expect(stale.status == 200)
            #expect(stale.json["is_leader"] as? Bool == false)
            #expect(stale.json["stale"] as? Bool == true)
            #expect(stale.json["role"] as? String == "unknown")
            #expect(stale.text.contains(#""leader_id":null,"leader_address":null"#))
            let members = try #require(client.request("GET", "/cluster/members")).text
            #expect(members.contains(#""leader_id":null"#))
            #expect(members.contains(#""leads":false"#))
            let metrics = try #require(client.request("GET", "/metrics")).text
            #expect(metrics.contains("\nvikdb_is_leader 0\n"))
            #expect(metrics.contains("\nvikdb_has_leader 0\n"))
            #expect(metrics.contains(/\nvikdb_loop_silence_seconds 3\.\d+\n/))
        }
    }

    /// Neither redirected to a stale leader nor handed to the hung node.
    @Test(arguments: [ScriptedService.leader, ScriptedService.follower(of: "10.0.0.7:8080")])
    func hungNodeNeitherAcceptsNorRedirectsWrites(status: NodeStatus) throws {
        try EmbeddedGateway.run { gateway in
            let client = try gateway.client()
            gateway.service.status = Self.aged(status, milliseconds: 3_000)
            let put = try #require(client.request("PUT", "/kv/a2V5", #"{"value":"eA=="}"#))
            #expect(put.status == 503)
            #expect(put.outcome == "not_applied")
            #expect(put.headers["retry-after"] == "1")
            #expect(put.headers["location"] == nil)
            #expect(put.error.contains("has not run for 3 s"))
            #expect(gateway.service.writes == 0)
            gateway.service.status = Self.aged(status, milliseconds: 100)
            let again = try #require(client.request("PUT", "/kv/a2V5", #"{"value":"eA=="}"#))
            #expect(again.status == (status.role == .leader ? 200 : 307))
        }
    }

    @Test(arguments: [
        ("PUT", "/raw/key", "unknown"), ("POST", "/cluster/leader", "unknown"), ("GET", "/raw/key", nil),
    ])
    func requestWithoutAReplyTimesOutWith503(method: String, target: String, outcome: String?) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            #expect(client.request(method, target) == nil)
            gateway.advance(by: GatewayOptions().answerTimeout + .milliseconds(300))
            let response = try #require(client.response())
            #expect(response.status == 503)
            #expect(response.outcome == outcome)
            // Only a request without effects may be repeated blindly.
            #expect(response.headers["retry-after"] == (outcome == nil ? "1" : nil))
        }
    }

    @Test func replyAfterATimeoutIsNotTakenForTheNextResponse() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            client.send("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\r\n")
            gateway.advance(by: GatewayOptions().answerTimeout + .milliseconds(300))
            #expect(client.response()?.status == 503)
            gateway.service.dictated = .notServed(.overloaded)
            client.send("GET /kv/a2V5 HTTP/1.1\r\nHost: x\r\n\r\n")
            gateway.service.release()
            #expect(client.response()?.code == "overloaded")
        }
    }

    /// A request that reads everything may take longer.
    @Test func stateHashHasALongerTimeoutThanOtherRequests() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            client.send("GET /cluster/state-hash HTTP/1.1\r\nHost: localhost\r\n\r\n")
            gateway.advance(by: 10 * GatewayOptions().answerTimeout)
            gateway.service.release()
            #expect(client.response()?.status == 200)
        }
    }
}
