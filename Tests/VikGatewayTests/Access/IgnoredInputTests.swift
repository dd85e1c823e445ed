import Testing
import VikTestSupport

/// Requests that would succeed without doing what their sender means.
@Suite(.ownThreads) struct IgnoredInputTests {
    @Test func rotationRejectsAChosenSecret() throws {
        try TokenNode.run { node throws in
            _ = try node.create("app", "read:a")
            let path = "/auth/tokens/app/rotation"
            #expect(try node.status("POST", path, #"{"secret":"chosen"}"#, as: node.admin) == 400)
            #expect(try node.status("POST", path, "secret=chosen", as: node.admin) == 400)
            #expect(try node.status("POST", path, "{}", as: node.admin) == 200)
        }
    }

    @Test func deleteOfAnEmptyRangeNeedsARightToWrite() throws {
        try TokenNode.run { node throws in
            let body = #"{"success":[{"request_delete_range":{"key":"Yg==","range_end":"YQ=="}}]}"#
            let reader = try node.create("one", "read:")
            let writer = try node.create("two", "read:", "write:c")
            #expect(try node.status("DELETE", "/kv/range?start=b&end=a", as: reader) == 403)
            #expect(try node.status("POST", "/v3/kv/txn", body, as: writer) == 200)
        }
    }
}
