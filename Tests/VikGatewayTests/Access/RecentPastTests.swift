import Foundation
import Testing
import VikDB
import VikNode
import VikService
import VikTestSupport
import VikWire

/// Invariant 60.
@Suite(.ownThreads) struct RecentPastTests {
    private func put(_ value: String, _ tokens: TokenNode) throws -> Int {
        try #require(try tokens.send("PUT", "/raw/a/key", value, as: tokens.admin).json["version"] as? Int)
    }

    /// Whether each route that reaches the past serves the state at `version`. The key must have changed since.
    private func routes(serving version: Int, to token: String, _ tokens: TokenNode) throws -> [Bool] {
        let key = #""key":"\#(base64("a/key"))""#
        let scan = try tokens.send("GET", "/kv/range?prefix=a/&pages=\(version)", as: token)
        let poll = try tokens.send("GET", "/kv/watch?prefix=a/&wait=1&since=\(version)", as: token)
        let range = try tokens.send("POST", "/v3/kv/range", #"{\#(key),"revision":\#(version)}"#, as: token)
        #expect([scan, poll].allSatisfy { [200, 410].contains($0.status) }, "\(scan.text) \(poll.text)")
        #expect(range.status == 200 || range.json["code"] as? Int == 11, "\(range.text)")
        let client = tokens.node.client()
        let body = #"{"create_request":{\#(key),"start_revision":\#(version + 1)}}"#
        client.send(
            "POST /v3/watch HTTP/1.0\r\nAuthorization: Bearer \(token)\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
                + body)
        let lines = sequence(state: client) { $0.line() }
        let message = try #require(lines.first { $0.contains("events") || $0.contains("compact_revision") })
        return [scan.status == 200, poll.status == 200, range.status == 200, message.contains("events")]
    }

    private let all = [true, true, true, true]
    private let none = [false, false, false, false]

    @Test func pastBeginsWhenTheTokenIsCreatedUnlessItHasTheRightToHistory() throws {
        try TokenNode.run { tokens in
            let secret = try put("secret", tokens)
            let last = try put("public", tokens)
            _ = try put("still public", tokens)
            let reader = try tokens.create("reader", "read:a/", "history:b/")
            let historian = try tokens.create("historian", "history:a/")
            let newer = try put("newer", tokens)
            _ = try put("newest", tokens)
            #expect(try routes(serving: secret, to: reader, tokens) == none)
            #expect(try routes(serving: last, to: reader, tokens) == none)
            #expect(try routes(serving: newer, to: reader, tokens) == all)
            #expect(try routes(serving: secret, to: historian, tokens) == all)
            let reloaded = tokens.node.watch(
                "?prefix=a/&initial=true&since=\(secret)", headers: ["Authorization: Bearer " + reader])
            _ = try reloaded.begin()
            #expect(reloaded.line() == #"{"type":"reset"}"#)
            try tokens.setMode("observe")
            #expect(try routes(serving: secret, to: reader, tokens) == all)
        }
    }

    @Test func onlyAGainedRightMovesTheBeginningAndAnOpenWatchGoesOn() throws {
        try TokenNode.run { tokens in
            _ = try tokens.create("reader", "read:", "metrics")
            let version = try put("first", tokens)
            let rotation = try tokens.send("POST", "/auth/tokens/reader/rotation", as: tokens.admin)
            let reader = try #require(rotation.json["token"] as? String)
            try tokens.send("POST", "/auth/tokens/reader/rotation/finish", as: tokens.admin)
            try tokens.send("PUT", "/auth/tokens/reader", #"{"allow":["read:a/"]}"#, as: tokens.admin)
            _ = try put("second", tokens)
            #expect(try routes(serving: version, to: reader, tokens) == all)
            let open = tokens.node.watch("?prefix=a/", headers: ["Authorization: Bearer " + reader])
            _ = try open.begin()
            try tokens.send("PUT", "/auth/tokens/reader", #"{"allow":["read:a"]}"#, as: tokens.admin)
            _ = try put("third", tokens)
            #expect(try routes(serving: version, to: reader, tokens) == none)
            #expect(open.line()?.contains(base64("third")) == true)
        }
    }

    @Test func pastEndsAtTheWatchHistoryButTheCurrentStateStaysReadable() throws {
        try TokenNode.run(configure: { $0.node.watchHistory = .seconds(1) }) { tokens in
            let reader = try tokens.create("reader", "read:a/")
            let old = try put("old", tokens)
            _ = try put("newer", tokens)
            let current = try put("current", tokens)
            try poll(for: "the old states to age") {
                try tokens.status("GET", "/kv/range?prefix=a/&pages=\(current - 1)", as: reader) == 410 ? () : nil
            }
            #expect(try routes(serving: old, to: reader, tokens) == none)
            let gone = try tokens.send("GET", "/kv/range?prefix=a/&pages=\(old)", as: reader).text
            #expect(gone.contains("give the token that right") && gone.contains("with pages=latest"), "\(gone)")
            #expect(try tokens.status("GET", "/kv/range?prefix=a/&pages=\(current)", as: reader) == 200)
            #expect(try tokens.status("GET", "/kv/watch?prefix=a/&wait=1&since=\(current)", as: reader) == 200)
            #expect(try routes(serving: current - 1, to: reader, tokens) == [false, false, false, true])
        }
    }

    @Test func rotationChangesNothingBelowLevel13() throws {
        try TokenNode.run(configure: { $0.node.heldLevel = Level(rawValue: 12)! }) { tokens in
            _ = try tokens.create("reader", "read:")
            let version = try put("first", tokens)
            let rotation = try tokens.send("POST", "/auth/tokens/reader/rotation", as: tokens.admin)
            let reader = try #require(rotation.json["token"] as? String)
            try tokens.send("POST", "/auth/tokens/reader/rotation/finish", as: tokens.admin)
            _ = try put("second", tokens)
            #expect(try tokens.status("GET", "/kv/watch?prefix=a/&wait=1&since=\(version)", as: reader) == 200)
        }
    }
}
