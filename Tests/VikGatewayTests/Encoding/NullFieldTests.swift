import Testing
import VikTestSupport

@Suite(.ownThreads) struct NullFieldTests {
    @Test func nullOptionalFieldCountsAsLeftOut() throws {
        try withNode { node in
            let put = #"{"op":"put","key":"YQ==","value":"eA==","ttl":null,"by":null,"previous":null}"#
            let condition = #"{"key":"YQ==","target":"exists","op":null,"value":true}"#
            for (method, target, body) in [
                ("PUT", "/kv/YQ==", #"{"ttl":null,"value":"eA==","lease" : null ,"keep_ttl":null}"#),
                ("POST", "/kv/batch", #"{"keys":["Yg=="],"values":["eA=="],"ttl":null}"#),
                ("POST", "/kv/txn", #"{"if":null,"then":[\#(put)],"else":null}"#),
                ("POST", "/kv/txn", #"{"if":[\#(condition)]}"#),
                ("POST", "/auth/tokens", #"{"name":"a","allow":["metrics"],"secret":null}"#),
            ] {
                let response = try #require(node.client().request(method, target, body))
                #expect(response.status == 200 && response.json["succeeded"] as? Bool != false, "\(response.text)")
            }
            let nulls = #"{"start_key":null,"end_key":null,"prefix":null,"limit":null,"order":null,"at":null}"#
            let all = node.client().request("POST", "/kv/range", nulls)?.json["items"] as? [[String: Any]]
            #expect(all?.map { $0["key"] as? String } == ["YQ==", "Yg=="])
        }
    }

    @Test func rejectedBodyNamesItsFieldAndChangesNothing() throws {
        try withNode { node in
            try node.put("z", "kept")
            _ = node.client().request("POST", "/auth/tokens", #"{"name":"a","allow":["metrics"]}"#)
            let range = #"{"then":[{"op":"delete_range","#
            for (method, target, body, expected) in [
                ("PUT", "/auth/tokens/a", #"{"allow":null}"#, #""allow" is missing"#),
                ("PUT", "/auth/tokens/a", #"{"allow":["admin",null]}"#, #"in "allow"[1]"#),
                ("PUT", "/auth/mode", #"{"mode":null}"#, #""mode" is missing"#),
                ("PUT", "/kv/eg==", #"{"value":null}"#, #""value" is missing"#),
                ("PUT", "/kv/eg==", #"{"value":null,"value":"eA=="}"#, #""value" is given twice"#),
                ("PUT", "/kv/eg==", #"{"value":"eA==","tll":null}"#, #"unknown field "tll""#),
                ("PUT", "/kv/eg==", #"{"value":7}"#, #"in "value""#),
                ("PUT", "/kv/eg==", #"{"value":"\x"}"#, #"in "value""#),
                ("POST", "/kv/batch", #"{"keys":["eg=="],"values":[null]}"#, #"in "values"[0]"#),
                ("POST", "/lease", #"{"ttl":null}"#, #""ttl" is missing"#),
                ("POST", "/kv/txn", #"{"then":[{"op":"get","key":"eg=="},null]}"#, #"in "then"[1]"#),
                ("POST", "/kv/txn", #"{"if":[],"else":[{"op":"a,\"[","key":5}]}"#, #"in "else"[0].key"#),
                ("POST", "/kv/txn", range + #""start_key":"YQ==","end_key":null}]}"#, #""then"[0].end_key is null"#),
                ("POST", "/kv/txn", range + #""start_key":null,"end_key":"fg=="}]}"#, #""then"[0].start_key is null"#),
                ("POST", "/kv/txn", range + #""prefix":null}]}"#, "has no bounds"),
            ] {
                let response = try #require(node.client().request(method, target, body))
                #expect(response.status == 400 && response.error.contains(expected), "\(body): \(response.text)")
            }
            #expect(node.client().request("GET", "/raw/z")?.text == "kept")
            #expect(node.client().request("GET", "/auth/tokens")?.text.contains(#"["metrics"]"#) == true)
        }
    }

    @Test func rangeDeleteByPrefixMayHaveNullBounds() throws {
        try withNode { node in
            for key in ["a", "z"] { try node.put(key, "x") }
            let delete = #"{"op":"delete_range","prefix":"YQ==","start_key":null,"end_key":null}"#
            try node.write("POST", "/kv/txn", #"{"then":[\#(delete)]}"#)
            #expect(["a", "z"].map { node.client().request("GET", "/raw/\($0)")?.status } == [404, 200])
        }
    }
}
