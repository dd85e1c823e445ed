import Foundation
import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Writes that a follower forwards instead of redirecting the client.
@Suite(.serialized, .ownThreads) struct GatewayForwardingTests {
    private static func atFollower(_ test: (GatewayHarness) async throws -> Void) async throws {
        try await GatewayHarness.run { gateway in
            gateway.service.status = ScriptedService.follower(of: "10.0.0.1:8080")
            try await test(gateway)
        }
    }

    private static func stream(_ target: String, _ chunks: [String]) -> String {
        let body = (chunks + [""]).map { String($0.utf8.count, radix: 16) + "\r\n" + $0 + "\r\n" }.joined()
        return "PUT \(target) HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n" + body
    }

    /// Many clients can send a stream only once, so their body is empty after a redirect.
    @Test func rawWritesAreForwardedByDefault() async throws {
        try await Self.atFollower { gateway in
            let client = gateway.client()
            client.send(Self.stream("/raw/a", ["one ", "two"]))
            #expect(client.response()?.status == 200)
            #expect(gateway.service.contents[Array("a".utf8)]?.bytes == Array("one two".utf8))
            client.send("PUT /raw/b HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n")
            #expect(client.response()?.status == 100)
            client.send("abc")
            #expect(client.response()?.status == 200)
            #expect(client.request("DELETE", "/raw/a", headers: ["If-Match: *"])?.status == 200)
            #expect(gateway.service.contents.keys.map { String(decoding: $0, as: UTF8.self) } == ["b"])
            // A client that asks for a redirect gets one, and under /kv it is the default.
            for (method, target) in [
                ("PUT", "/raw/a?forward=false"), ("DELETE", "/raw/a?forward=false"), ("PUT", "/kv/YQ"),
                ("DELETE", "/kv/YQ"),
            ] {
                let answer = try #require(client.request(method, target, "x"))
                #expect(answer.status == 307)
                #expect(answer.headers["location"] == "http://10.0.0.1:8080" + target)
            }
        }
    }

    /// The leader has changed or cannot accept the write. There is no redirect once the value has been sent.
    @Test func forwardedPutIsNotRedirectedAfterItsBodyWasSent() async throws {
        try await Self.atFollower { gateway in
            let client = gateway.client()
            gateway.service.dictated = .notApplied(.notLeader(leader: APIAddress("10.0.0.2:8080")))
            let rejected = try #require(client.request("PUT", "/raw/a", "x"))
            #expect(rejected.status == 503, "\(rejected.text)")
            #expect(rejected.headers["retry-after"] == "1", "\(rejected.text)")
            #expect(rejected.outcome == "not_applied")
            #expect(rejected.headers["location"] == nil)
            #expect(rejected.error.contains("forward=false"))
            #expect(client.request("DELETE", "/raw/a")?.status == 307)
        }
    }

    /// The leader that rejected the write has stepped down, so the next leader gets it.
    @Test(arguments: ["PUT /raw/a", "PUT /kv/YQ?forward=true", "POST /kv/txn?forward=true"])
    func forwardedWriteIsRetriedAfterALeaderChange(request: String) async throws {
        let body = request.hasPrefix("POST") ? #"{"then":[{"op":"delete","key":"YQ=="}]}"# : #"{"value":"eA=="}"#
        try await Self.atFollower { gateway in
            let client = gateway.client()
            gateway.service.dictated = .notApplied(.notLeader(leader: APIAddress("10.0.0.2:8080")))
            gateway.service.hold()
            client.send("\(request) HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
            try await eventually { gateway.service.heldCount == 1 }
            gateway.service.dictated = nil
            gateway.service.release()
            #expect(client.response()?.status == 200)
            #expect(gateway.service.writes == 1)
        }
    }

    /// What `requests.put(url, data=generator)` sends to the leader after a redirect.
    @Test func emptyChunkedJSONBodyIsRejectedWithAHintToForward() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            client.send(Self.stream("/kv/YQ", []))
            let answer = try #require(client.response())
            #expect(answer.status == 400, "\(answer.text)")
            #expect(answer.error.contains("forward=true"), "\(answer.text)")
            // An empty file is still a file.
            client.send(Self.stream("/raw/a", []))
            #expect(client.response()?.status == 200)
        }
    }

    /// A node that was frozen finds requests that their clients retried elsewhere long ago.
    @Test(arguments: ["PUT /raw/a", "PUT /kv/YQ?forward=true", "POST /cluster/leader?forward=true"])
    func requestAbandonedDuringAFreezeIsNotForwarded(request: String) async throws {
        let head = " HTTP/1.1\r\nHost: localhost\r\nContent-Length: "
        let body = request.hasPrefix("PUT /kv") ? #"{"value":"eA=="}"# : request.hasPrefix("PUT") ? "x" : ""
        let text = request + head + "\(body.utf8.count)\r\n\r\n" + body
        try await Self.atFollower { gateway in
            func asked() -> Int { gateway.service.writes + gateway.service.wishes.count }
            // Half-closes immediately, and waits.
            let prompt = gateway.client()
            prompt.send(text)
            prompt.closeOutput()
            #expect(prompt.response()?.status == 200)
            #expect(asked() == 1)

            let patient = gateway.client()
            var impatient: TestClient? = gateway.client()
            for client in [patient, impatient] { #expect(client?.request("GET", "/livez")?.status == 200) }
            let thaw = DispatchSemaphore(value: 0)
            let isFrozen = Mutex(false)
            gateway.group.next().execute {
                isFrozen.withLock { $0 = true }
                thaw.wait()
            }
            try await eventually { isFrozen.withLock { $0 } }
            impatient?.send(text)
            impatient = nil
            patient.send(text)
            try await Task.sleep(for: .milliseconds(500))
            thaw.signal()
            #expect(patient.response()?.status == 200)
            #expect(asked() == 2)
        }
    }
}
