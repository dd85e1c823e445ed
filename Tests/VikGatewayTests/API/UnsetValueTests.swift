import Testing
import VikTestSupport

/// A value that is empty, null or expired never stands for "everything" or "for ever". These run on a real node.
@Suite(.serialized, .ownThreads) struct UnsetValueTests {
    private func send(
        _ node: WatchedNode, _ method: String, _ target: String, _ body: String? = nil, headers: [String] = []
    ) throws -> HTTPAnswer {
        try #require(node.client().request(method, target, body, headers: headers))
    }

    private func count(_ node: WatchedNode) throws -> Int? {
        try send(node, "GET", "/kv/range?count_only=true").json["count"] as? Int
    }

    /// The keys are `a`, `b` and `c`. Nil means that the request is rejected.
    @Test(
        arguments: [
            ("start=b&end=", #""start_key":"Yg==","end_key":"""#, nil),
            ("start=&end=b", #""start_key":"","end_key":"Yg==""#, nil),
            ("start=&all=true", #""start_key":"","all":true"#, nil),
            ("prefix=a&all=true", #""prefix":"YQ==","all":true"#, nil),
            ("start=b&all=true", #""start_key":"Yg==","all":true"#, nil),
            ("end=b&all=true", #""end_key":"Yg==","all":true"#, nil),
            ("prefix=", #""prefix":null"#, nil), ("start=b", #""start_key":"Yg==""#, 1),
            ("end=b", #""end_key":"Yg==""#, 2),
            ("prefix=a&all=false", #""prefix":"YQ==","all":false"#, 2), ("all=true", #""all":true"#, 0),
            ("prefix=&all=true", #""prefix":"","all":true"#, 0),
        ] as [(String, String, Int?)])
    func rangeDeleteRejectsEmptyBoundsAndBoundsBesideAll(query: String, fields: String, left: Int?) throws {
        try withNode { node throws in
            let transaction = #"{"then":[{"op":"delete_range",\#(fields)}]}"#
            for (method, target, body) in [("DELETE", "/kv/range?" + query, nil), ("POST", "/kv/txn", transaction)] {
                for key in ["a", "b", "c"] { try node.put(key, "") }
                #expect(try send(node, method, target, body).status == (left == nil ? 400 : 200))
                #expect(try count(node) == left ?? 3)
            }
        }
    }

    @Test(arguments: [([], 404), (["If-Match: *"], 412), (["If-None-Match: *"], 200), (["Idempotency-Key: a"], 404)])
    func putKeepsTheTTLOfAMissingKeyOnlyIfItRequiresItToBeMissing(headers: [String], status: Int) throws {
        for (target, body) in [("/raw/k?keep_ttl=true", "v"), ("/kv/aw", #"{"value":"","keep_ttl":true}"#)] {
            try withNode { node throws in
                #expect(try send(node, "PUT", target, body, headers: headers).status == status)
                #expect(try count(node) == (status == 200 ? 1 : 0))
            }
        }
    }

    @Test(arguments: [
        ("", "then", 404), (#"{"key":"aw==","target":"exists","value":false}"#, "then", 200),
        (#"{"key":"aw==","target":"created","op":"<","value":1}"#, "then", 200),
        (#"{"key":"aw==","target":"version","op":"<","value":9}"#, "then", 404),
        (#"{"key":"eA==","target":"exists","value":false}"#, "then", 404),
        (#"{"key":"aw==","target":"exists","value":true}"#, "else", 200),
        (#"{"key":"aw==","target":"version","value":7}"#, "else", 404),
    ])
    func transactionKeepsTheTTLOfAMissingKeyOnlyIfItRequiresItToBeMissing(
        condition: String, branch: String, status: Int
    ) throws {
        try withNode { node throws in
            let puts = #"{"op":"put","key":"bw==","value":""},{"op":"put","key":"aw==","value":"","keep_ttl":true}"#
            let response = try send(node, "POST", "/kv/txn", #"{"if":[\#(condition)],"\#(branch)":[\#(puts)]}"#)
            #expect(response.status == status, "\(response.text)")
            #expect(try count(node) == (status == 200 ? 2 : 0))
        }
    }

    @Test func keepingATTLNeedsTheRightToReadBecauseItShowsWhetherTheKeyExists() throws {
        try TokenNode.run { tokens throws in
            let writer = try tokens.create("writer", "write:k")
            #expect(try tokens.status("PUT", "/raw/k?ttl=60", "v", as: writer) == 200)
            #expect(try tokens.status("PUT", "/raw/k?keep_ttl=true", "v", as: writer) == 403)
        }
    }

    @Test func incrementByNullOrByAnAmountInAnUnusedBodyIsRejected() throws {
        try withNode { node throws in
            #expect(
                try send(node, "POST", "/kv/txn", #"{"then":[{"op":"increment","key":"aw==","by":null}]}"#).status
                    == 400)
            #expect(try send(node, "POST", "/raw/k?increment=1", #"{"by":7}"#).status == 400)
            #expect(try count(node) == 0)
        }
    }

    @Test func multipartFormIsNotStoredAsAValue() throws {
        try withNode { node throws in
            let client = node.client()
            let head = "PUT /raw/k HTTP/1.1\r\nHost: x\r\nContent-Type: Multipart/Form-Data; boundary=b\r\n"
            client.send(head + "Content-Length: 5\r\n\r\n--b--")
            #expect(client.response()?.status == 415)
            #expect(try count(node) == 0)
        }
    }

    @Test func deleteOfAWordUnderKVSaysThatItIsAnotherKey() throws {
        try withNode { node throws in
            #expect(try send(node, "DELETE", "/kv/greeting").text.contains("/raw/greeting"))
            #expect(try send(node, "DELETE", "/raw/greeting").json["hint"] == nil)
        }
    }
}
