import Foundation
import NIOCore
import Testing
import VikGateway
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Every failure under `/v3` has etcd's shape. `make etcd-check` compares the successes with a real etcd.
@Suite struct EtcdErrorTests {
    private func withGateway(
        _ options: GatewayOptions = GatewayOptions(), _ body: (ScriptedService, EmbeddedClient) throws -> Void
    ) throws {
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.status.level = .newest
            try body(gateway.service, gateway.client())
        }
    }

    private func code(of response: HTTPAnswer?) throws -> Int {
        let json = try #require(response).json
        #expect(json["error"] as? String == json["message"] as? String)
        #expect(json["success"] == nil)
        return try #require(json["code"] as? Int, "\(json)")
    }

    private static let put = #"{"key":"YQ=="}"#
    private static let range = #"{"key":"YQ==","range_end":"Yg=="}"#

    @Test(arguments: [
        ("kv/put", "{", 3), ("kv/put", "{}", 3), ("kv/put", #"{"key":"!"}"#, 3), ("kv/put", put + "x", 3),
        ("kv/put", #"{"key":"YQ==","lease":1.5}"#, 3), ("kv/put", #"{"key":"YQ==","prev_kv":"yes"}"#, 3),
        ("kv/put", #"{"x":\#(String(repeating: "[", count: 100_000))"#, 3),
        ("kv/put", #"{"key":"YQ==","x":[\#(String(repeating: "0,", count: 50_000))0]}"#, 3),
        ("kv/range", #"{"key":"YQ==","sort_order":3}"#, 3), ("kv/txn", #"{"success":[{}]}"#, 3),
        ("kv/txn", #"{"success":[{"request_put":\#(put)},{"request_delete_range":\#(put)}]}"#, 3),
        ("kv/txn", #"{"success":[{"request_put":\#(put)},{"request_put":\#(put)}]}"#, 3),
        ("kv/txn", #"{"success":[{"request_range":{"key":"YQ==","revision":1}}]}"#, 11),
        ("kv/txn", #"{"compare":[\#(String(repeating: range + ",", count: 16) + range)]}"#, 8),
        ("maintenance/alarm", #"{"action":"ACTIVATE"}"#, 12), ("lock/lock", "{}", 3), ("lock/unlock", "{}", 3),
        ("watch", #"{"cancel_request":{"watch_id":3}}"#, 12), ("watch", #"{"progress_request":{}}"#, 12),
        ("watch", String(repeating: #"{"create_request":\#(put)}"#, count: 65), 8),
        ("lease/grant", #"{"TTL":"9223372036854775807"}"#, 11),
        ("lease/keepalive", #"{"ID":1}{"ID":2}"#, 12), ("watch", "{}", 3),
        ("kv/compaction", #"{"revision":-1}"#, 11), ("election/leader", "{}", 12),
        ("auth/authenticate", #"{"name":"root"}"#, 9),
    ])
    func malformedOrUnsupportedRequestChangesNothing(route: String, body: String, expected: Int) throws {
        try withGateway { service, client throws in
            #expect(try code(of: client.request("POST", "/v3/" + route, body)) == expected)
            #expect(service.writes == 0)
        }
    }

    @Test(arguments: ["/v3", "/v3beta", "/v3alpha", "http://localhost/v3"])
    func everyPrefixAcceptsEverySpelling(prefix: String) throws {
        try withGateway { service, client in
            let body = #"{"key":"-w","value":"+w==","lease":null,"prevKv":false,"later":[{"a":-1e3},null,"x",true]}"#
            let form = "application/x-www-form-urlencoded"
            #expect(client.request("POST", prefix + "/kv/put?x=1", body, contentType: form)?.status == 200)
            #expect(service.contents[[0xFB]]?.bytes == [0xFB])
        }
    }

    @Test(arguments: [
        ("GET", "Accept: */*", 12), ("POST", "Origin: https://example.com", 7), ("POST", "Content-Encoding: gzip", 3),
        ("POST", "Expect: more", 3), ("POST", "If-Match: *", 3), ("POST", "Content-Length: 99999999", 3),
    ])
    func errorsBeforeTheHandlerHaveTheSameShape(method: String, header: String, expected: Int) throws {
        try withGateway { _, client throws in
            #expect(try code(of: client.request(method, "/v3/kv/put", headers: [header])) == expected)
        }
    }

    @Test func nativeErrorsKeepTheirShapeOnTheSameConnection() throws {
        try withGateway { _, client throws in
            #expect(try code(of: client.request("POST", "/v3/kv/put", "{}")) == 3)
            #expect(client.request("GET", "/raw/a")?.code == "key_not_found")
        }
    }

    @Test(arguments: [
        (AnyOutcome.notApplied(.noQuorum), 14), (.unknown(.timedOut), 14), (.notApplied(.diskFull), 8),
        (.notApplied(.engineBehind), 8), (.notApplied(.notLeader(leader: APIAddress("10.0.0.7:8080"))), 14),
    ])
    func rejectionsAreNeverRedirects(outcome: AnyOutcome, expected: Int) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.status = ScriptedService.follower(of: "10.0.0.7:8080")
            gateway.service.status.level = .newest
            gateway.service.dictated = outcome
            let client = try gateway.client()
            client.send("POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n\r\n" + Self.put)
            gateway.advance(by: .seconds(10))
            #expect(try code(of: client.response()) == expected)
        }
    }

    @Test(arguments: [Rejection.overloaded, .engineBehind, .diskFull])
    func keepAliveThatCannotBeServedIsUnavailable(rejection: Rejection) throws {
        try withGateway { service, client throws in
            service.dictated = .notApplied(rejection)
            #expect(try code(of: client.request("POST", "/v3/lease/keepalive", #"{"ID":1}"#)) == 14)
        }
    }

    @Test func previousValueIsNeverSilentlyOmitted() throws {
        try withGateway { service, client throws in
            service.transactionReads = [.omitted]
            let response = client.request("POST", "/v3/kv/put", #"{"key":"YQ==","prev_kv":true}"#)
            #expect(try code(of: response) == 14)
            #expect(response?.error.hasPrefix("the request has run") == true)
        }
    }

    @Test func guardThatKeepsFailingIsNotReportedAsAFailedComparison() throws {
        try withGateway { service, client throws in
            service.dictated = .written(version: 9, result: .decided(Decision(.otherwise), []))
            let body = #"{"compare":[{"key":"YQ==","target":"LEASE"}],"success":[{"request_put":\#(Self.put)}]}"#
            #expect(try code(of: client.request("POST", "/v3/kv/txn", body)) == 14)
            #expect(service.consistencies.count == 32)
        }
    }

    @Test func serializableReadIsStaleUnlessAForwardedWriteIsStillUnapplied() throws {
        try withGateway { service, client in
            for lead in [0, 1] as [LogIndex] {
                service.status.forwardedIndex = service.status.appliedIndex + Int(lead)
                #expect(client.request("POST", "/v3/kv/range", #"{"key":"YQ==","serializable":true}"#)?.status == 200)
            }
            #expect(service.consistencies == [.stale, .linearizable])
        }
    }

    @Test func clusterBelowLevel6ReportsUnimplementedUnlessCatchingUp() throws {
        try withGateway { service, client throws in
            service.status.level = .cleanup
            #expect(try code(of: client.request("POST", "/v3/kv/range", Self.put)) == 12)
            service.status.isCatchingUp = true
            #expect(try code(of: client.request("POST", "/v3/kv/range", Self.put)) == 14)
        }
    }

    @Test(arguments: [
        ("kv/txn", #"{"success":[{"request_range":\#(range)}]}"#), ("kv/txn", #"{"compare":[\#(range)]}"#),
        ("kv/deleterange", #"{"key":"YQ==","range_end":"Yg==","prev_kv":true}"#), ("lease/grant", #"{"TTL":5,"ID":7}"#),
    ])
    func chosenIDsAndRangesInTransactionsNeedLevel8(route: String, body: String) throws {
        try withGateway { service, client throws in
            service.status.level = .tokens
            #expect(try code(of: client.request("POST", "/v3/" + route, body)) == 12)
            #expect(service.writes == 0)
        }
    }

    @Test func base64MayHaveLineBreaks() throws {
        try withGateway { service, client in
            #expect(client.request("POST", "/v3/kv/put", #"{"key":"YQ==\n","value":"eHh4\r\neA==\n"}"#)?.status == 200)
            #expect(service.contents[[0x61]]?.bytes == Array("xxxx".utf8))
        }
    }

    @Test func fullDiskIsAnAlarmThatCannotBeCleared() throws {
        try withGateway { service, client throws in
            #expect(client.request("POST", "/v3/maintenance/alarm", "{}")?.json["alarms"] == nil)
            service.status.isDiskFull = true
            #expect(client.request("POST", "/v3/maintenance/alarm", "{}")?.text.contains("NOSPACE") == true)
            #expect(try code(of: client.request("POST", "/v3/maintenance/alarm", #"{"action":"DEACTIVATE"}"#)) == 9)
        }
    }

    @Test func disabledEtcdRoutesAreNotFound() throws {
        var options = GatewayOptions()
        options.servesEtcdRoutes = false
        try withGateway(options) { _, client in
            #expect(client.request("POST", "/v3/kv/put", Self.put)?.code == "path_not_found")
            #expect(client.request("GET", "/version")?.code == "path_not_found")
        }
    }

    @Test func everyWatchEndsAtANodeThatWillDeliverNoMoreChanges() throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.status.level = .newest
            gateway.service.dictated = .served(.changes(ChangeBatch(through: 8)), index: 8)
            let client = try gateway.client()
            let body = #"{"create_request":{"key":"YQ=="}}"#
            client.send(Array("POST /v3/watch HTTP/1.0\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)".utf8))
            gateway.service.dictated = .notServed(.noQuorum)
            gateway.advance(by: .seconds(1))
            try #require(client.receiveMore() && !client.isClosed)

            gateway.service.status.endsWatches = true
            gateway.advance(by: .seconds(1))

            for _ in 0..<10 { _ = client.receiveMore() }
            #expect(client.isClosed)
        }
    }

    private static func watch(at gateway: EmbeddedGateway, fields: String = "", header: String = "") throws
        -> EmbeddedClient
    {
        let client = try gateway.client()
        let body = #"{"create_request":{"key":"YQ=="\#(fields)}}"#
        client.send(
            Array("POST /v3/watch HTTP/1.0\r\n\(header)Content-Length: \(body.utf8.count)\r\n\r\n\(body)".utf8))
        return client
    }

    @Test(arguments: ["", #","progress_notify":true"#], [Rejection.noQuorum, .notReady("it has not joined")])
    func watchThatBeginsDuringAnOutageWaitsForItsEnd(fields: String, rejection: Rejection) throws {
        var options = GatewayOptions()
        options.longAnswerTimeout = .seconds(40)
        try EmbeddedGateway.run(options) { gateway in
            gateway.service.dictated = .notServed(rejection)
            let client = try Self.watch(at: gateway, fields: fields)
            gateway.advance(by: .seconds(100))
            try #require(!client.receiveMore() && !client.isClosed)

            gateway.service.dictated = .served(.changes(ChangeBatch(through: 8)), index: 8)
            gateway.advance(by: .seconds(1))

            while client.receiveMore() {}
            #expect(String(decoding: client.received, as: UTF8.self).contains(#""created":true"#))
        }
    }

    @Test(arguments: [false, true]) func watchDoesNotWaitForALeaderItRequiresOrAtARemovedNode(asks: Bool) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.dictated = .notServed(.noQuorum)
            let client = try Self.watch(at: gateway, header: asks ? "Grpc-Metadata-Hasleader: true\r\n" : "")
            gateway.service.status.endsWatches = !asks
            gateway.advance(by: .seconds(1))
            #expect(client.response()?.status == 503)
        }
    }

    @Test(arguments: [false, true]) func watchWithoutAMajorityEndsOnlyIfItAskedForALeader(asks: Bool) throws {
        try EmbeddedGateway.run { gateway in
            gateway.service.status.level = .newest
            gateway.service.dictated = .served(.changes(ChangeBatch(through: 8)), index: 8)
            let client = try gateway.client()
            let body = #"{"create_request":{"key":"YQ=="}}"#
            let header = asks ? "Grpc-Metadata-Hasleader: true\r\n" : ""
            client.send(
                Array("POST /v3/watch HTTP/1.0\r\n\(header)Content-Length: \(body.utf8.count)\r\n\r\n\(body)".utf8))
            gateway.service.dictated = .notServed(.noQuorum)
            gateway.advance(by: .seconds(100))
            while client.receiveMore() {}
            let stream = String(decoding: client.received, as: UTF8.self)
            #expect(stream.contains(#""created":true"#), "\(stream)")
            #expect(stream.contains("no leader") == asks && client.isClosed == asks, "\(stream)")
        }
    }
}
