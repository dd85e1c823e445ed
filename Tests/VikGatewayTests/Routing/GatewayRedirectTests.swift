import Foundation
import Testing
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Where a non-leader redirects its clients, and when it must not.
@Suite(.serialized, .ownThreads) struct GatewayRedirectTests {
    @Test func followerRedirectsWritesOnlyToAUsableLeaderAddress() async throws {
        try await GatewayHarness.run(announcedAs: "127.0.0.1:7000") { gateway in
            let client = gateway.client()
            gateway.service.status = ScriptedService.follower(of: "10.0.0.1:8080")
            let put = try #require(
                client.request("PUT", "/kv/a%2Bb_?", #"{"value": "bXktdmFsdWU="}"#, headers: ["X: evil"]))
            #expect(put.status == 400)
            for (method, target) in [
                ("PUT", "/kv/bXkta2V5"), ("DELETE", "/kv/%62Xkta2V5?"), ("POST", "/kv/batch"),
                ("PUT", "http://evil.example/kv/bXkta2V5"),
            ] {
                let answer = try #require(client.request(method, target, "not even JSON", contentType: "text/plain"))
                #expect(answer.status == 307)
                let path = target.replacingOccurrences(of: "http://evil.example", with: "")
                #expect(answer.headers["location"] == "http://10.0.0.1:8080" + path)
                #expect(answer.error == "not the leader, redirecting to leader")
                #expect((answer.json["hint"] as? String)?.contains(/node1 at http.*curl -L/) == true)
                #expect(answer.outcome == "not_applied")
            }
            // Reads are served locally.
            #expect(client.request("GET", "/kv/bXkta2V5")?.status == 404)
            #expect(client.request("POST", "/kv/range", "{}")?.status == 200)
            // A leader address is unusable if it is this node's own, missing or invalid.
            let useless = [
                "127.0.0.1:7000", "", "host", "host:", "host:0", "host:65536", "host:80x", ":80", "ho st:80",
                "host\r\nX: y:80", "a@b:80", "host/path:80", "[::1:80", "::1:80", "[]:80", "[x::]:80", "höst:80",
                String(repeating: "h", count: 300) + ":80",
            ]
            for address in useless {
                gateway.service.status = ScriptedService.follower(of: address)
                let answer = try #require(client.request("DELETE", "/kv/bXkta2V5"))
                #expect(answer.status == 503, "\(address)")
                #expect(answer.headers["location"] == nil)
                // Retrying does not help; a node must be restarted with a different flag.
                #expect(answer.headers["retry-after"] == nil)
                #expect(answer.error.contains("node1"), "\(answer.error)")
                #expect(answer.error.contains("\"\(address)\""), "\(answer.error)")
                #expect(answer.error.contains("-advertise-addr"))
                #expect(answer.outcome == "not_applied")
            }
            for address in ["[::1]:80", "a-b_c.example:65535", "1.2.3.4:1"] {
                gateway.service.status = ScriptedService.follower(of: address)
                let answer = client.request("DELETE", "/kv/bXkta2V5")
                #expect(answer?.headers["location"] == "http://\(address)/kv/bXkta2V5")
            }
            gateway.service.status.leaderAPIAddress = APIAddress("10.0.0.1:8443", isSecure: true)
            #expect(
                client.request("DELETE", "/kv/bXkta2V5")?.headers["location"] == "https://10.0.0.1:8443/kv/bXkta2V5")
            #expect(gateway.service.writes == 0)
            // With no known leader, the write goes to the node, which waits briefly for one.
            gateway.service.status = ScriptedService.follower(of: nil)
            gateway.service.dictated = .notApplied(.noQuorum)
            let leaderless = try #require(client.request("DELETE", "/kv/bXkta2V5"))
            #expect(leaderless.status == 503)
            #expect(leaderless.headers["retry-after"] == "1")
            #expect(leaderless.outcome == "not_applied")
            gateway.service.dictated = nil
            // A standalone node accepts writes, whatever its role is called.
            gateway.service.status = NodeStatus(isReplicated: false, nodeID: "")
            #expect(client.request("DELETE", "/kv/bXkta2V5")?.status == 200)
        }
    }

    /// Members that advertise each other's address, or one that points elsewhere. A client that follows the redirect
    /// gets an error instead of a redirect loop.
    @Test func redirectThatWouldLoopBecomesAnError() async throws {
        try await GatewayHarness.run(announcedAs: "10.0.0.9:8080") { gateway in
            let port = gateway.port
            for (leader, host, isCircle) in [
                ("127.0.0.1:\(port)", "127.0.0.1:\(port)", true), ("Node2.example:80", "node2.EXAMPLE", true),
                ("node2.example:80", "node2.example:80", true), ("[::1]:8082", "[::1]:8082", true),
                ("10.0.0.9:8080", "test", true), ("node2.example:81", "node2.example", false),
                ("node1:8080", "node2:8080", false), ("node2:8080", "", false),
            ] {
                gateway.service.status = ScriptedService.follower(of: leader)
                // Both when the status names the leader, and when the node does after a write has waited for one.
                for isLate in [false, true] {
                    if isLate {
                        gateway.service.status = ScriptedService.follower(of: nil)
                        gateway.service.dictated = .notApplied(.notLeader(leader: APIAddress(leader)))
                    }
                    let client = gateway.client()
                    client.send("DELETE /kv/a2V5 HTTP/1.1\r\nHost: \(host)\r\n\r\n")
                    let answer = try #require(client.response())
                    #expect(answer.status == (isCircle ? 503 : 307), "\(leader), \(host): \(answer.text)")
                    #expect((answer.headers["location"] == nil) == isCircle)
                    #expect(answer.outcome == "not_applied")
                    if isCircle { #expect(answer.error.contains("\"\(leader)\""), "\(answer.error)") }
                }
                gateway.service.dictated = nil
            }
            // An operator is told the same.
            gateway.service.dictated = .notChanged(.notLeader(leader: APIAddress("10.0.0.9:8080")))
            let answer = try #require(gateway.client().request("POST", "/cluster/leader"))
            #expect(answer.status == 503)
            #expect(answer.error.contains("this node's own"))
            #expect(answer.outcome == nil)
        }
    }

    /// Every client gets the error, but it is logged only once per address.
    @Test func unusableLeaderAddressIsLoggedOnce() async throws {
        let log = LogRecorder()
        try await GatewayHarness.run(announcedAs: "10.0.0.9:8080", logger: log.logger) { gateway in
            let client = gateway.client()
            for leader in ["10.0.0.9:8080", "nonsense"] {
                gateway.service.status = ScriptedService.follower(of: leader)
                for _ in 0..<3 { #expect(client.request("DELETE", "/kv/a2V5")?.status == 503) }
            }
            #expect(log.warnings.count == 2, "\(log.warnings)")
            #expect(log.warnings.allSatisfy { $0.contains("-advertise-addr") })
        }
    }
}
