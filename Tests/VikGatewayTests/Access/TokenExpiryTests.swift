import Testing
import VikDB
import VikTestSupport
import VikWire

/// Access tokens with a time to live.
@Suite(.ownThreads) struct TokenExpiryTests {
    private static func create(_ name: String, _ right: String, ttl: Int, _ node: TokenNode, as admin: String? = nil)
        throws -> HTTPAnswer
    {
        let body = #"{"name":"\#(name)","allow":["\#(right)"],"ttl":\#(ttl)}"#
        return try node.send("POST", "/auth/tokens", body, as: admin ?? node.admin)
    }

    private static func token(_ answer: HTTPAnswer) throws -> String {
        try #require(answer.json["token"] as? String, "\(answer.text)")
    }

    private static func timeLeft(of name: String, _ node: TokenNode) throws -> Int? {
        let tokens = try node.send("GET", "/auth/tokens", as: node.admin).json["tokens"] as? [[String: Any]]
        return tokens?.first { $0["name"] as? String == name }?["expires_in"] as? Int
    }

    @Test func aTokenWorksUntilItExpiresAndKeepsItsName() throws {
        try TokenNode.run { node throws in
            let token = try Self.token(try Self.create("ci", "write:", ttl: 3_600, node))
            #expect(try node.status("PUT", "/raw/k", "1", as: token) == 200)
            #expect((3_000...3_601).contains(try Self.timeLeft(of: "ci", node) ?? 0))
            #expect(try Self.timeLeft(of: "admin", node) == nil)
            #expect(try Self.create("ci", "write:", ttl: 60, node).status == 409)
            #expect(try Self.create("brief", "write:", ttl: 0, node).status == 400)
        }
    }

    /// The leader's clock is years behind, so that the token has expired for the node that checks it.
    @Test func theLeaderSetsTheDateAndAnExpiredTokenIsToldSo() throws {
        try TokenNode.run(configure: { $0.wallClock = { UnixTime(seconds: 1_700_000_000) } }) { node throws in
            let token = try Self.token(try Self.create("ci", "write:", ttl: 3_600, node))
            let answer = try node.send("PUT", "/raw/k", "1", as: token)
            #expect((answer.status, answer.error) == (401, #"token "ci" has expired; ask an admin for a new one"#))
            #expect(try node.send("PUT", "/raw/k", "1", as: token + "0").error.contains("not valid"))
            #expect(try Self.timeLeft(of: "ci", node) == 0)
        }
    }

    @Test(.tags(.realTime)) func expiryEndsAnIdleWatchLeavesLeasesAndFreesTheName() throws {
        try TokenNode.run { node throws in
            let token = try Self.token(try Self.create("ci", "read:", ttl: 3, node))
            let lease = try node.grant(as: token)
            let watch = node.node.watch("?prefix=a/", headers: ["Authorization: Bearer " + token])
            _ = try watch.begin()
            let end = try poll(for: "the end of the watch") {
                watch.line().flatMap { $0.contains(#""end""#) ? $0 : nil }
            }
            #expect(end.contains(#""code":"forbidden""#))
            let successor = try node.create("ci", "read:")
            #expect(try node.status("GET", "/auth/self", as: token) == 401)
            #expect(try node.status("GET", "/lease/\(lease)", as: node.admin) == 200)
            #expect(try node.status("DELETE", "/lease/\(lease)", as: successor) == 403)
            #expect(try Self.timeLeft(of: "ci", node) == nil)
        }
    }

    @Test func aTokenThatExpiresNeverBecomesTheLastAdminToken() throws {
        try TokenNode.run { node throws in
            let brief = try Self.token(try Self.create("brief", "admin", ttl: 3_600, node))
            #expect(try node.status("DELETE", "/auth/tokens/admin", as: brief) == 409)
            #expect(try node.status("PUT", "/auth/tokens/admin", #"{"allow":["metrics"]}"#, as: brief) == 409)
            _ = try Self.token(try Self.create("app", "metrics", ttl: 3_600, node, as: brief))
            // The root token is the way to replace a lost admin token.
            #expect(try node.status("DELETE", "/auth/tokens/admin", as: TokenNode.root) == 200)
            #expect(try Self.create("other", "admin", ttl: 3_600, node, as: TokenNode.root).status == 409)
            #expect(try node.status("PUT", "/auth/tokens/app", #"{"allow":["admin"]}"#, as: brief) == 409)
            #expect(try node.status("PUT", "/auth/mode", #"{"mode":"enforce"}"#, as: brief) == 409)
        }
    }

    @Test func onlyAnAdminSeesTheFingerprintsOfTheNodesCredentials() throws {
        try TokenNode.run { node throws in
            #expect(try node.send("GET", "/auth/self", as: node.admin).text.contains(#""root_token":""#))
            #expect(try !node.send("GET", "/auth/self", as: node.create("app")).text.contains("node_credentials"))
        }
    }
}
