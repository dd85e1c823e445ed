import NIOCore
import Testing
import VikGateway
import VikPlatform
import VikService
import VikServiceTestSupport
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

    /// The response while the status is `milliseconds` old, or less than a second older. The gateway reads the real
    /// clock, so a request that took longer than that is sent again, whatever its response was.
    private static func response(
        _ gateway: EmbeddedGateway, _ method: String, _ target: String, _ body: String? = nil,
        status: NodeStatus = ScriptedService.leader, age milliseconds: UInt64
    ) throws -> HTTPAnswer {
        let client = try gateway.client()
        return try poll(for: "a request without a stall") { () throws -> HTTPAnswer? in
            let start = ContinuousClock.now
            gateway.service.status = aged(status, milliseconds: milliseconds)
            let answer = try #require(client.request(method, target, body))
            let elapsed = ContinuousClock.now - start
            return elapsed < Duration.milliseconds(900) ? answer : nil
        }
    }

    @Test func hungNodeFailsReadinessAndThenLiveness() throws {
        try EmbeddedGateway.run { gateway in
            for target in ["/livez", "/readyz", "/health"] {
                let fresh = try Self.response(gateway, "GET", target, age: 10)
                #expect(fresh.status == 200, "\(target)")
            }

            let stillLive = try Self.response(gateway, "GET", "/livez", age: 3_000)
            #expect(stillLive.status == 200)
            let ready = try Self.response(gateway, "GET", "/readyz", age: 3_000)
            #expect(ready.status == 503, "\(ready.text)")
            #expect(ready.text.hasPrefix("failed running: the node hangs"), "\(ready.text)")
            let health = try Self.response(gateway, "GET", "/health", age: 3_000)
            #expect(health.status == 503)
            #expect(health.json["status"] as? String == "unhealthy")
            #expect((health.json["error"] as? String)?.contains("has not run for 3 s") == true)

            let live = try Self.response(gateway, "GET", "/livez", age: 6_000)
            #expect(live.status == 503)
            #expect(live.text == "failed running: the node hangs: its loop has not run for 6 s\n")
        }
    }

    @Test func hungNodeReportsNoLeader() throws {
        try EmbeddedGateway.run { gateway in
            let fresh = try Self.response(gateway, "GET", "/cluster/status", age: 0).json
            #expect(fresh["is_leader"] as? Bool == true)
            #expect(fresh["stale"] == nil)
            let stale = try Self.response(gateway, "GET", "/cluster/status", age: 3_000)
            #expect(stale.status == 200)
            #expect(stale.json["is_leader"] as? Bool == false)
            #expect(stale.json["stale"] as? Bool == true)
            #expect(stale.json["role"] as? String == "unknown")
            #expect(stale.text.contains(#""leader_id":null,"leader_address":null"#))
            let members = try Self.response(gateway, "GET", "/cluster/members", age: 3_000).text
            #expect(members.contains(#""leader_id":null"#))
            #expect(members.contains(#""leads":false"#))
            let metrics = try Self.response(gateway, "GET", "/metrics", age: 3_000).text
            #expect(metrics.contains("\nvikdb_is_leader 0\n"))
            #expect(metrics.contains("\nvikdb_has_leader 0\n"))
            #expect(metrics.contains(/\nvikdb_loop_silence_seconds 3\.\d+\n/))
        }
    }

    /// Neither redirected to a stale leader nor handed to the hung node.
    @Test(arguments: [ScriptedService.leader, ScriptedService.follower(of: "10.0.0.7:8080")])
    func hungNodeNeitherAcceptsNorRedirectsWrites(status: NodeStatus) throws {
        try EmbeddedGateway.run { gateway in
            let body = #"{"value":"eA=="}"#
            let put = try Self.response(gateway, "PUT", "/kv/a2V5", body, status: status, age: 3_000)
            #expect(put.status == 503)
            #expect(put.outcome == "not_applied")
            #expect(put.headers["retry-after"] == "1")
            #expect(put.headers["location"] == nil)
            #expect(put.error.contains("has not run for 3 s"))
            #expect(gateway.service.writes == 0)
            let again = try Self.response(gateway, "PUT", "/kv/a2V5", body, status: status, age: 100)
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

    @Test func onlyTheGatewaysOwnPauseIsExcusedFromASilence() {
        func time(_ milliseconds: Int64) -> NIODeadline { .uptimeNanoseconds(0) + .milliseconds(milliseconds) }
        var detector = PauseDetector()
        detector.tick(at: time(0))
        detector.tick(at: time(900))
        #expect(detector.pausedTime(since: time(0), at: time(1_000)) == .zero)
        #expect(detector.pausedTime(since: time(0), at: time(3_900)) == .seconds(3))
        detector.tick(at: time(3_900))
        detector.tick(at: time(4_000))
        #expect(detector.pausedTime(since: time(0), at: time(4_050)) == .seconds(3))
        #expect(detector.pausedTime(since: time(2_900), at: time(4_050)) == .seconds(1))
        #expect(detector.pausedTime(since: time(3_950), at: time(4_050)) == .zero)
    }
}
