import Foundation
import NIOCore
import Testing
import VikGateway
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// `POST /kv/multi`.
@Suite(.ownThreads) struct WriteGroupTests {
    private static func put(_ key: String, bytes: Int = 1, _ fields: String = "") -> String {
        let value = base64([UInt8](repeating: 7, count: bytes))
        return #"{"method":"PUT","path":"/kv/\#(base64(key))","idempotency_key":"\#(key)"\#(fields),"#
            + #""body":{"value":"\#(value)"}}"#
    }

    private static func transaction(_ operation: String) -> String {
        #"{"method":"POST","path":"/kv/txn","idempotency_key":"t","body":{"then":[\#(operation)]}}"#
    }

    private static func body(_ elements: [String]) -> String { #"{"requests":[\#(elements.joined(separator: ","))]}"# }

    private static func request(_ elements: [String], version: String = "1.1") -> String {
        let text = body(elements)
        return "POST /kv/multi HTTP/\(version)\r\nHost: localhost\r\nContent-Length: \(text.utf8.count)\r\n\r\n" + text
    }

    /// The response to each element, by position.
    private static func results(_ answer: HTTPAnswer?) throws -> [HTTPAnswer] {
        let answer = try #require(answer)
        try #require(answer.status == 200, "\(answer.text)")
        let lines = try answer.body.split(separator: UInt8(ascii: "\n")).map {
            try #require(try JSONSerialization.jsonObject(with: Data($0)) as? [String: Any])
        }
        return try lines.indices.map { position in
            let line = try #require(lines.first { $0["position"] as? Int == position })
            return HTTPAnswer(
                status: line["status"] as? Int ?? 0, headers: line["retry_after"] == nil ? [:] : ["retry-after": "1"],
                body: Array(try JSONSerialization.data(withJSONObject: line["body"] ?? [:])))
        }
    }

    @Test func eachWriteHasItsOwnVersionAndOutcome() throws {
        try TokenNode.run { node in
            let token = try node.create("app", "read:a", "write:a")
            let elements = [
                Self.put("aaa"), Self.put("aab", #","if_match":"\"1\"""#), Self.put("bbb"),
                Self.put("aac", #","if_none_match":"*""#),
                Self.transaction(#"{"op":"increment","key":"\#(base64("aad"))","by":5}"#),
                #"{"method":"DELETE","path":"/kv/\#(base64("aae"))","idempotency_key":"d"}"#,
            ]
            let results = try Self.results(try node.send("POST", "/kv/multi", Self.body(elements), as: token))
            #expect(results.map(\.status) == [200, 412, 403, 200, 200, 200])
            #expect(Set(results.filter { $0.status == 200 }.map { $0.json["version"] as? Int }).count == 4)
            #expect(results[2].outcome == "not_applied")
            #expect(try node.status("GET", "/raw/bbb", as: node.admin) == 404)
            let lines = try node.audit().filter { $0.contains(#""app""#) && $0.contains("/kv/") }
            #expect(lines.count == elements.count)
            #expect(!lines.contains { $0.contains("/kv/multi") })
        }
    }

    @Test func aKeyIsReplayedAcrossBothForms() throws {
        try TokenNode.run { node in
            let grouped = try Self.results(
                try node.send("POST", "/kv/multi", Self.body([Self.put("aaa")]), as: node.admin))[0]
            let alone = try node.send("PUT", "/raw/aaa", "\u{7}", as: node.admin, headers: ["Idempotency-Key: aaa"])
            #expect(alone.json["replayed"] as? Bool == true)
            #expect(alone.json["version"] as? Int == grouped.json["version"] as? Int)
        }
    }

    @Test(arguments: [
        "7", "{}", #"{"method":"PUT","path":"/kv/YQ==","body":{"value":""}}"#, put("bbb", #","headers":{"a":[1]}"#),
        #"{"method":"PUT","path":"/kv/YQ==","idempotency_key":"","body":{"value":""}}"#,
        #"{"method":"PUT","path":"/kv/YQ==","idempotency_key":"k","body":{"value":"?"}}"#,
        #"{"method":"PUT","path":"/kv/YQ==","idempotency_key":"k"}"#, put("bbb", #","if_match":"7 7""#),
        put("bbb", #","if_match":null"#), #"{"method":"GET","path":"/kv/YQ==","idempotency_key":"k"}"#,
        #"{"method":"DELETE","path":"/kv/YQ==?forward=false","idempotency_key":"k"}"#,
        #"{"method":"DELETE","path":"/kv/range","idempotency_key":"k"}"#,
        #"{"method":"DELETE","path":"/lease/1","idempotency_key":"k"}"#,
        #"{"method":"POST","path":"/kv/multi","idempotency_key":"k","body":{"requests":[]}}"#,
        #"{"method":"POST","path":"/kv/batch","idempotency_key":"k","body":{"keys":["YQ=="],"values":[""]}}"#,
        transaction(#"{"op":"get","key":"YQ=="}"#), transaction(#"{"op":"delete_range","prefix":"YQ=="}"#),
        transaction(#"{"op":"delete","key":"YQ==","previous":true}"#),
        transaction(#"{"op":"touch","key":"YQ==","ttl":5,"version":1}"#),
    ])
    func aBadElementFailsAlone(element: String) throws {
        try EmbeddedGateway.run { gateway in
            let body = Self.body([Self.put("aaa"), element, Self.put("ccc")])
            let results = try Self.results(try gateway.client().request("POST", "/kv/multi", body))
            #expect(results.map(\.status) == [200, 400, 200])
            #expect(results[1].outcome == "not_applied")
            #expect(gateway.service.writes == 2)
        }
    }

    @Test func aRejectedGroupBeginsNoWrite() throws {
        try EmbeddedGateway.run { gateway in
            let full = (0..<256).map { Self.put("k\(10_000 + $0)") }
            func status(_ body: String, _ headers: [String] = []) throws -> Int? {
                try gateway.client().request("POST", "/kv/multi", body, headers: headers)?.status
            }
            #expect(try status(Self.body(full + [Self.put("aaa")])) == 413)
            #expect(try status(Self.body([Self.put("aaa"), Self.put("bbb", bytes: 800_000)])) == 413)
            #expect(try status(String(Self.body(full).dropLast(3))) == 400)
            #expect(try status(Self.body(full), ["Idempotency-Key: k"]) == 400)
            gateway.service.status = ScriptedService.follower(of: "10.0.0.1:8080")
            #expect(try status(Self.body(full)) == 307)
            #expect(gateway.service.writes == 0)
            let forwarded = try gateway.client().request("POST", "/kv/multi?forward=true", Self.body(full))
            #expect(try Self.results(forwarded).map(\.status) == full.map { _ in 200 })
        }
    }

    @Test func anElementIsNeverRedirected() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.dictated = .notApplied(.notLeader(leader: APIAddress("10.0.0.1:8080")))
            let client = try gateway.client()
            client.send(Self.request([Self.put("aaa")]))
            gateway.advance(by: .seconds(5))
            let result = try Self.results(client.response())[0]
            #expect((result.status, result.outcome) == (503, "not_applied"))
            #expect(result.headers["retry-after"] == "1")
        }
    }

    @Test(arguments: ["1.1", "1.0"])
    func aLineDoesNotWaitForOtherWrites(version: String) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            client.send(Self.request([Self.put("aaa"), "{}"], version: version))
            while client.receiveMore() {}
            let early = String(decoding: client.received, as: UTF8.self)
            #expect(early.contains(#"{"position":1,"status":400"#) && !early.contains(#"{"position":0"#))
            gateway.service.release()
            guard version == "1.1" else {
                #expect(String(decoding: client.everything(), as: UTF8.self).hasSuffix(#""version":2}}"# + "\n"))
                #expect(client.isClosed)
                return
            }
            #expect(try Self.results(client.response()).map(\.status) == [200, 400])
            #expect(client.request("GET", "/raw/aaa")?.status == 200)
        }
    }

    @Test func aNodeThatHangsLeavesEachOutcomeUnknown() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let client = try gateway.client()
            client.send(Self.request([Self.put("aaa"), Self.put("bbb")]))
            gateway.advance(by: GatewayOptions().answerTimeout + .seconds(1))
            #expect(try Self.results(client.response()).map(\.outcome) == ["unknown", "unknown"])
        }
    }

    @Test func aClosedConnectionLeavesNoMemoryAndNoReplyForItsSuccessor() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let first = try gateway.client()
            first.send(Self.request((0..<50).map { Self.put("k\(10_000 + $0)") }))
            #expect(gateway.heldBytes > 50_000)
            first.disconnect()
            #expect(gateway.heldBytes == 0)
            gateway.service.dictated = .notApplied(.overloaded)
            let second = try gateway.client()
            second.send(Self.request((0..<50).map { Self.put("k\(20_000 + $0)") }))
            gateway.service.release()
            #expect(try Self.results(second.response()).allSatisfy { $0.status == 429 })
            #expect((gateway.heldBytes, gateway.connectionsAndAbandonedRequests) == (0, 1))
        }
    }

    @Test func aFloodOfGroupsMakesRoomForAnotherClient() throws {
        var options = GatewayOptions()
        options.maxCollectedBytes = 300_000
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.hold()
            let clients = try [1, 1, 1, 2].map { try gateway.client(from: "127.0.0.\($0)") }
            for (number, client) in clients.enumerated() {
                client.send(Self.request((0..<100).map { Self.put("k\(number)\(1_000 + $0)") }))
            }
            // The node has the writes of the group that has made room, so they may still take effect.
            #expect(try Self.results(clients[0].response()).allSatisfy { $0.status == 429 && $0.outcome == "unknown" })
            let rejection = try #require(clients[2].response())
            #expect((rejection.status, rejection.outcome) == (429, "not_applied"))
            gateway.service.release()
            #expect(try Self.results(clients[3].response()).allSatisfy { $0.status == 200 })
        }
    }

    // MARK: Gets

    private static func gets(_ count: Int) -> String {
        let gets = (0..<count).map { #"{"op":"get","key":"\#(base64("k\($0)"))"}"# }
        return #"{"then":[\#(gets.joined(separator: ","))]}"#
    }

    private static func post(_ target: String, _ body: String) -> String {
        "POST \(target) HTTP/1.1\r\nHost: localhost\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body
    }

    @Test func groupedGetsDoNotWaitBehindScans() throws {
        var options = GatewayOptions()
        options.maxUnsentBytes = options.limits.maxRangeBytes
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.hold()
            for _ in 0..<2 { try gateway.client().send("GET /kv/range HTTP/1.1\r\nHost: localhost\r\n\r\n") }
            #expect(gateway.service.heldCount == 1)
            try gateway.client().send(Self.post("/kv/txn", Self.gets(128)))
            #expect(gateway.service.heldCount == 2)
        }
    }

    @Test func groupsDoNotWaitBehindBulkBodies() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let batch = #"{"keys":["YQ=="],"values":["\#(base64([UInt8](repeating: 7, count: 300_000)))"]}"#
            for _ in 0..<3 { try gateway.client().send(Self.post("/kv/batch", batch)) }
            #expect(gateway.service.heldCount == 1)
            try gateway.client().send(Self.post("/kv/txn", Self.gets(128)))
            try gateway.client().send(Self.request((0..<100).map { Self.put("k\(10_000 + $0)", bytes: 1_000) }))
            #expect(gateway.service.heldCount == 102)
        }
    }

    @Test func groupedGetsDoNotWaitBehindGroupedWrites() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.hold()
            let group = Self.request((0..<100).map { Self.put("k\(10_000 + $0)", bytes: 1_000) })
            for _ in 0..<3 { try gateway.client().send(group) }
            try gateway.client().send(Self.post("/kv/txn", Self.gets(128)))
            #expect(gateway.service.heldCount == 101)
        }
    }

    @Test func aTransactionReadsMoreThanOneGetMayUnlessItAsksForLess() throws {
        try TokenNode.run { node in
            let value = String(repeating: "v", count: 700_000)
            for number in 0..<3 { try node.send("PUT", "/raw/k\(number)", value, as: node.admin) }
            let results = try node.send("POST", "/kv/txn", Self.gets(3), as: node.admin).json["results"]
            #expect((results as? [[String: Any]])?.compactMap { $0["value"] }.count == 3)
            let limited = try node.send(
                "POST", "/kv/txn", Self.gets(3), as: node.admin, headers: ["Vik-Max-Bytes: 800000"])
            #expect((limited.json["results"] as? [[String: Any]])?.map { $0["omitted"] != nil } == [false, true, true])
        }
    }
}
