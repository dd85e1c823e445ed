import Foundation
import Testing
import VikTestSupport
import VikWire

/// Increments, touches and key metadata, on a real node.
@Suite(.serialized, .ownThreads) struct CounterTests {
    private func increment(_ node: WatchedNode, _ query: String, headers: [String] = []) throws -> HTTPAnswer {
        try #require(node.client().request("POST", "/raw/n?" + query, headers: headers))
    }

    private func touch(_ node: WatchedNode, _ fields: String) throws -> HTTPAnswer {
        let body = #"{"then":[{"op":"put","key":"eA==","value":""},{"op":"touch","key":"bg==",\#(fields)}]}"#
        return try #require(node.client().request("POST", "/kv/txn", body))
    }

    private func read(_ node: WatchedNode, _ key: String = "n") throws -> HTTPAnswer {
        try #require(node.client().request("GET", "/raw/" + key))
    }

    @Test func missingKeyCountsAsZero() throws {
        try withNode { node throws in
            #expect(try increment(node, "increment=5").json["number"] as? Int == 5)
            #expect(try increment(node, "increment=-7").json["number"] as? Int == -2)
            #expect(try read(node).text == "-2")
        }
    }

    @Test func ttlAppliesOnlyWhenTheCounterIsCreated() throws {
        try withNode { node throws in
            for query in ["&ttl=100", "&ttl=5000", ""] {
                #expect(try increment(node, "increment=1" + query).status == 200)
            }
            #expect(try (90...100).contains(Int(read(node).headers["vik-expires-in"] ?? "") ?? 0))
        }
    }

    @Test(
        .needsReleaseBuild,
        arguments: ["", "5\n", "+5", "-", "1.0", "9223372036854775807", String(repeating: "0", count: 21)])
    func valueThatCannotBeIncrementedRejectsTheWholeTransaction(value: String) throws {
        try withNode { node in
            try node.put("n", value)
            let body = #"{"then":[{"op":"put","key":"eA==","value":""},{"op":"increment","key":"bg=="}]}"#
            let response = try #require(node.client().request("POST", "/kv/txn", body))
            #expect(response.code == "conflict")
            #expect(response.outcome == "not_applied")
            #expect(try read(node).text == value)
            #expect(try read(node, "x").status == 404)
        }
    }

    @Test func retriedIncrementIsAppliedOnceAndReturnsItsFirstResult() throws {
        try withNode { node in
            let first = try increment(node, "increment=5", headers: ["Idempotency-Key: once"])
            _ = try increment(node, "increment=1")
            let retry = try increment(node, "increment=5", headers: ["Idempotency-Key: once"])
            #expect(retry.text == first.text.dropLast() + #","replayed":true}"#)
            #expect(try read(node).text == "6")
        }
    }

    @Test(
        .needsReleaseBuild,
        arguments: ["increment=", "increment=1.5", "increment=9223372036854775808", "increment=1&lease=3"])
    func malformedIncrementIsRejected(query: String) throws {
        try withNode { node throws in #expect(try increment(node, query).code == "bad_request") }
    }

    @Test func watchersSeeIncrementsWithMetadataButNoTouches() throws {
        try withNode { node in
            let watch = node.watch("?key=n")
            _ = try watch.begin()
            let first = try node.write("POST", "/raw/n?increment=5&ttl=60")
            #expect(try touch(node, #""ttl":90,"any_version":true"#).status == 200)
            try node.write("POST", "/raw/n?increment=1")
            let lines = watch.lines(2)
            #expect(lines[0].hasSuffix(#""value":"NQ==","created":\#(first),"writes":1,"expires_in":60}]}"#))
            #expect(lines[1].contains(#""value":"Ng==","created":\#(first),"writes":2,"expires_in":"#))
        }
    }

    @Test func touchChangesTheExpiryAndKeepsValueAndVersion() throws {
        try withNode { node in
            let version = try node.write("PUT", "/raw/n?ttl=60", "mine")
            for _ in 0..<2 { #expect(try touch(node, #""ttl":5000,"version":\#(version)"#).status == 200) }
            let response = try read(node)
            #expect(response.text == "mine")
            #expect(response.headers["etag"] == "\"\(version)\"")
            #expect(Int(response.headers["vik-expires-in"] ?? "") ?? 0 > 4_000)
            let page = try #require(node.client().request("GET", "/kv/range?prefix=n"))
            #expect(page.text.contains(#""version":\#(version),"created":\#(version),"writes":1,"#))
        }
    }

    @Test func rejectedTouchChangesNothing() throws {
        try withNode { node in
            #expect(try touch(node, #""ttl":5,"any_version":true"#).code == "key_not_found")
            let version = try node.put("n", "")
            #expect(try touch(node, #""ttl":5"#).code == "bad_request")
            #expect(try touch(node, #""version":\#(version)"#).code == "bad_request")
            #expect(try touch(node, #""ttl":5,"version":\#(version + 1)"#).code == "precondition_failed")
            let lease = try #require(node.client().request("POST", "/lease", #"{"ttl":60}"#)?.json["id"] as? Int)
            try node.write("PUT", "/raw/n?lease=\(lease)", "")
            #expect(try touch(node, #""ttl":5,"any_version":true"#).code == "conflict")
            #expect(try read(node, "x").status == 404)
        }
    }

    @Test func touchesPerBranchAreLimited() throws {
        let touches = Array(repeating: #"{"op":"touch","key":"bg==","ttl":5,"any_version":true}"#, count: 9)
        try EmbeddedGateway.run { gateway throws in
            let body = #"{"then":[\#(touches.joined(separator: ","))]}"#
            #expect(try gateway.client().request("POST", "/kv/txn", body)?.code == "too_large")
        }
    }

    @Test func readWaitsForAMissingKeyOnlyOnRequest() throws {
        try withNode { node in
            #expect(node.client().request("GET", "/raw/n?wait=300")?.status == 404)
            #expect(node.client().request("GET", "/raw/n?wait=1&until=exists")?.code == "key_not_found")
            #expect(node.client().request("GET", "/raw/n?until=exists")?.code == "bad_request")
        }
    }

    @Test func deleteOfAnAwaitedKeyDoesNotEndTheWait() throws {
        try withNode { node in
            let client = node.client()
            client.send("GET /raw/n?wait=300&until=exists HTTP/1.1\r\nHost: x\r\n\r\n")
            try node.waitForWatchers(1)
            for _ in 0..<20 { try node.write("DELETE", "/raw/n") }
            try node.put("n", "here")
            #expect(client.response()?.text == "here")
        }
    }
}
