import Foundation
import NIOCore
import Testing
import VikGateway
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// `POST /kv/txn`, and the deletion of ranges.
@Suite(.serialized, .ownThreads) struct GatewayTransactionTests {
    private static let limits = GatewayLimits()

    private static func parsed(_ body: String) throws -> TransactionRequest {
        try TransactionRequest(.init(string: body), limits)
    }

    @Test func everyKindOfConditionAndOperationIsParsed() throws {
        let request = try Self.parsed(
            #"""
            {"if": [{"key": "YQ==", "target": "version", "op": "==", "value": 18446744073709551615},
                    {"key": "YQ==", "target": "created", "op": "!=", "value": 0},
                    {"key": "YQ==", "target": "writes", "op": "<", "value": 3},
                    {"key": "YQ==", "target": "value", "op": ">", "value": "eA=="},
                    {"key": "YQ==", "target": "exists", "value": true},
                    {"key": "Yg==", "target": "exists", "op": "==", "value": false}],
             "then": [{"op": "get", "key": "YQ=="},
                      {"op": "put", "key": "YQ==", "value": "eA==", "previous": true},
                      {"op": "delete", "key": "Yg=="},
                      {"op": "delete_range", "prefix": "Yf8="},
                      {"op": "get", "key": "Yw=="}],
             "else": [{"op": "delete_range", "start_key": "YQ==", "end_key": "Yg=="}]}
            """#)
        let a = Array("a".utf8)
        let b = Array("b".utf8)
        #expect(
            request.transaction
                == Transaction(
                    conditions: [
                        .init(key: a, .number(.version, .equal, [.max])),
                        .init(key: a, .number(.created, .notEqual, [0])),
                        .init(key: a, .number(.writes, .less, [3])), .init(key: a, .value(.greater, Array("x".utf8))),
                        .init(key: a, .number(.version, .notEqual, [0])), .init(key: b, .number(.version, .equal, [0])),
                    ],
                    then: [
                        .put(key: a, value: Array("x".utf8)), .delete(key: b),
                        .deleteRange(start: a + [0xFF], end: b, limit: nil),
                    ], otherwise: [.deleteRange(start: a, end: b, limit: nil)]))
        #expect(
            request.reads(Self.limits).then == [
                .init(key: a, place: 0), .init(key: a, place: 0), .init(key: Array("c".utf8), place: 3),
            ])
    }

    @Test(arguments: [
        ("", "empty"), ("{}", "neither"), (#"{"if":[],"then":[]}"#, "neither"),
        (#"{"then":[{}]}"#, #""then"[0].op is missing"#),
        (#"{"then":[{"op":"move","key":"YQ=="}]}"#, "unknown"),
        (#"{"then":[{"op":"put","key":"YQ=="}]}"#, "value is missing"),
        (#"{"then":[{"op":"get","key":"YQ==","value":""}]}"#, #"has "value", which "get" does not take"#),
        (#"{"then":[{"op":"get","key":""}]}"#, "is empty"), (#"{"then":[{"op":"get","key":"Y"}]}"#, "Base64"),
        (#"{"then":[{"op":"delete_range"}]}"#, "no bounds"),
        (#"{"then":[{"op":"delete_range","prefix":""}]}"#, "no bounds"),
        (#"{"then":[{"op":"delete_range","prefix":"YQ==","end_key":"Yg=="}]}"#, "one or the other"),
        (#"{"if":[{"key":"YQ=="}],"then":[{"op":"get","key":"YQ=="}]}"#, #"lacks "value""#),
        (#"{"if":[{"key":"YQ==","value":1}],"then":[]}"#, "target is missing"),
        (#"{"if":[{"key":"YQ==","target":"version","value":"1"}],"then":[]}"#, "not a number"),
        (#"{"if":[{"key":"YQ==","target":"version","op":"=","value":1}],"then":[]}"#, "op is unknown"),
        (#"{"if":[{"key":"YQ==","target":"version","value":-1}],"then":[]}"#, "whole number"),
        (#"{"if":[{"key":"YQ==","target":"version","value":18446744073709551616}],"then":[]}"#, "whole number"),
        (#"{"if":[{"key":"YQ==","target":"exists","op":"<","value":true}],"then":[]}"#, "exists"),
        (#"{"if":[{"key":"YQ==","target":"value","value":true}],"then":[]}"#, "not a Base64 string"),
    ]) func invalidTransactionsAreRejectedWithAReason(body: String, mention: String) throws {
        let failure = #expect(throws: HTTPFailure.self) { try Self.parsed(body) }
        #expect(
            failure?.status == .badRequest && failure?.message.contains(mention) == true, "\(failure?.message ?? "")")
    }

    @Test(
        arguments: [
            ([1_000, 1_000, 0], nil), ([1_000, 1_000, 1], "-max-txn-operations"), ([1_001, 0, 0], "too many elements"),
            ([0, 0, 1_001], "too many elements"), ([0, 501, 500], "too many reads"),
        ] as [([Int], String?)])
    func transactionBeyondALimitGets413NamingIt(counts: [Int], mention: String?) throws {
        let get = #"{"op":"get","key":"YQ=="}"#
        let lists = zip([#"{"key":"YQ==","target":"version","value":1}"#, get, get], counts).map {
            Array(repeating: $0, count: $1).joined(separator: ",")
        }
        let body = #"{"if":[\#(lists[0])],"then":[\#(lists[1])],"else":[\#(lists[2])]}"#
        guard let mention else { return #expect(try Self.parsed(body).transaction.conditions.count == 1_000) }
        let failure = #expect(throws: HTTPFailure.self) { try Self.parsed(body) }
        #expect(failure?.status == .contentTooLarge)
        #expect(failure?.message.contains(mention) == true)
    }

    @Test func conditionsChooseTheBranchAndOnlyWritesNeedTheLeader() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let create =
                #"{"if":[{"key":"YQ==","target":"exists","value":false}],"then":[{"op":"put","key":"YQ==","value":"eA=="}]}"#
            let first = try #require(client.request("POST", "/kv/txn", create))
            #expect(first.text == #"{"success":true,"succeeded":true,"version":2,"results":[{"op":"put"}]}"#)
            let second = try #require(client.request("POST", "/kv/txn", create))
            #expect(second.text == #"{"success":true,"succeeded":false,"version":3,"results":[]}"#)
            // Any node serves a read-only transaction, and reports the index.
            gateway.service.status = ScriptedService.follower(of: "10.0.0.9:8080")
            let read = #"{"if":[{"key":"YQ==","target":"version","value":2}],"then":[{"op":"get","key":"YQ=="}]}"#
            #expect(client.request("POST", "/kv/txn", read)?.status == 200)
            // A transaction with only conditions is a read too.
            for (version, holds) in [(2, true), (1, false)] {
                let question = #"{"if":[{"key":"YQ==","target":"version","value":\#(version)}]}"#
                #expect(
                    client.request("POST", "/kv/txn", question)?.text
                        == #"{"success":true,"succeeded":\#(holds),"index":3,"results":[]}"#)
            }
            #expect(gateway.service.consistencies == [.linearizable, .linearizable, .linearizable])
            let redirected = try #require(client.request("POST", "/kv/txn", create))
            #expect(redirected.status == 307)
            #expect(redirected.headers["location"] == "http://10.0.0.9:8080/kv/txn")
            #expect(redirected.json["code"] as? String == "not_leader")
        }
    }

    @Test func rangeDeleteIsPaginatedAndRequiresBoundsOrAll() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            gateway.service.fill([[97]: [], [97, 1]: [], [97, 2]: [], [98]: []])
            let first = try #require(client.request("DELETE", "/kv/range?prefix=a&limit=2"))
            #expect(first.status == 200)
            #expect(first.json["deleted"] as? Int == 2)
            #expect(first.json["more"] as? Bool == true)
            let path = try #require(first.json["next_path"] as? String)
            let second = try #require(client.request("DELETE", path))
            #expect(second.json["deleted"] as? Int == 1, "\(second.text)")
            #expect(second.json["more"] == nil, "\(second.text)")
            #expect(Set(gateway.service.contents.keys) == [[98]])
            for target in ["/kv/range", "/kv/range?prefix=", "/kv/range?start=&limit=3"] {
                let rejected = try #require(client.request("DELETE", target))
                #expect(rejected.status == 400, "\(rejected.text)")
                #expect(rejected.json["outcome"] as? String == "not_applied", "\(rejected.text)")
            }
            #expect(client.request("DELETE", "/kv/range?all=true")?.json["deleted"] as? Int == 1)
        }
    }

    /// A transaction that has taken effect never gets "try again", however little response memory is left.
    @Test func appliedTransactionOmitsValuesThatExceedResponseMemory() async throws {
        var options = GatewayOptions()
        options.maxUnsentBytes = 9 << 20
        try await GatewayHarness.run(options) { gateway in
            let value = StoredValue(bytes: [UInt8](repeating: 7, count: 9 << 20), version: 1)
            gateway.service.transactionReads = [.value(value)]
            let body = #"{"then":[{"op":"put","key":"YQ==","value":"eA=="},{"op":"get","key":"Yg=="}]}"#
            let answer = try #require(gateway.client().request("POST", "/kv/txn", body))
            #expect(
                answer.text
                    == #"{"success":true,"succeeded":true,"version":2,"results":[{"op":"put"},{"op":"get","omitted":true}]}"#
            )
        }
    }

    /// Every node would have to skip over the keys already deleted in that range.
    @Test func deletingARangeFullOfTombstonesIsRejected() async throws {
        try await GatewayHarness.run { gateway in
            let client = gateway.client()
            let body = #"{"then":[{"op":"delete_range","prefix":"YQ=="}]}"#
            #expect(client.request("POST", "/kv/txn", body)?.status == 200)
            var page = RangePage(items: [], next: [98])
            gateway.service.dictated = .served(.page(page), index: 5)
            let rejected = try #require(client.request("POST", "/kv/txn", body))
            #expect(rejected.status == 429, "\(rejected.text)")
            #expect(rejected.json["outcome"] as? String == "not_applied", "\(rejected.text)")
            #expect(gateway.service.writes == 1)
            // With too many keys to delete, the transaction still proceeds, because the other branch may be taken.
            page.count = WireLimits.maxOperationsPerCommand + 1
            gateway.service.dictated = .served(.page(page), index: 5)
            gateway.service.hold()
            client.send("POST /kv/txn HTTP/1.1\r\nHost: a\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body)
            try await eventually { gateway.service.heldCount == 1 }
            gateway.service.dictated = nil
            gateway.service.release()
            try await eventually { gateway.service.writes == 2 }
        }
    }
}
