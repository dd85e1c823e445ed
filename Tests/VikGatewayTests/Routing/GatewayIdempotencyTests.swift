import Foundation
import Testing
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// `Idempotency-Key` and `Idempotency-Since`.
@Suite(.serialized, .ownThreads) struct GatewayIdempotencyTests {
    private static let body = #"{"value":"eA=="}"#

    private static func run(_ test: @escaping (GatewayHarness, TestClient) async throws -> Void) async throws {
        try await GatewayHarness.run { gateway in try await test(gateway, gateway.client()) }
    }

    @Test(arguments: [
        ("PUT", "/kv/YQ==", body), ("PUT", "/raw/a?ttl=60", "x"), ("DELETE", "/kv/YQ==", nil),
        ("POST", "/kv/batch", #"{"keys":["YQ=="],"values":["eA=="]}"#), ("DELETE", "/kv/range?prefix=a&limit=1", nil),
        ("POST", "/kv/txn", #"{"then":[{"op":"put","key":"YQ==","value":"eA==","previous":true}]}"#),
    ])
    func retryWithTheSameKeyReplaysTheFirstResponse(method: String, target: String, body: String?) async throws {
        try await Self.run { gateway, client in
            gateway.service.fill([Array("a1".utf8): [1], Array("a2".utf8): [2]])
            func send(_ key: String) throws -> HTTPAnswer {
                try #require(client.request(method, target, body, headers: ["Idempotency-Key: \(key)"]))
            }
            let first = try send("order-7")
            #expect(first.status == 200, "\(first.text)")
            #expect(first.json["replayed"] == nil, "\(first.text)")
            #expect(client.request("PUT", "/kv/YQ==", #"{"value":"eQ=="}"#)?.status == 200)
            let contents = gateway.service.contents
            let writes = gateway.service.writes
            // Quotes are not part of the key.
            for key in ["order-7", "\"order-7\""] {
                let repeated = try send(key)
                #expect(repeated.status == 200, "\(repeated.text)")
                #expect(repeated.json["replayed"] as? Bool == true, "\(repeated.text)")
                #expect(repeated.json["version"] as? Int == first.json["version"] as? Int)
                #expect(repeated.json["deleted"] as? Int == first.json["deleted"] as? Int)
            }
            #expect(gateway.service.contents == contents)
            #expect(gateway.service.writes == writes + 2)
            #expect(try send("order-8").json["replayed"] == nil)
        }
    }

    /// Below level 5 the cluster compares only checksums, so it may replay the result of another request.
    @Test func aReplayThatDoesNotFitTheRequestGets422() async throws {
        try await Self.run { gateway, client in
            var ofPut = Decision(.then)
            ofPut.firstRun = 2
            gateway.service.hold()
            let body = #"{"then":[{"op":"delete_range","prefix":"YQ=="}]}"#
            client.send(
                "POST /kv/txn HTTP/1.1\r\nHost: x\r\nIdempotency-Key: a\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
            )
            // The range is scanned before the transaction is proposed.
            try await eventually { gateway.service.heldCount == 1 }
            gateway.service.dictated = .written(version: 3, result: .decided(ofPut, []))
            gateway.service.release()
            let answer = try #require(client.response())
            #expect(answer.status == 422, "\(answer.text)")
            #expect(answer.json["replayed"] == nil, "\(answer.text)")
        }
    }

    @Test(arguments: [1, 2, 3]) func aReplayedRangeDeleteHasTheOriginalContinuation(limit: Int) async throws {
        try await Self.run { gateway, client in
            gateway.service.fill([Array("a1".utf8): [1], Array("a2".utf8): [2]])
            let target = "/kv/range?prefix=a&limit=\(limit)"
            let first = try #require(client.request("DELETE", target, headers: ["Idempotency-Key: a"]))
            #expect(client.request("PUT", "/raw/a0", "later")?.status == 200)
            let replay = try #require(client.request("DELETE", target, headers: ["Idempotency-Key: a"]))
            #expect(replay.text == first.text.dropLast() + #","replayed":true}"#)
        }
    }

    @Test(arguments: [
        ("POST /lease/renew", AnyOutcome.notApplied(.diskFull)),
        ("PUT /raw/a", .written(version: 3, result: .decided(Decision(.tooManyKeys), []))),
    ]) func aRejectedResendHasAnUnknownOutcome(request: String, rejection: AnyOutcome) async throws {
        try await Self.run { gateway, client in
            gateway.service.dictated = .unknown(.leadershipLost)
            gateway.service.hold()
            client.send(
                "\(request) HTTP/1.1\r\nHost: x\r\nContent-Length: 11\r\nIdempotency-Key: b\r\n\r\n{\"ids\":[7]}")
            try await eventually { gateway.service.heldCount == 1 }
            gateway.service.dictated = rejection
            gateway.service.release()
            let answer = try #require(client.response())
            #expect(answer.outcome == "unknown", "\(answer.text)")
        }
    }

    @Test func aWriteWithoutRoomForItsKeyIsInvitedToRetry() async throws {
        try await Self.run { gateway, client in
            gateway.service.dictated = .written(version: 3, result: .decided(Decision(.tooManyKeys), []))
            let answer = try #require(client.request("PUT", "/raw/a", "b", headers: ["Idempotency-Key: b"]))
            #expect(answer.status == 429 && answer.outcome == "not_applied", "\(answer.text)")
            #expect(answer.headers["retry-after"] != nil)
        }
    }

    @Test func failedPreconditionIsReplayedAndKeyReuseIsRejected() async throws {
        try await Self.run { _, client in
            let headers = ["If-None-Match: *", "Idempotency-Key: a"]
            #expect(client.request("PUT", "/kv/YQ==", Self.body)?.status == 200)
            #expect(client.request("PUT", "/kv/YQ==", Self.body, headers: headers)?.status == 412)
            #expect(client.request("DELETE", "/kv/YQ==")?.status == 200)
            let repeated = try #require(client.request("PUT", "/kv/YQ==", Self.body, headers: headers))
            #expect(repeated.status == 412, "\(repeated.text)")
            #expect(repeated.json["replayed"] as? Bool == true, "\(repeated.text)")
            let other = try #require(client.request("PUT", "/kv/Yg==", Self.body, headers: ["Idempotency-Key: a"]))
            #expect(other.status == 422, "\(other.text)")
            #expect(other.json["code"] as? String == "idempotency_key_reused", "\(other.text)")
            #expect(other.json["outcome"] as? String == "not_applied")
        }
    }

    @Test(arguments: [
        (["Idempotency-Key:"], "has 0 characters"), (["Idempotency-Key: \(String(repeating: "x", count: 256))"], "256"),
        (["Idempotency-Key: a", "Idempotency-Key: b"], "given twice"), (["Idempotency-Key: ä"], "ASCII"),
        (["Idempotency-Key: a", "Idempotency-Since: yesterday"], "not a version"),
    ]) func invalidIdempotencyHeadersAreRejectedWithAReason(headers: [String], mention: String) async throws {
        try await Self.run { _, client in
            let answer = try #require(client.request("PUT", "/kv/YQ==", Self.body, headers: headers))
            #expect(answer.status == 400, "\(answer.text)")
            #expect(answer.text.contains(mention), "\(answer.text)")
            // Reads have no use for them.
            #expect(client.request("GET", "/kv/YQ==", headers: headers)?.status == 404)
        }
    }

    /// The outcome of the first proposal is unknown. With an idempotency key, the node resolves it itself.
    @Test func unknownOutcomeIsRetriedOnlyWithAnIdempotencyKey() async throws {
        try await Self.run { gateway, client in
            for (key, status) in [(nil, 503), ("Idempotency-Key: a", 200)] as [(String?, Int)] {
                gateway.service.dictated = .unknown(.leadershipLost)
                gateway.service.hold()
                client.send(
                    "PUT /raw/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n" + (key.map { $0 + "\r\n" } ?? "")
                        + "\r\nx")
                try await eventually { gateway.service.heldCount == 1 }
                gateway.service.dictated = nil
                gateway.service.release()
                #expect(client.response()?.status == status)
            }
            // A write whose retry is rejected may already have taken effect.
            gateway.service.dictated = .unknown(.leadershipLost)
            gateway.service.hold()
            client.send("PUT /raw/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nIdempotency-Key: b\r\n\r\nx")
            try await eventually { gateway.service.heldCount == 1 }
            gateway.service.dictated = .notApplied(.noQuorum)
            gateway.service.release()
            let answer = try #require(client.response())
            #expect(answer.status == 503, "\(answer.text)")
            #expect(answer.outcome == "unknown", "\(answer.text)")
        }
    }

    @Test func anEarlierWriteOfASlotGets410WithAnUnknownOutcome() async throws {
        try await Self.run { _, client in
            let word = "0123456789abcdef"
            let answers = try [2, 1].map { number in
                let header = "Idempotency-Key: slot.\(word)\(word).\(number).\(word)"
                return try #require(client.request("PUT", "/kv/YQ==", Self.body, headers: [header]))
            }
            #expect(answers.map(\.status) == [200, 410])
            #expect(answers[1].json["code"] as? String == "idempotency_key_superseded")
            #expect(answers[1].outcome == "unknown")
        }
    }
}
