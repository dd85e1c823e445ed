import Testing
import VikGateway
import VikTestSupport

/// Every route with every kind of token.
@Suite(.needsReleaseBuild, .ownThreads) struct RouteAccessTests {
    private enum Need { case nothing, token, read, write, readAndWrite, history, metrics, backup, admin }

    private struct Sample {
        let need: Need
        var target: String?
        var body: String?
    }

    private static let key = base64("app/k")
    private static let etcdKey = #"{"key":"\#(key)"}"#

    /// A request for each route that uses only the key `app/k`, and what it needs. A new route must be added here.
    private static func sample(_ route: ServedRoute) -> Sample? {
        let path = route.path.replacing(":key", with: route.path.hasPrefix("/raw") ? "app/k" : key).replacing(
            ":id", with: "999")
        let sample: Sample? =
            switch (route.method == .head ? .get : route.method, route.path) {
            case (_, "/health"), (_, "/livez"), (_, "/readyz"), (_, "/openapi.yaml"), (_, "/version"),
                (_, "/v3/cluster/member/list"), (_, "/v3/auth/status"), (_, "/v3/auth/authenticate"):
                Sample(need: .nothing)
            case (.get, let path) where path.hasPrefix("/ui"): Sample(need: .nothing)
            case (.get, "/kv/range"): Sample(need: .read, target: "/kv/range?prefix=app/")
            case (.post, "/kv/range"): Sample(need: .read, body: #"{"prefix":"\#(key)"}"#)
            case (.delete, "/kv/range"): Sample(need: .readAndWrite, target: "/kv/range?prefix=app/")
            case (.get, "/kv/watch"): Sample(need: .read, target: "/kv/watch?prefix=app/&wait=1&since=0")
            case (.get, "/history"), (.get, "/history/diff"):
                Sample(need: .history, target: path + "?prefix=app/&since=0")
            case (_, "/cluster/backup"), (_, "/cluster/log"): Sample(need: .backup)
            case (.get, "/cluster/archive"), (.get, "/cluster/check"): Sample(need: .token)
            case (.put, "/cluster/archive"):
                Sample(need: .backup, target: path + "?through=1&cluster=" + String(repeating: "1", count: 32))
            case (.delete, "/history"): Sample(need: .admin, target: "/history?through=0")
            case (_, "/v3/kv/compaction"): Sample(need: .admin, body: "{}")
            case (.post, "/kv/batch"): Sample(need: .write, body: #"{"keys":["\#(key)"],"values":[""]}"#)
            // Its elements have statuses of their own.
            case (.post, "/kv/multi"): Sample(need: .token, body: #"{"requests":[]}"#)
            case (.post, "/kv/txn"):
                Sample(
                    need: .readAndWrite,
                    body: #"{"then":[{"op":"get","key":"\#(key)"},{"op":"delete","key":"\#(key)"}]}"#)
            case (.get, "/kv/:key"), (.get, "/raw/:key"): Sample(need: .read)
            case (.put, "/kv/:key"), (.put, "/raw/:key"): Sample(need: .write, body: #"{"value":""}"#)
            case (.delete, "/kv/:key"), (.delete, "/raw/:key"): Sample(need: .write)
            case (.post, "/raw/:key"): Sample(need: .readAndWrite, target: path + "?increment=1")
            case (_, "/lease"), (_, "/lease/renew"), (_, "/lease/:id"), (_, "/auth/self"), (_, "/cluster/status"),
                (.get, "/cluster/members"), (_, "/cluster/members/:id/status"), (_, "/v3/maintenance/status"),
                (_, "/v3/maintenance/alarm"):
                Sample(need: .token)
            case (_, let path) where path.hasPrefix("/v3/lease/"): Sample(need: .token)
            case (_, "/metrics"), (_, "/cluster/members/:id/metrics"): Sample(need: .metrics)
            case (_, "/v3/kv/range"): Sample(need: .read, body: etcdKey)
            case (_, "/v3/kv/put"): Sample(need: .write, body: etcdKey)
            case (_, "/v3/kv/deleterange"): Sample(need: .readAndWrite, body: etcdKey)
            case (_, "/v3/kv/txn"): Sample(need: .write, body: #"{"success":[{"request_put":\#(etcdKey)}]}"#)
            // Without a lease that exists, so that it does not stay locked.
            case (_, "/v3/lock/lock"): Sample(need: .readAndWrite, body: #"{"name":"\#(key)","lease":999}"#)
            case (_, "/v3/lock/unlock"): Sample(need: .readAndWrite, body: #"{"key":"\#(base64("app/k/1"))"}"#)
            case (_, "/v3/watch"): Sample(need: .read, body: #"{"create_request":\#(etcdKey)}"#)
            case (.post, "/cluster/members"), (.delete, "/cluster/members/:id"), (_, "/cluster/members/:id/promote"),
                (_, "/cluster/leader"), (_, "/cluster/state-hash"), (.delete, "/cluster/archive"),
                (_, "/maintenance/merge"), (.post, "/cluster/check"),
                (_, "/auth/mode"), (_, "/v3/maintenance/defragment"), (_, "/v3/maintenance/hash"):
                Sample(need: .admin)
            case (_, let path) where path.hasPrefix("/auth/tokens"): Sample(need: .admin)
            default: nil
            }
        return sample.map { Sample(need: $0.need, target: $0.target ?? path, body: $0.body) }
    }

    /// Reads only the status line, since some responses never end.
    private static func status(_ route: ServedRoute, _ sample: Sample, _ token: String?, _ node: TokenNode) -> Int? {
        let client = node.node.client()
        let authorization = token.map { "Authorization: Bearer \($0)\r\n" } ?? ""
        client.send(
            "\(route.method.rawValue) \(sample.target ?? "") HTTP/1.1\r\nHost: localhost\r\n\(authorization)"
                + "Content-Length: \(sample.body?.utf8.count ?? 0)\r\n\r\n\(sample.body ?? "")")
        return client.line().flatMap { Int($0.dropFirst(9).prefix(3)) }
    }

    @Test func everyRouteAdmitsExactlyTheTokensWithItsRights() throws {
        try TokenNode.run { node in
            let deleted = try node.create("deleted", "admin")
            try node.send("DELETE", "/auth/tokens/deleted", as: node.admin)
            let invalid: [String?] = [nil, "nonsense", "admin.wrong", "unknown.secret", deleted]
            let valid: [(token: String, has: [Need])] =
                [
                    (try node.create("none"), []), (try node.create("other", "read:other/", "write:other/"), []),
                    (try node.create("reader", "read:app/"), [.read]),
                    (try node.create("auditor", "history:app/"), [.read, .history]),
                    (try node.create("writer", "write:app/"), [.write]),
                    (try node.create("all", "read:", "write:"), [.read, .write, .readAndWrite]),
                    (try node.create("metrics", "metrics"), [.metrics]),
                    (try node.create("archiver", "backup"), [.backup]),
                ]
                + [node.admin, TokenNode.root].map {
                    ($0, [.read, .write, .readAndWrite, .history, .metrics, .backup, .admin])
                }
            try #require(ServedRoute.all.count > 60)
            for route in ServedRoute.all {
                let sample = try #require(Self.sample(route), "no sample for \(route)")
                let expected =
                    invalid.map { ($0, sample.need == .nothing ? nil : 401) }
                    + valid.map { ($0.token, ([.nothing, .token] + $0.has).contains(sample.need) ? nil : 403) }
                for (token, denial) in expected {
                    try node.send("PUT", "/raw/app/k", "1", as: node.admin)
                    let status = try #require(Self.status(route, sample, token, node))
                    // etcd reports a missing token as a bad request.
                    let wanted = token == nil && denial != nil && route.path.hasPrefix("/v3") ? 400 : denial
                    #expect(
                        wanted.map { status == $0 } ?? ![401, 403].contains(status),
                        "\(route) as \(token?.prefix { $0 != "." } ?? "nobody") gets \(status)")
                }
            }
        }
    }

    @Test(arguments: ["off", "observe"]) func beforeEnforcementNoRouteNeedsAToken(mode: String) throws {
        try TokenNode.run(mode: mode) { node in
            for route in ServedRoute.all {
                for token in [nil, "a proxy's token"] where token == nil || route.path != "/auth/self" {
                    try node.send("PUT", "/raw/app/k", "1", as: nil)
                    let sample = try #require(Self.sample(route))
                    let status = try #require(Self.status(route, sample, token, node))
                    #expect(![401, 403].contains(status), "\(route) gets \(status)")
                }
            }
        }
    }
}
