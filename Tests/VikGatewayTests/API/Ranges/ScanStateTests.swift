import Foundation
import Testing
import VikDB
import VikTestSupport
import VikWire

/// Which state the pages of a scan show, on a real node.
@Suite(.serialized, .ownThreads) struct ScanStateTests {
    private func get(_ node: WatchedNode, _ target: String) throws -> HTTPAnswer {
        try #require(node.client().request("GET", target))
    }

    private func keys(of page: HTTPAnswer) -> [String] {
        let items = page.json["items"] as? [[String: Any]] ?? []
        return items.compactMap { Data(base64Encoded: $0["key"] as? String ?? "") }
            .map { String(decoding: $0, as: UTF8.self) }
    }

    /// The keys of this page and of all that follow it.
    private func keys(from page: HTTPAnswer, _ node: WatchedNode) throws -> [String] {
        try #require(page.status == 200, "\(page.text)")
        guard let path = page.json["next_path"] as? String else { return keys(of: page) }
        return try keys(of: page) + keys(from: get(node, path), node)
    }

    private func move(_ old: String, to new: String, _ node: WatchedNode) throws {
        let operations = #"{"op":"delete","key":"\#(base64(old))"},{"op":"put","key":"\#(base64(new))","value":""}"#
        try node.write("POST", "/kv/txn", #"{"then":[\#(operations)]}"#)
    }

    private func fill(_ node: WatchedNode) throws {
        for key in ["b", "m", "y"] { try node.put(key, "") }
    }

    @Test(arguments: [
        ("", "y", "a", ["b", "m", "y"]), ("&order=desc", "b", "z", ["y", "m", "b"]),
        ("&separator=/", "y", "a", ["b", "m", "y"]), ("&consistency=stale", "y", "a", ["b", "m", "y"]),
        ("&pages=latest", "y", "a", ["b", "m"]),
    ])
    func keyThatIsMovedBetweenPagesIsMissedOnlyWithLatestPages(
        query: String, old: String, new: String, expected: [String]
    ) throws {
        try withNode { node in
            try fill(node)
            let first = try get(node, "/kv/range?limit=1" + query)
            try move(old, to: new, node)
            #expect(try keys(from: first, node) == expected)
        }
    }

    @Test(arguments: [("", ["b", "m", "y"]), (#","pages":"latest""#, ["b", "m"])])
    func rangeInABodyPagesLikeOneInAQuery(field: String, expected: [String]) throws {
        try withNode { node in
            try fill(node)
            let first = try #require(node.client().request("POST", "/kv/range", #"{"limit":1\#(field)}"#))
            try move("y", to: "a", node)
            #expect(try keys(from: first, node) == expected)
        }
    }

    @Test(arguments: [("", ["m", "y"]), ("&order=desc", ["m", "b"])])
    func pageOfAStateThatIsGoneLinksToTheSamePageOfTheLatestState(query: String, rest: [String]) throws {
        try withNode { node in
            try fill(node)
            let path = try #require(try get(node, "/kv/range?limit=1" + query).json["next_path"] as? String)
            let version = try node.put("m", "new")
            try #require(node.client().request("DELETE", "/history?through=\(version)")?.status == 200)
            let gone = try get(node, path)
            #expect(gone.status == 410 && gone.json["more"] == nil, "\(gone.text)")
            let latest = try #require(gone.json["next_path"] as? String)
            #expect(try keys(from: get(node, latest), node) == rest)
        }
    }

    @Test func etcdsCompactionDoesNotEndAScan() throws {
        try withNode { node in
            try fill(node)
            let first = try get(node, "/kv/range?limit=1")
            let version = try node.put("z", "")
            try #require(
                node.client().request("POST", "/v3/kv/compaction", #"{"revision":\#(version)}"#)?.status == 200)
            #expect(try keys(from: first, node) == ["b", "m", "y"])
        }
    }

    @Test func nodeWithoutHistoryReadsTheLatestPages() throws {
        try withNode {
            $0.engine.history = nil
        } _: { node in
            try fill(node)
            let first = try get(node, "/kv/range?limit=1")
            try move("y", to: "a", node)
            #expect(first.text.contains("pages=latest"))
            #expect(try keys(from: first, node) == ["b", "m"])
        }
    }

    @Test func nodeWithoutHistoryContinuesAnotherNodesScanOnlyInTheSameState() throws {
        try withNode {
            $0.engine.history = nil
        } _: { node in
            try fill(node)
            let page = "/kv/range?start=m&pages=\(try node.put("z", ""))"
            #expect(try keys(from: get(node, page), node) == ["m", "y", "z"])
            try move("y", to: "a", node)
            #expect(try get(node, page).status == 410)
        }
    }

    @Test(arguments: [#""op":"touch","any_version":true"#, #""op":"put","value":"""#])
    func laterPageGivesTheTimeThatAKeyHasLeftNow(operation: String) throws {
        try withNode { node in
            func write(_ operation: String, ttl: Int) throws {
                try node.write("POST", "/kv/txn", #"{"then":[{\#(operation),"key":"\#(base64("m"))","ttl":\#(ttl)}]}"#)
            }
            try node.put("b", "")
            try write(#""op":"put","value":"""#, ttl: 600)
            let path = try #require(try get(node, "/kv/range?limit=1").json["next_path"] as? String)
            try write(operation, ttl: 9_000)
            let items = try get(node, path).json["items"] as? [[String: Any]]
            #expect(try #require(items?.first?["expires_in"] as? Int) > 8_000)
            try node.put("m", "")
            let permanent = try get(node, path).json["items"] as? [[String: Any]]
            #expect(try #require(permanent?.first)["expires_in"] == nil)
        }
    }

    @Test(arguments: ["pages=", "pages=newest", "pages=1&at=1", "pages=latest&snapshot=true", "pages=99999999"])
    func unknownOrContradictoryPagesAreRejected(query: String) throws {
        try withNode { node throws in #expect(try get(node, "/kv/range?" + query).status == 400) }
    }

    @Test func rightToReadIsEnoughForLaterPagesButNotForOtherKeysOrForAt() throws {
        try TokenNode.run { tokens in
            let reader = try tokens.create("reader", "read:a/")
            for key in ["a/1", "a/2"] { try tokens.send("PUT", "/raw/" + key, "old", as: tokens.admin) }
            let first = try tokens.send("GET", "/kv/range?prefix=a/&limit=1", as: reader).json
            try tokens.send("DELETE", "/raw/a/2", as: tokens.admin)
            let path = try #require(first["next_path"] as? String)
            let index = try #require(first["index"] as? Int)
            #expect(try keys(of: tokens.send("GET", path, as: reader)) == ["a/2"])
            #expect(try tokens.status("GET", "/kv/range?prefix=b/&pages=\(index)", as: reader) == 403)
            #expect(try tokens.status("GET", "/kv/range?prefix=a/&at=\(index)", as: reader) == 403)
        }
    }
}
