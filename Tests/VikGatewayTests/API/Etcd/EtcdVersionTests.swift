import Testing
import VikDB
import VikTestSupport
import VikWire

/// etcd's `version` beside native writes, on a real node.
@Suite(.serialized, .ownThreads) struct EtcdVersionTests {
    private static let put = #"{"op":"put","key":"aw==","value":"MQ=="}"#

    @discardableResult
    private func post(_ node: WatchedNode, _ route: String, _ body: String) throws -> [String: Any] {
        try #require(node.client().request("POST", "/v3/kv/" + route, body)).json
    }

    private func version(_ node: WatchedNode) throws -> UInt64 {
        let items = try post(node, "range", #"{"key":"aw=="}"#)["kvs"] as? [[String: String]]
        return try #require(items?.first?["version"].flatMap { UInt64($0) })
    }

    private func holds(_ version: UInt64, _ node: WatchedNode) throws -> Bool {
        let comparison = #"{"key":"aw==","target":"VERSION","version":"\#(version)"}"#
        let body = #"{"compare":[\#(comparison)],"success":[{"request_put":{"key":"eA=="}}]}"#
        return try post(node, "txn", body)["succeeded"] as? Bool == true
    }

    @Test func noVersionRecursWhicheverWayTheKeyIsPut() throws {
        let writes: [(method: String, target: String, body: String?, headers: [String])] = [
            ("PUT", "/raw/k", "1", []), ("PUT", "/raw/k", "1", ["Idempotency-Key: a"]),
            ("POST", "/kv/txn", #"{"then":[\#(Self.put),\#(Self.put),\#(Self.put)]}"#, []), ("PUT", "/raw/k", "1", []),
            ("POST", "/raw/k?increment=1", nil, []), ("POST", "/kv/batch", #"{"keys":["aw=="],"values":[""]}"#, []),
            ("PUT", "/raw/k?ttl=500", "1", []), ("POST", "/v3/kv/put", #"{"key":"aw=="}"#, []),
        ]
        try withNode { node in
            try post(node, "put", #"{"key":"aw=="}"#)
            var seen = [try version(node)]
            #expect(seen == [1])
            for write in writes {
                try #require(
                    node.client().request(write.method, write.target, write.body, headers: write.headers)?.status == 200
                )
                let new = try version(node)
                #expect(try !seen.contains(new) && !holds(seen.last!, node) && holds(new, node), "\(write): \(seen)")
                seen.append(new)
            }
        }
    }

    @Test func plainPutReportsItsRevisionAndNativeWritesStay() throws {
        try withNode { node in
            let revision = try node.put("k", "v")
            try node.write("POST", "/kv/txn", #"{"then":[{"op":"touch","key":"aw==","ttl":500,"any_version":true}]}"#)
            #expect(try version(node) == revision)
            try post(node, "put", #"{"key":"aw=="}"#)
            #expect(try version(node) == revision + 1)
            let items = node.client().request("GET", "/kv/range")?.json["items"] as? [[String: Any]]
            #expect(items?.first?["writes"] as? Int == 2)
        }
    }

    @Test func versionIsTheWriteCountUntilTheLevelRises() throws {
        try withNode {
            $0.node.heldLevel = .backupReports
        } _: { node throws in
            try post(node, "put", #"{"key":"aw=="}"#)
            #expect(try version(node) == 1 && holds(1, node))
        }
    }
}
