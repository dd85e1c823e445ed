import Testing
import VikGateway
import VikTestSupport
import VikWire

/// What a token may do with keys, leases and idempotency keys.
@Suite(.ownThreads) struct KeyAccessTests {
    @Test(
        .needsReleaseBuild,
        arguments: [
            ("prefix=b/", 200), ("prefix=b/x", 200), ("start=b/x&end=b0", 200), ("prefix=b", 403), ("start=b/", 403),
            ("start=b/&end=b1", 403), ("start=b/&end=d/x", 403), ("start=b/&end=b1&order=desc", 403), ("", 403),
            ("start=b/&end=c&count_only=true", 403), ("start=b/&end=c&snapshot=true", 403),
        ])
    func aRangeMustLieWithinThePrefixes(query: String, status: Int) throws {
        try TokenNode.run { node throws in
            #expect(
                try node.status("GET", "/kv/range?" + query, as: node.create("app", "read:b/", "read:d/")) == status)
        }
    }

    @Test func aForbiddenKeyLooksTheSameWhetherOrNotItExists() throws {
        try TokenNode.run { node in
            let token = try node.create("app", "read:app/", "write:other/")
            let missing = try node.send("GET", "/raw/other/k", as: token)
            try node.send("PUT", "/raw/other/k", "1", as: token)
            let existing = try node.send("GET", "/raw/other/k", as: token)
            #expect(missing.status == 403)
            #expect(missing.text == existing.text)
            #expect(existing.error == #"token "app" may not read "other/k"; it allows read:app/,write:other/"#)
        }
    }

    private static let own = base64("app/k")
    private static let blind = base64("log/k")
    private static let foreign = base64("other/k")

    @Test(
        .needsReleaseBuild,
        arguments: [
            (
                "/kv/txn",
                #"{"then":[{"op":"put","key":"\#(own)","value":""}],"else":[{"op":"delete","key":"\#(foreign)"}],"if":[{"key":"\#(own)","target":"exists","value":false}]}"#
            ),
            (
                "/kv/txn",
                #"{"then":[{"op":"put","key":"\#(own)","value":""}],"else":[{"op":"get","key":"\#(blind)"}],"if":[{"key":"\#(own)","target":"exists","value":false}]}"#
            ),
            (
                "/kv/txn",
                #"{"if":[{"key":"\#(blind)","target":"exists","value":false}],"then":[{"op":"put","key":"\#(own)","value":""}]}"#
            ),
            ("/kv/txn", #"{"if":[{"key":"\#(blind)","target":"exists","value":false}]}"#),
            ("/kv/txn", #"{"then":[{"op":"put","key":"\#(blind)","value":"","previous":true}]}"#),
            ("/kv/txn", #"{"then":[{"op":"touch","key":"\#(blind)","ttl":5,"version":1}]}"#),
            ("/kv/batch", #"{"keys":["\#(own)","\#(foreign)"],"values":["",""]}"#),
            ("/v3/kv/put", #"{"key":"\#(blind)","prev_kv":true}"#),
            (
                "/v3/kv/txn",
                #"{"success":[{"request_txn":{"compare":[{"key":"\#(own)"}],"success":[{"request_put":{"key":"\#(own)"}}],"failure":[{"request_put":{"key":"\#(foreign)"}}]}}]}"#
            ),
        ])
    func oneForbiddenPartRejectsTheWholeRequest(path: String, body: String) throws {
        try TokenNode.run { node in
            let answer = try node.send(
                "POST", path, body, as: node.create("app", "read:app/", "write:app/", "write:log/"))
            #expect(answer.status == 403, "\(answer.text)")
            #expect(try node.send("GET", "/kv/range?count_only=true", as: node.admin).json["count"] as? Int == 0)
        }
    }

    @Test func aRangeDeleteNeedsTheRightsForItsLaterPagesToo() throws {
        try TokenNode.run { node in
            let token = try node.create("app", "read:", "write:a/")
            for key in ["a/1", "a/2"] { try node.send("PUT", "/raw/" + key, "", as: token) }
            #expect(try node.status("DELETE", "/kv/range?start=a/&end=z&limit=1", as: token) == 403)
        }
    }

    @Test func aPreconditionNeedsTheRightToRead() throws {
        try TokenNode.run { node in
            let token = try node.create("app", "write:")
            #expect(try node.send("PUT", "/raw/k", "", as: token, headers: ["If-None-Match: *"]).status == 403)
            #expect(try node.status("PUT", "/raw/k?ttl=5", "", as: token) == 200)
        }
    }

    @Test func aWatchEndsWhenItsTokenLosesTheRight() throws {
        try TokenNode.run { node in
            let token = try node.create("app", "read:a/", "read:b/")
            #expect(try node.status("GET", "/kv/watch?prefix=a/&key=c", as: token) == 403)
            let watches = ["a/", "b/"].map {
                node.node.watch("?prefix=\($0)", headers: ["Authorization: Bearer " + token])
            }
            for watch in watches { _ = try watch.begin() }
            try node.send("PUT", "/auth/tokens/app", #"{"allow":["read:b/"]}"#, as: node.admin)
            for key in ["a/1", "b/1"] { try node.send("PUT", "/raw/" + key, "", as: node.admin) }
            #expect(watches[0].line()?.hasPrefix(#"{"type":"end","code":"forbidden""#) == true)
            #expect(watches[1].line()?.hasPrefix(#"{"type":"change""#) == true)
        }
    }

    @Test func aLongPollFromBeforeTheFirstTokenEndsWithEnforcement() throws {
        try withNode { node in
            let poll = node.client()
            poll.send("GET /raw/k?wait=60&until=exists HTTP/1.1\r\nHost: localhost\r\n\r\n")
            try node.waitForWatchers(1)
            let created = node.client().request("POST", "/auth/tokens", #"{"name":"admin","allow":["admin"]}"#)
            let header = "Authorization: Bearer " + (try #require(created?.json["token"] as? String))
            #expect(
                node.client().request("PUT", "/auth/mode", #"{"mode":"enforce"}"#, headers: [header])?.status == 200)
            #expect(poll.response()?.status == 401)
        }
    }

    @Test func onlyTheOwnerAndAdminsMayUseALease() throws {
        try TokenNode.run { node in
            let owner = try node.create("owner", "read:a/", "write:a/")
            let other = try node.create("other", "read:", "write:")
            let lease = try node.grant(as: owner)
            let own = try node.grant(as: other)
            #expect(try node.status("PUT", "/raw/a/k?lease=\(lease)", "", as: owner) == 200)
            #expect(try node.status("PUT", "/raw/hidden?lease=\(lease)", "", as: node.admin) == 200)
            func expectDenied(_ token: String) throws {
                #expect(try node.status("GET", "/lease/\(lease)", as: token) == 403)
                #expect(try node.status("POST", "/lease/renew", #"{"ids":[\#(own),\#(lease)]}"#, as: token) == 403)
                #expect(try node.status("PUT", "/raw/a/k?lease=\(lease)", "", as: token) == 403)
                #expect(try node.status("DELETE", "/lease/\(lease)", as: token) == 403)
                #expect(
                    try node.send("DELETE", "/lease/\(lease)", as: token, headers: ["Idempotency-Key: k"]).status == 403
                )
                for route in ["keepalive", "revoke", "timetolive"] {
                    #expect(try node.status("POST", "/v3/lease/" + route, #"{"ID":\#(lease)}"#, as: token) == 403)
                }
                #expect(try !node.send("GET", "/lease", as: token).text.contains(#""id":\#(lease),"#))
            }
            try expectDenied(other)
            #expect(try node.send("GET", "/lease", as: owner).text.contains(#""id":\#(lease),"#))
            #expect(try node.send("GET", "/lease/\(lease)", as: owner).json["keys"] as? [String] == [base64("a/k")])
            try node.send("DELETE", "/auth/tokens/owner", as: node.admin)
            try expectDenied(try node.create("owner", "read:a/", "write:a/"))
            #expect(try node.send("DELETE", "/lease/\(lease)", as: node.admin).json["deleted"] as? Int == 2)
        }
    }

    @Test func aLeaseWithoutAnOwnerCanBeKeptAliveButNotEnded() throws {
        try TokenNode.run(mode: "off") { node in
            let lease = try node.grant(as: nil)
            let token = try node.create("app", "write:")
            try node.setMode("enforce")
            #expect(try node.status("POST", "/lease/renew", #"{"ids":[\#(lease)]}"#, as: token) == 200)
            #expect(try node.status("PUT", "/raw/k?lease=\(lease)", "", as: token) == 200)
            #expect(try node.status("DELETE", "/lease/\(lease)", as: token) == 403)
        }
    }

    private static func increment(_ node: TokenNode, key: String, as token: String?) throws -> HTTPAnswer {
        try node.send("POST", "/raw/n?increment=1", as: token, headers: ["Idempotency-Key: " + key])
    }

    @Test func eachTokenHasItsOwnIdempotencyKeys() throws {
        try TokenNode.run { node in
            let tokens = try ["one", "two"].map { try node.create($0, "read:", "write:") }
            let numbers = try (tokens + tokens).map {
                try Self.increment(node, key: "same", as: $0).json["number"] as? Int
            }
            #expect(numbers == [1, 2, 1, 2])
        }
    }

    @Test func aRetryRunsOnceAcrossAChangeOfMode() throws {
        try TokenNode.run(mode: "off") { node in
            let token = try node.create("app", "read:", "write:")
            #expect(try Self.increment(node, key: "before", as: nil).json["number"] as? Int == 1)
            try node.setMode("enforce")
            #expect(try Self.increment(node, key: "before", as: token).json["number"] as? Int == 1)
            #expect(try Self.increment(node, key: "during", as: token).json["number"] as? Int == 2)
            try node.setMode("off")
            #expect(try Self.increment(node, key: "during", as: token).json["number"] as? Int == 2)
        }
    }

    @Test func aTokenCannotUseUpTheIdempotencyKeysOfOthers() throws {
        var limits = GatewayLimits()
        limits.idempotencyMemory.maxKeys = 6
        try TokenNode.run(limits: limits) { node in
            let greedy = try node.create("greedy", "read:", "write:")
            let modest = try node.create("modest", "read:", "write:")
            let statuses = try (0..<7).map { try Self.increment(node, key: "\($0)", as: greedy).status }
            #expect(statuses == [200, 200, 200, 200, 200, 200, 429])
            #expect(try (0..<3).map { try Self.increment(node, key: "\($0)", as: modest).status } == [200, 200, 429])
        }
    }
}
