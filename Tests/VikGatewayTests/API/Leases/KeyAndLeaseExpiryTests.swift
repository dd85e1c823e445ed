import Foundation
import Testing
import VikDB
import VikTestSupport

/// Expiring keys and leases, on a complete node.
@Suite(.ownThreads) struct KeyAndLeaseExpiryTests {
    private func withManualClock(_ body: (WatchedNode, ManualClock) throws -> Void) throws {
        let clock = ManualClock()
        try withNode(configure: { $0.expiryClock = { clock.read() } }) { try body($0, clock) }
    }

    /// A node does not count the time in which it could not accept renewals, as on a busy machine. Only that time is
    /// made up, so an expiry that is late for any other reason still fails.
    private static func waitForExpiry(_ node: WatchedNode, _ clock: ManualClock, until isOver: () -> Bool) throws {
        var added: UInt64 = 0
        try poll(for: "the expiry") {
            if isOver() { return () }
            let metrics = try #require(node.client().request("GET", "/metrics")).text
            let seconds = try #require(metrics.firstMatch(of: /\nvikdb_clock_standstill_seconds_total (\S+)/)).1
            let lost = UInt64(try #require(Double(seconds)) * 1_000)
            try clock.advance(milliseconds: lost - exchange(&added, with: lost))
            return nil
        }
    }

    private static func waitForEnd(of key: String, _ node: WatchedNode, _ clock: ManualClock) throws {
        try waitForExpiry(node, clock) { node.client().request("GET", "/raw/\(key)")?.status == 404 }
    }

    @Test func keyExpiresAfterItsTTL() throws {
        try withManualClock { node, clock in
            // No progress line may come between the two changes.
            let watch = node.watch("?prefix=k&progress=60")
            _ = try watch.begin()
            try node.write("PUT", "/kv/a2V5", #"{"value":"MQ==","ttl":1.9}"#)
            let value = try #require(node.client().request("GET", "/kv/a2V5"))
            #expect(value.text.contains(#","expires_in":2,"#), "\(value.text)")
            let page = try #require(node.client().request("GET", "/kv/range"))
            #expect(page.text.contains(#","expires_in":2}"#), "\(page.text)")
            #expect(node.client().request("GET", "/raw/key")?.headers["vik-expires-in"] == "2")
            try clock.advance(milliseconds: 1_800)
            #expect(node.client().request("GET", "/raw/key")?.status == 200)
            try clock.advance(milliseconds: 400)
            try Self.waitForEnd(of: "key", node, clock)
            #expect(
                watch.lines(2).last?.hasSuffix(#""changes":[{"op":"delete","key":"a2V5","reason":"expired"}]}"#) == true
            )
        }
    }

    @Test func putReplacesTheExpiryUnlessKeepTTLIsSet() throws {
        try withManualClock { node, clock in
            for key in ["a", "b", "c", "d"] { try node.write("PUT", "/raw/\(key)?ttl=1", "1") }
            try node.write("PUT", "/raw/a", "2")
            try node.write("PUT", "/raw/b?keep_ttl=true", "2")
            try node.write("PUT", "/raw/c?ttl=100", "2")
            // Its condition holds, and it sets no expiry.
            try node.write(
                "POST", "/kv/txn",
                #"{"if":[{"key":"ZA==","target":"exists","value":true}],"then":[{"op":"put","key":"ZA==","value":"Mg=="}]}"#
            )
            try clock.advance(milliseconds: 1_300)
            try Self.waitForEnd(of: "b", node, clock)
            let page = try #require(node.client().request("GET", "/kv/range?keys_only=true"))
            #expect(page.text.components(separatedBy: "\"key\"").count == 4, "\(page.text)")
            #expect(page.text.components(separatedBy: "expires_in").count == 2, "\(page.text)")
        }
    }

    /// Many expire at once, and none is missed.
    @Test(.needsReleaseBuild) func thousandsOfKeysWithTheSameTTLAllExpire() throws {
        try withManualClock { node, clock in
            for part in 0..<6 {
                let keys = (0..<1_000).map { Data("\(part)/\($0)".utf8).base64EncodedString() }
                let body =
                    #"{"keys":["\#(keys.joined(separator: "\",\""))"],"values":["#
                    + Array(repeating: "\"\"", count: 1_000).joined(separator: ",") + #"],"ttl":1}"#
                try node.write("POST", "/kv/batch", body)
            }
            try clock.advance(milliseconds: 1_300)
            try Self.waitForExpiry(node, clock) { Self.isEmpty(node) }
        }
    }

    private static func isEmpty(_ node: WatchedNode) -> Bool {
        node.client().request("GET", "/kv/range?count_only=true")?.text.contains("\"count\":0,") ?? false
    }

    @Test func leaseExpiresUnlessItIsRenewed() throws {
        try withManualClock { node, clock in
            let grant = try #require(node.client().request("POST", "/lease", #"{"ttl":1}"#))
            let id = try #require(grant.text.firstMatch(of: /"id":([0-9]+)/)?.1)
            #expect(grant.text == #"{"success":true,"id":\#(id),"ttl":1,"renew_in":0.333}"#)
            // No progress line may come between the two changes.
            let watch = node.watch("?key=lock&progress=60")
            _ = try watch.begin()
            try node.write("PUT", "/raw/lock?lease=\(id)", "me")
            #expect(node.client().request("GET", "/raw/lock")?.headers["vik-lease"] == "\(id)")
            // The second client learns who holds it.
            let rejected = node.client().request("PUT", "/raw/lock", "you", headers: ["If-None-Match: *"])
            #expect(rejected?.status == 412)
            #expect(rejected?.text.contains(#""lease":\#(id)"#) == true, "\(rejected?.text ?? "")")
            for _ in 0..<10 {
                try clock.advance(milliseconds: 200)
                let renewal = node.client().request("POST", "/lease/renew", #"{"ids":[\#(id),1]}"#)
                #expect(renewal?.text == #"{"success":true,"renewed":[\#(id)],"gone":[1],"renew_in":0.333}"#)
            }
            let state = try #require(node.client().request("GET", "/lease/\(id)"))
            #expect(state.text.hasPrefix(#"{"success":true,"id":\#(id),"ttl":1,"expires_in":1,"keys":["bG9jaw=="],"#))
            try clock.advance(milliseconds: 900)
            #expect(node.client().request("GET", "/raw/lock")?.status == 200)
            try clock.advance(milliseconds: 400)
            try Self.waitForEnd(of: "lock", node, clock)
            #expect(watch.lines(2).last?.contains(#""reason":"lease""#) == true)
            #expect(node.client().request("GET", "/lease")?.text.hasPrefix(#"{"success":true,"leases":[],"#) == true)
            let late = node.client().request("PUT", "/raw/lock?lease=\(id)", "me")
            #expect(late?.status == 404)
            #expect(late?.text.contains("lease_not_found") == true)
            #expect(node.client().request("GET", "/raw/lock")?.status == 404)
        }
    }

    @Test func revokingALeaseDeletesOnlyTheKeysStillAttached() throws {
        try withNode { node in
            let grants = (0..<3).compactMap { _ in node.client().request("POST", "/lease", #"{"ttl":600}"#)?.text }
            let ids = grants.compactMap { $0.firstMatch(of: /"id":([0-9]+)/)?.1 }
            try #require(ids.count == 3)
            for key in ["a", "b", "c"] { try node.write("PUT", "/raw/\(key)?lease=\(ids[0])", "1") }
            // One key moves to another lease, and one is detached.
            try node.write("PUT", "/raw/b?lease=\(ids[1])", "1")
            try node.write("PUT", "/raw/c", "1")
            let first = try #require(node.client().request("GET", "/lease?limit=2"))
            let next = try #require(first.text.firstMatch(of: /"next_path":"([^"]+)"/)?.1)
            #expect(
                node.client().request("GET", "\(next)")?.text.contains(#""leases":[{"id":\#(ids[2]),"ttl":600,"#)
                    == true)
            let end = node.client().request("DELETE", "/lease/\(ids[0])")
            #expect(end?.text.hasPrefix(#"{"success":true,"deleted":1,"version":"#) == true, "\(end?.text ?? "")")
            #expect(node.client().request("DELETE", "/lease/\(ids[0])")?.status == 404)
            let left = ["a", "b", "c"].map { node.client().request("GET", "/raw/\($0)")?.status }
            #expect(left == [404, 200, 200])
        }
    }

    @Test(
        .needsReleaseBuild,
        arguments: [
            ("PUT", "/kv/YQ==", #"{"value":"MQ==","ttl":0}"#, "\"ttl\" is not a number of seconds"),
            ("PUT", "/kv/YQ==", #"{"value":"MQ==","ttl":-1}"#, "\"ttl\" is not a number of seconds"),
            ("PUT", "/kv/YQ==", #"{"value":"MQ==","ttl":"60"}"#, "\"ttl\" is not a number of seconds"),
            ("PUT", "/kv/YQ==", #"{"value":"MQ==","ttl":999999999999999999999}"#, "\"ttl\" is not a number of seconds"),
            ("PUT", "/kv/YQ==", #"{"value":"MQ==","ttl":60,"lease":7}"#, "are mutually exclusive"),
            ("PUT", "/kv/YQ==", #"{"value":"MQ==","ttl":18446744073709551.999}"#, "\"ttl\" is not a number of seconds"),
            ("PUT", "/raw/a?ttl=1.500h", "1", "\"ttl\" is not a number of seconds"),
            ("PUT", "/raw/a?ttl=60s", "1", "\"ttl\" is not a number of seconds"),
            ("PUT", "/raw/a?ttl=.5", "1", "\"ttl\" is not a number of seconds"),
            ("PUT", "/raw/a?ttl=60&keep_ttl=true", "1", "are mutually exclusive"),
            ("PUT", "/raw/a?lease=0", "1", "\"lease\" is not the \"id\""),
            ("PUT", "/raw/a?tttl=60", "1", "unknown parameter \"tttl\""),
            ("POST", "/lease", "{}", "\"ttl\" is missing"),
            ("POST", "/lease/renew", #"{"ids":[]}"#, "\"ids\" is missing or empty"),
            ("POST", "/lease/renew", #"{"ids":["7"]}"#, "\"ids\"[0] is not the \"id\""),
            ("DELETE", "/lease/seven", "", "not a valid lease \"id\""),
        ])
    func invalidTTLsAndLeaseIDsAreRejected(_ method: String, _ target: String, _ body: String, _ message: String) throws
    {
        try withNode { node in
            let answer = try #require(node.client().request(method, target, body.isEmpty ? nil : body))
            let text = answer.text.replacing("\\\"", with: "\"")
            #expect(answer.status == 400, "\(text)")
            #expect(text.contains(message), "\(text)")
            #expect(text.contains("not_applied"), "\(text)")
            #expect(Self.isEmpty(node))
        }
    }
}
