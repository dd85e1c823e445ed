import Foundation
import Testing
import VikDB
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// Reading and forgetting earlier states, on a real node.
@Suite(.serialized, .ownThreads) struct HistoryRouteTests {
    private func get(_ node: WatchedNode, _ target: String) throws -> HTTPAnswer {
        try #require(node.client().request("GET", target))
    }

    /// The items of all pages, as "key op value".
    private func list(_ node: WatchedNode, _ target: String) throws -> [String] {
        let response = try get(node, target)
        let items = try #require(response.json["items"] as? [[String: Any]], "\(response.text)").map { item in
            let key = item["key"] as? String
            let value = item["value"] as? String
            return [key, value].compactMap { $0.flatMap { Data(base64Encoded: $0) } }
                .map { String(decoding: $0, as: UTF8.self) }.joined(separator: "=")
        }
        return try items + ((response.json["next_path"] as? String).map { try list(node, $0) } ?? [])
    }

    @Test func pagesOfAnEarlierStateIgnoreLaterWrites() throws {
        try withNode { node in
            let point = try ["a/1", "a/2", "a/3"].map { try node.put($0, "old") }[2]
            try node.write("DELETE", "/raw/a/2")
            for key in ["a/3", "a/4"] { try node.put(key, "new") }
            #expect(try list(node, "/kv/range?prefix=a/&limit=1&at=\(point)") == ["a/1=old", "a/2=old", "a/3=old"])
            #expect(try get(node, "/raw/a/2?at=\(point)").text == "old")
            #expect(try get(node, "/raw/a/4?at=\(point)").status == 404)
            let all = ["a/1=old", "a/2", "a/2=old", "a/3=new", "a/3=old", "a/4=new"]
            #expect(try list(node, "/history?prefix=a/&limit=1") == all)
            #expect(try list(node, "/history?prefix=a/&deleted=true") == ["a/2"])
            try node.put("a/3", "old")
            #expect(try list(node, "/history/diff?prefix=a/&limit=1&since=\(point)") == ["a/2", "a/4=new"])
        }
    }

    @Test func touchesAndDeletesOfMissingKeysAreNotChanges() throws {
        try withNode { node in
            try node.write("DELETE", "/raw/k")
            let version = try node.write("PUT", "/raw/k?ttl=500", "v")
            try node.write(
                "POST", "/kv/txn", #"{"then":[{"op":"touch","key":"aw==","ttl":900,"version":\#(version)}]}"#)
            #expect(try list(node, "/history?key=k") == ["k=v"])
            #expect(try get(node, "/kv/aw?at=\(version)").json["expires_in"] as? Int ?? 0 <= 500)
        }
    }

    /// The node's clock shows 2027-01-15T08:00:00Z until the test changes `seconds`.
    private func withClockedNode(_ body: (WatchedNode, _ seconds: Shared<UInt64>) throws -> Void) throws {
        let seconds = Shared<UInt64>(1_800_000_000)
        try withNode {
            // The node reads one clock after the other. They must agree, or time would seem set rather than passed.
            let reading = Shared(seconds.value)
            $0.wallClock = {
                reading.change { $0 = seconds.value }
                return UnixTime(seconds: reading.value)
            }
            $0.steadyClock = { MonotonicInstant(nanoseconds: reading.value * 1_000_000_000) }
        } _: { node in
            try body(node, seconds)
        }
    }

    @Test func readOfThePastReportsTheTimeThatIsLeftNow() throws {
        try withNode { node in
            try node.write("PUT", "/raw/s/long?ttl=500", "v")
            let version = try node.write("PUT", "/raw/s/short?ttl=1", "v")
            try poll(for: "the expiry") { try get(node, "/raw/s/short").status == 404 ? () : nil }
            let items = try get(node, "/kv/range?prefix=s/&at=\(version)").json["items"] as? [[String: Any]]
            let left = try #require(items).map { $0["expires_in"] as? Int ?? -1 }
            #expect(left.count == 2 && 1..<500 ~= left[0] && left[1] == 0, "\(left)")
            #expect(try get(node, "/kv/\(base64("s/short"))?at=\(version)").json["expires_in"] as? Int == 0)
        }
    }

    @Test(arguments: [
        "/raw/a/k?at=", "/raw/a/?at=", "/kv/range?prefix=a/&at=", "/history?prefix=a/&at=",
        "/history?key=a/k&since=", "/history/diff?prefix=a/&since=",
    ])
    func timeWithAFractionIsRejectedOnlyIfTheKeysChangedInItsSecond(target: String) throws {
        try withClockedNode { node, seconds in
            try node.put("a/k", "first")
            seconds.change { $0 += 1 }
            try node.put("other", "")
            seconds.change { $0 += 1 }
            let changes = try ["good", "bad"].map { try node.put("a/k", $0) }
            for time in ["2027-01-15T08:00:01.250Z", "2027-01-15T08:00:02.000Z", "@1800000003.5"] {
                #expect(try get(node, target + time).status == 200, "\(time)")
            }
            for time in ["2027-01-15T08:00:02.250Z", "2027-01-15T09:00:02.000001%2B01", "@1800000002.5"] {
                let response = try get(node, target + time)
                let candidates = try #require(response.json["candidates"] as? [UInt64], "\(response.text)")
                #expect(response.status == 400 && candidates.dropFirst() == changes[...])
                #expect(try get(node, "/raw/a/k?at=\(candidates[0])").text == "first")
            }
        }
    }

    @Test(arguments: ["", ".5"], ["", ".5"])
    func diffAcrossAClockThatWasSetBackIsRejected(sinceFraction: String, atFraction: String) throws {
        try withClockedNode { node, seconds in
            for (time, value) in [
                (1_800_000_000, "a"), (1_800_000_002, "b"), (1_700_000_000, "c"), (1_700_000_002, "d"),
            ] {
                seconds.change { $0 = numericCast(time) }
                try node.put("k", value)
            }
            let since = "@1700000001" + sinceFraction
            let at = "@1800000001" + atFraction
            #expect(try [since, at].map { try get(node, "/raw/k?at=" + $0).text } == ["c", "a"])
            let response = try get(node, "/history/diff?key=k&since=\(since)&at=\(at)")
            #expect(response.status == 410 && response.text.contains("clock was wrong"), "\(response.text)")
        }
    }

    @Test func fractionIsRejectedForAChangeBeyondTheFirstPageOfHistory() throws {
        try withClockedNode { node, seconds in
            for batch in 0..<30 {
                let keys = (0..<1_000).map { base64("a/\(batch)/\($0)") }
                try node.write("POST", "/kv/batch", #"{"keys":\#(keys),"values":\#(keys.map { _ in "" })}"#)
            }
            seconds.change { $0 += 1 }
            try node.put("a/z", "")
            #expect(try get(node, "/kv/range?prefix=a/&limit=1&at=@1800000001.5").status == 400)
            #expect(try get(node, "/kv/range?start=a/&end=a/y&limit=1&at=@1800000001.5").status == 200)
        }
    }

    @Test(arguments: ["T09:00:01%2B01", "%2009:00:01%20%2B0100", "%2007:00:01%20-01:00"])
    func zoneMayFollowASpaceOrLackItsMinutes(time: String) throws {
        try withClockedNode { node, seconds in
            for value in ["first", "second"] {
                try node.put("k", value)
                seconds.change { $0 += 1 }
            }
            #expect(try get(node, "/raw/k?at=2027-01-15" + time).text == "first")
        }
    }

    @Test func readAtATimeExcludesWritesInThatSecond() throws {
        try withClockedNode { node, seconds in
            for value in ["first", "second"] {
                try node.put("k", value)
                seconds.change { $0 += 10 }
            }
            let values = try ["08:00:01Z", "08:00:10Z", "09:00:10.000%2B01:00", "08:00:11Z"].map {
                try get(node, "/raw/k?at=2027-01-15T\($0)").text
            }
            #expect(values == ["first", "first", "first", "second"])
            #expect(try get(node, "/raw/k?at=2027-01-15T09:00:00%2B0100").status == 404)
            #expect(try get(node, "/history?key=k").json["oldest_time"] as? String == "2027-01-15T08:00:01Z")
            #expect(try get(node, "/history?key=k&limit=1").text.contains(#""time":"2027-01-15T08:00:10Z""#))
        }
    }

    @Test func noRouteServesAForgottenValue() throws {
        try withNode { node in
            try node.put("a", "")
            let leaked = try node.put("k", "secret")
            let pinned = try #require(try get(node, "/kv/range?snapshot=true&limit=1").json["next_path"] as? String)
            let rotated = try node.put("k", "rotated")
            #expect(node.client().request("DELETE", "/history?through=\(rotated + 99)")?.status == 400)
            #expect(node.client().request("DELETE", "/history?through=\(rotated)")?.status == 200)
            for target in [
                "/raw/k?at=\(leaked)", "/kv/range?at=\(leaked)", "/history/diff?key=k&since=\(leaked)", pinned,
            ] {
                #expect(try get(node, target).status == 410, "\(target)")
            }
            #expect(node.watch("?key=k&since=\(leaked - 1)").head().hasPrefix("http/1.1 410"))
            #expect(try list(node, "/history?key=k") == ["k=rotated"])
        }
    }

    @Test(.needsReleaseBuild) func forgettingEndsNoWatchOfAnUntouchedKey() throws {
        try withNode { node in
            let watch = node.watch("?key=quiet")
            _ = try watch.begin()
            for round in 0..<100 {
                let version = try (0..<3).map { _ in try node.put("busy", "") }[2]
                #expect(node.client().request("DELETE", "/history?through=\(version)")?.status == 200)
                let written = try node.put("quiet", "\(round)")
                var line = watch.line()
                while line?.contains("progress") == true { line = watch.line() }
                try #require(line?.contains(#""id":\#(written)"#) == true, "\(line ?? "")")
            }
        }
    }

    @Test func laterPageIsRejectedIfItsHistoryHasBecomeShorter() throws {
        try withNode { node in
            let versions = try ["1", "2", "3"].map { try node.put("k", $0) }
            let next = try #require(try get(node, "/history?key=k&limit=1").json["next_path"] as? String)
            #expect(node.client().request("DELETE", "/history?through=\(versions[2])")?.status == 200)
            #expect(try get(node, next).status == 410)
        }
    }

    @Test func differenceNamesTheTokenThatMadeTheChange() throws {
        try TokenNode.run { node in
            let first = try node.create("first", "write:a/", "history:a/")
            let second = try node.create("second", "write:a/", "read:a/")
            let since = try #require(try node.send("PUT", "/raw/a/deleted", "1", as: second).json["version"] as? Int)
            for token in [first, second] { try node.send("DELETE", "/raw/a/deleted", as: token) }
            try node.send("PUT", "/raw/a/touched?ttl=500", "1", as: first)
            let touch = #"{"then":[{"op":"touch","key":"YS90b3VjaGVk","ttl":900,"any_version":true}]}"#
            #expect(try node.status("POST", "/kv/txn", touch, as: second) == 200)
            let items = try node.send("GET", "/history/diff?prefix=a/&since=\(since)", as: first).json["items"]
            #expect((items as? [[String: Any]])?.map { $0["token"] as? String } == ["first", "first"])
        }
    }

    @Test func nodeWithoutHistoryServesOnlyThePresent() throws {
        try withNode {
            $0.engine.history = nil
        } _: { node in
            let versions = try ["1", "2"].map { try node.put("k", $0) }
            #expect(try versions.map { try get(node, "/raw/k?at=\($0)").status } == [410, 200])
        }
    }

    @Test(
        .needsReleaseBuild,
        arguments: [
            "/history", "/history?key=", "/history?key=k&prefix=k", "/history/diff?key=k", "/history?key=k&since=5m",
            "/history?key=k&since=2&at=1", "/raw/k?at=-1", "/raw/k?at=2027-02-30T00:00:00Z", "/raw/k?at=1&wait=1",
            "/raw/k?at=99999999999999999999", "/history?key=k&since=2027-01-02T00:00:00Z&at=2027-01-01T00:00:00Z",
        ])
    func malformedRequestIsRejected(target: String) throws {
        try withNode { node throws in #expect(try get(node, target).status == 400) }
    }

    @Test func historyNeedsItsOwnRightAndNamesDeletedTokens() throws {
        try TokenNode.run { node in
            let writer = try node.create("ci", "read:a/", "write:a/")
            let auditor = try node.create("audit", "history:a/")
            let version = try #require(try node.send("PUT", "/raw/a/k", "1", as: writer).json["version"] as? Int)
            for target in ["/history?prefix=a/", "/raw/a/k?at=\(version)", "/kv/range?prefix=a/&at=\(version)"] {
                #expect(try [writer, auditor].map { try node.status("GET", target, as: $0) } == [403, 200])
            }
            #expect(try node.status("GET", "/raw/a/k", as: auditor) == 200)
            #expect(try node.status("GET", "/history?prefix=a", as: auditor) == 403)
            #expect(try node.status("DELETE", "/history?through=1", as: auditor) == 403)
            #expect(try node.status("POST", "/v3/kv/compaction", #"{"revision":1}"#, as: auditor) == 403)
            try node.send("DELETE", "/raw/a/k", as: TokenNode.root)
            try node.send("DELETE", "/auth/tokens/ci", as: node.admin)
            let items = try node.send("GET", "/history?key=a/k", as: auditor).json["items"] as? [[String: Any]]
            #expect(items?.map { $0["token"] as? String } == ["(root)", "ci"])
        }
    }
}
