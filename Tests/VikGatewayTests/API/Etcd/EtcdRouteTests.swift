import Foundation
import Testing
import VikGateway
import VikTestSupport
import VikWire

/// etcd's routes on a real node, where they cannot be compared with etcd.
@Suite(.serialized, .ownThreads) struct EtcdRouteTests {
    private func post(_ node: WatchedNode, _ route: String, _ body: String) throws -> [String: Any] {
        try #require(node.client().request("POST", "/v3/" + route, body)).json
    }

    private func requestWatch(_ node: WatchedNode, _ fields: String, protocol version: String) -> WatchingClient {
        let client = node.client()
        let body = #"{"create_request":{"key":"YQ=="\#(fields)}}"#
        client.send("POST /v3/watch HTTP/\(version)\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body)
        return WatchingClient(client: client)
    }

    private func watch(_ node: WatchedNode, _ fields: String, protocol version: String = "1.0") throws -> WatchingClient
    {
        let watch = requestWatch(node, fields, protocol: version)
        try #require(watch.head().hasPrefix("http/1.1 200"))
        return watch
    }

    @Test(.needsReleaseBuild, arguments: [(0, 25), (2, 2), (10, 10), (12, 12), (25, 25), (26, 25)], [1, 2])
    func rangeOfSeveralPagesHasOneResponseAndTheWholeCount(limit: (sent: Int, keys: Int), order: Int) throws {
        var limits = GatewayLimits()
        limits.maxRangeLimit = 10
        limits.defaultRangeLimit = 10
        try withNode(limits: limits) { node in
            let keys = (10..<35).map { "k\($0)" }
            for key in keys { try node.put(key, "v") }
            let body = #"{"key":"aw==","range_end":"bA==","limit":\#(limit.sent),"sort_order":\#(order)}"#
            let response = try post(node, "kv/range", body)
            let expected = (order == 1 ? keys : keys.reversed()).prefix(limit.keys).map { base64($0) }
            #expect((response["kvs"] as? [[String: String]])?.map { $0["key"] } == expected)
            #expect(response["count"] as? String == "25")
            #expect(response["more"] as? Bool == (limit.keys < 25 ? true : nil))
        }
    }

    @Test func sortedRangeBeyondOnePageFailsInsteadOfBeingCut() throws {
        var limits = GatewayLimits()
        limits.maxRangeLimit = 1
        limits.defaultRangeLimit = 1
        try withNode(limits: limits) { node in
            for key in ["a", "b"] { try node.put(key, "") }
            #expect(
                try post(node, "kv/range", #"{"key":"AA==","range_end":"AA==","sort_target":"MOD"}"#)["code"] as? Int
                    == 8)
        }
    }

    /// A node has only four pins.
    @Test func failedRangeOfSeveralPagesReleasesItsPin() throws {
        var limits = GatewayLimits()
        limits.maxRangeLimit = 1
        limits.defaultRangeLimit = 1
        try withNode(limits: limits) { node in
            for key in ["a", "b"] { try node.put(key, "") }
            for _ in 0..<6 {
                #expect(
                    try post(node, "kv/range", #"{"key":"AA==","range_end":"AA==","revision":999}"#)["code"] as? Int
                        == 11
                )
            }
        }
    }

    @Test func onlyAWatchThatAsksForProgressGetsIt() throws {
        try withNode { node in
            let silent = try watch(node, "")
            let chatty = try watch(node, #","progress_notify":true"#)
            let revision = try node.put("b", "")
            #expect(chatty.lines(2)[1].contains(#""revision":"\#(revision)","raft_term":"#))
            try node.put("a", "")
            #expect(silent.lines(2)[1].contains(#""events":"#))
        }
    }

    @Test func nestedTransactionsDoNotConflictWhileTheirComparisonsStayTheSame() throws {
        try withNode { node in
            let first = try node.put("a", "")
            let put = #"[{"request_put":{"key":"YQ=="}}]"#
            let nested = #"{"compare":[{"key":"YQ==","target":"VERSION","result":"GREATER"}],"success":\#(put)}"#
            let body = #"{"compare":[{"key":"YQ==","target":"CREATE"}],"failure":[{"request_txn":\#(nested)}]}"#
            let clients = (0..<32).map { _ in node.client() }
            for client in clients {
                client.send("POST /v3/kv/txn HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body)
            }
            for client in clients { #expect(client.response()?.status == 200) }
            #expect(try node.put("b", "") == first + 33, "each took one entry")
        }
    }

    @Test(.needsReleaseBuild, arguments: ["7", "9007199254740993", "-1"]) func chosenLeaseIDIsKeptUnderV3(id: String)
        throws
    {
        try withNode { node in
            let grant = #"{"TTL":600,"ID":"\#(id)"}"#
            #expect(try post(node, "lease/grant", grant)["ID"] as? String == id)
            #expect(try post(node, "lease/grant", grant)["code"] as? Int == 9)
            _ = try post(node, "kv/put", #"{"key":"YQ==","lease":"\#(id)"}"#)
            #expect((try post(node, "kv/range", #"{"key":"YQ=="}"#)["kvs"] as? [[String: String]])?[0]["lease"] == id)
            #expect(try post(node, "lease/leases", "{}")["leases"] as? [[String: String]] == [["ID": id]])

            let native = try #require(node.client().request("GET", "/kv/YQ==")?.json["lease"] as? Int)
            #expect(native < 1 << 53)
            #expect(node.client().request("DELETE", "/lease/\(native)")?.status == 200)
            #expect(try post(node, "kv/range", #"{"key":"YQ=="}"#)["kvs"] == nil)
        }
    }

    @Test func transactionThatWouldReadTooManyKeysChangesNothing() throws {
        try withNode { node in
            let keys = (0..<1_000).map { base64("k\($0)") }
            try node.write("POST", "/kv/batch", #"{"keys":\#(keys),"values":\#(keys)}"#)
            let range = #"{"key":"aw==","range_end":"bA=="}"#
            let put = #"{"request_put":{"key":"YQ=="}}"#
            let reading = #"{"success":[\#(put),{"request_range":\#(range)}]}"#
            #expect(try post(node, "kv/txn", reading)["succeeded"] as? Bool == true)
            try node.write("DELETE", "/kv/YQ==")
            try node.put("k", "")
            let all = #"{"key":"aw==","range_end":"bA==","result":"GREATER"}"#
            for body in [reading, #"{"compare":[\#(all)],"success":[\#(put)]}"#] {
                #expect(try post(node, "kv/txn", body)["code"] as? Int == 8)
                #expect(node.client().request("GET", "/kv/YQ==")?.status == 404)
            }
        }
    }

    @Test func rangeWithTooManyBytesIsNeitherComparedNorDeletedWithItsValues() throws {
        try withNode { node in
            let value = String(repeating: "x", count: 1 << 20)
            for number in 0..<5 { try node.put("k\(number)", value) }
            let range = #""key":"aw==","range_end":"bA==""#
            let comparison = #"{"compare":[{\#(range),"target":"VALUE","value":"\#(base64(value))"}]}"#
            #expect(try post(node, "kv/txn", comparison)["code"] as? Int == 8)
            #expect(try post(node, "kv/deleterange", #"{\#(range),"prev_kv":true}"#)["code"] as? Int == 8)
            let nested = #"{"success":[{"request_txn":{"compare":[{\#(range),"result":"GREATER"}]}}]}"#
            #expect(try post(node, "kv/txn", nested)["succeeded"] as? Bool == true)
            #expect(try post(node, "kv/deleterange", "{\(range)}")["deleted"] as? String == "5")
        }
    }

    @Test(.needsReleaseBuild) func eachWatchOfARequestGetsItsOwnWholeMessages() throws {
        try withNode { node in
            let others = #"}}{"create_request":{"key":"Yg=="}}{"create_request":{"key":"YQ==","range_end":"Yw==""#
            let watch = try watch(node, others)
            #expect(watch.lines(3).allSatisfy { $0.hasSuffix(#""created":true}}"#) })
            // Each message takes several parts.
            let value = base64(String(repeating: "x", count: 300_000))
            try node.write("POST", "/kv/batch", #"{"keys":["YQ==","Yg=="],"values":["\#(value)","\#(value)"]}"#)
            let received = try watch.lines(3).map { line in
                let json = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: [String: Any]]
                let events = try #require(json?["result"]?["events"] as? [[String: [String: String]]])
                return [json?["result"]?["watch_id"] as? String ?? "0"] + events.compactMap { $0["kv"]?["key"] }
            }
            #expect(received == [["0", "YQ=="], ["1", "Yg=="], ["2", "YQ==", "Yg=="]])
        }
    }

    @Test func maintenanceRoutesAndHealthRespondAsEtcdsClientsExpect() throws {
        try withNode { node in
            let before = try #require(try post(node, "maintenance/hash", "{}")["hash"] as? Int)
            try node.put("a", "")
            #expect(try post(node, "maintenance/defragment", "{}")["header"] != nil)
            #expect(try post(node, "maintenance/hash", "{}")["hash"] as? Int != before)
            let health = node.client().request("GET", "/health")?.json
            #expect(health?["health"] as? String == "true")
        }
    }

    @Test func compactionLimitsOnlyEtcdRoutes() throws {
        try withNode { node in
            let versions = try ["1", "2", "3"].map { try node.put("a", $0) }
            func read(_ revision: UInt64) throws -> String {
                let response = try post(node, "kv/range", #"{"key":"YQ==","revision":\#(revision)}"#)
                return (response["kvs"] as? [[String: String]])?[0]["value"] ?? "\(response["code"] as? Int ?? 0)"
            }
            #expect(try (versions + [999]).map(read) == [base64("1"), base64("2"), base64("3"), "11"])
            let compaction = #"{"revision":\#(versions[1])}"#
            #expect(try (0..<2).map { _ in try post(node, "kv/compaction", compaction)["code"] as? Int } == [nil, 11])
            #expect(try versions.map(read) == ["11", base64("2"), base64("3")])
            #expect(try watch(node, #","start_revision":\#(versions[0])"#).lines(2)[1].contains("compact_revision"))
            #expect(node.client().request("GET", "/raw/a?at=\(versions[0])")?.text == "1")
        }
    }

    @Test func watchGetsPreviousValuesOrIsCancelled() throws {
        try withNode { node in
            _ = try node.put("a", "secret")
            let second = try node.put("a", "rotated")
            let fields = #","prev_kv":true,"start_revision":\#(second)"#
            #expect(try watch(node, fields).lines(2)[1].contains(#""value":"\#(base64("secret"))""#))
            #expect(node.client().request("DELETE", "/history?through=\(second)")?.status == 200)
            let line = try watch(node, fields).lines(2)[1]
            #expect(line.contains("compact_revision") && !line.contains(base64("secret")), "\(line)")
        }
    }

    @Test(.needsReleaseBuild) func previousValuesAreReadOnlyForTheWatchesThatAskForThem() throws {
        try withNode { node in
            for number in 0..<9 { try node.put("b\(number)", String(repeating: "x", count: 1 << 20)) }
            let second = #","prev_kv":true}}{"create_request":{"key":"Yg==","range_end":"Yw==""#
            let watch = try watch(node, second)
            _ = watch.lines(2)
            _ = try post(node, "kv/deleterange", #"{"key":"Yg==","range_end":"Yw=="}"#)
            #expect(watch.line()?.components(separatedBy: "DELETE").count == 10)
        }
    }

    @Test func watchReportsNoProgressBeforeItsStart() throws {
        try withNode { node in
            let later = #","progress_notify":true,"start_revision":1003}}{"create_request":{"key":"YQ==""#
            let watch = try watch(node, later + #","progress_notify":true,"watch_id":7"#)
            #expect(watch.lines(3)[2].contains(#""watch_id":"7""#))
        }
    }

    @Test func watchFromAFutureRevisionSkipsEarlierChanges() throws {
        try withNode { node in
            let first = try node.put("a", "") + 3
            let watch = try watch(node, #","start_revision":\#(first)"#)
            #expect(watch.line()?.hasSuffix(#""created":true}}"#) == true)
            while try node.put("a", "") < first {}
            #expect(watch.line()?.contains(#""mod_revision":"\#(first)""#) == true)
        }
    }

    @Test func messageOfManyPartsIsOneChunk() throws {
        try withNode { node in
            let watch = try watch(node, "", protocol: "1.1")
            _ = watch.lines(3)
            try node.put("a", String(repeating: "x", count: 500_000))
            let lines = watch.lines(3)
            #expect(Int(lines[0].dropLast(), radix: 16) == lines[1].utf8.count + 1)
            #expect(lines[1].utf8.count > 666_000)
            #expect(lines[2] == "\r")
        }
    }

    /// Patroni can interrupt only a stream whose connection is persistent.
    @Test func watchDoesNotAnnounceThatItsConnectionWillClose() throws {
        try withNode { node in
            let head = requestWatch(node, "", protocol: "1.1").head()
            #expect(head.contains("transfer-encoding: chunked"))
            #expect(!head.contains("connection: close"))
        }
    }

    @Test(.needsReleaseBuild) func silentWatchIsReleasedWhenItsClientLeaves() throws {
        try withNode { node in
            let watch = try watch(node, "")
            _ = watch.line()
            watch.client.closeOutput()
            try node.waitForWatchers(0)
        }
    }

    @Test func shutdownEndsAWatchWithAStreamError() throws {
        try withNode(stopsItself: true) { node in
            let watch = try watch(node, "")
            _ = watch.line()
            node.stop()
            #expect(watch.line()?.hasPrefix(#"{"error":{"code":14,"grpc_code":14,"http_code":503,"#) == true)
        }
    }
}
