import Testing
import VikTestSupport

/// What one token can learn about, or do to, the leases and scans of another.
@Suite(.ownThreads) struct TokenIsolationTests {
    @Test func pagesOfLeasesShowNoIDOfAnotherToken() throws {
        try TokenNode.run { node throws in
            let one = try node.create("one")
            let other = try node.create("other")
            let ids = try [other, one, other, other, one, other].map { try node.grant(as: $0) }
            var texts = [String]()
            var next = Optional("/lease?limit=1")
            while let path = next {
                let page = try node.send("GET", path, as: one)
                texts.append(page.text)
                next = page.json["next_path"] as? String
            }
            #expect(texts.count == 2)
            #expect(ids.filter { id in texts.contains { $0.contains("\(id)") } } == [ids[1], ids[4]])
            let listed = try node.send("POST", "/v3/lease/leases", "{}", as: one).json["leases"] as? [[String: String]]
            #expect(listed == [["ID": "\(ids[1])"], ["ID": "\(ids[4])"]])
        }
    }

    @Test func onlyAdminsSeeTheOwnerOfALease() throws {
        try TokenNode.run { node throws in
            let token = try node.create("app")
            let path = "/lease/\(try node.grant(as: token))"
            #expect(try node.send("GET", path, as: token).json["owner"] == nil)
            #expect(try node.send("GET", path, as: node.admin).json["owner"] as? String == "app")
            try node.send("DELETE", "/auth/tokens/app", as: node.admin)
            _ = try node.create("app")
            #expect(try node.send("GET", "/lease", as: node.admin).text.contains(#""owner":"(deleted)""#))
        }
    }

    @Test func aTokenCannotUseOrReleaseAnothersPinnedState() throws {
        try TokenNode.run { node throws in
            for key in ["a", "b"] { try node.send("PUT", "/raw/" + key, "", as: node.admin) }
            let one = try node.create("one", "read:")
            let other = try node.create("other", "read:")
            let first = try node.send("GET", "/kv/range?snapshot=true&limit=1", as: one)
            let path = try #require(first.json["next_path"] as? String)
            #expect(try [other, one].map { try node.status("GET", path, as: $0) } == [410, 200])
        }
    }

    @Test func rangesInEtcdsTransactionsNeedTheRightToReadAllOfThem() throws {
        try TokenNode.run { node throws in
            let token = try node.create("app", "read:a", "write:")
            for (end, status) in [("Yg==", 200), ("Yw==", 403), ("AA==", 403)] {
                let range = #""key":"YQ==","range_end":"\#(end)""#
                for body in [
                    #"{"compare":[{\#(range)}]}"#, #"{"compare":[{\#(range),"target":"LEASE"}]}"#,
                    #"{"failure":[{"request_range":{\#(range)}}]}"#,
                    #"{"success":[{"request_txn":{"compare":[{\#(range)}]}}]}"#,
                ] {
                    #expect(try node.status("POST", "/v3/kv/txn", body, as: token) == status, "\(body)")
                }
            }
        }
    }
}
