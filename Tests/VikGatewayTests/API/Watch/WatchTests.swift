import Foundation
import Logging
import Testing
import VikTestSupport
import VikWire

/// Watchers, on a complete node.
@Suite(.needsReleaseBuild, .ownThreads) struct WatchTests {
    @Test func eachEntryBecomesOneLineOfMatchingChanges() throws {
        try withNode { node in
            let all = node.watch("")
            let some = node.watch("?prefix=a&prefix=ab&key=c")
            let keys = node.watch("?prefix=a&keys_only=true")
            #expect(try all.begin() == some.begin())
            _ = try keys.begin()
            let first = try node.put("a1", "1")
            let second = try node.put("b", "2")
            let third = try node.write(
                "POST", "/kv/batch",
                #"{"keys":["YWI=","Yg==","Yw=="],"values":["Mw==","NA==","NQ=="]}"#
            )
            let fourth = try node.write("DELETE", "/kv/YWI=")
            let a1 = #"{"op":"put","key":"YTE=","value":"MQ=="}"#
            let ab = #"{"op":"put","key":"YWI=","value":"Mw=="}"#
            let b = #"{"op":"put","key":"Yg==","value":"NA=="}"#
            let c = #"{"op":"put","key":"Yw==","value":"NQ=="}"#
            let noAB = #"{"op":"delete","key":"YWI=","reason":"delete"}"#
            #expect(
                all.lines(4) == [
                    Self.change(first, a1), Self.change(second, #"{"op":"put","key":"Yg==","value":"Mg=="}"#),
                    Self.change(third, ab, b, c), Self.change(fourth, noAB),
                ])
            #expect(some.lines(3) == [Self.change(first, a1), Self.change(third, ab, c), Self.change(fourth, noAB)])
            #expect(
                keys.lines(3) == [
                    Self.change(first, #"{"op":"put","key":"YTE="}"#),
                    Self.change(third, #"{"op":"put","key":"YWI="}"#),
                    Self.change(fourth, noAB),
                ])
        }
    }

    /// A transaction's effects can be reported long afterwards.
    @Test func watchReportsEveryEffectOfAPastTransaction() throws {
        try withNode { node in
            let start = try node.put("a", "1")
            _ = try node.put("b", "2")
            let both = try node.write(
                "POST", "/kv/txn",
                """
                {"if": [{"key": "eA==", "target": "exists", "value": true}], "else": [
                    {"op": "delete_range", "all": true}, {"op": "put", "key": "eA==", "value": "MQ=="}]}
                """
            )
            let watch = node.watch("?since=\(start)")
            _ = try watch.begin()
            #expect(
                watch.lines(2).last
                    == Self.change(
                        both, #"{"op":"delete","key":"YQ==","reason":"delete"}"#,
                        #"{"op":"delete","key":"Yg==","reason":"delete"}"#, #"{"op":"put","key":"eA==","value":"MQ=="}"#
                    ))
        }
    }

    @Test func watchResumesAfterAValidIDAndOtherwiseIsGoneOrReset() throws {
        try withNode { node in
            let cluster = try node.watch("").begin().cluster
            let ids = try (0..<300).map { try node.put("k", "\($0)") }
            for (query, first) in [("since=\(ids[99])", 100), ("since=\(ids[298])&cluster=\(cluster)", 299)] {
                let watch = node.watch("?\(query)")
                #expect(try watch.begin().id == ids[first - 1])
                let lines = watch.lines(300 - first)
                #expect(lines.map { Self.id(of: $0) } == ids[first...].map { $0 })
            }
            // A watch cannot resume from a future id, or from another cluster's.
            for query in ["since=\(ids[299] + 5)", "since=\(ids[99])&cluster=00000000000000ff"] {
                let answer = node.client().request("GET", "/kv/watch?\(query)")
                #expect(answer?.status == 410)
                #expect(answer?.text.contains(#""code":"gone""#) == true, "\(answer?.text ?? "")")
                let watch = node.watch("?\(query)&initial=true&keys_only=true")
                #expect(try watch.begin().id == 0)
                #expect(
                    watch.lines(3) == [
                        #"{"type":"reset"}"#,
                        #"{"type":"item","key":"aw==","version":\#(ids[299]),"created":\#(ids[299]),"writes":1}"#,
                        #"{"type":"synced","id":\#(ids[299])}"#,
                    ])
            }
        }
    }

    /// The initial state and the changes after it are consistent, however much is written concurrently.
    @Test func initialStateAndLaterChangesAreConsistent() throws {
        try withNode { node in
            for number in 0..<3_000 { try node.put("p/\(number % 1_500)", "\(number)") }
            let writer = Thread { for number in 0..<500 { _ = try? node.put("p/\(number)", "new \(number)") } }
            let watch = node.watch("?prefix=p/&initial=true", receiveBuffer: 4_096)
            writer.start()
            _ = try watch.begin()
            #expect(watch.line() == #"{"type":"reset"}"#)
            var state: [String: String] = [:]
            var place: UInt64? = nil
            while state["cC80OTk="] != "bmV3IDQ5OQ==" {
                let line = try #require(watch.line())
                let object = try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
                switch object["type"] as? String {
                case "item": state[object["key"] as! String] = object["value"] as? String
                case "synced": place = object["id"] as? UInt64
                default:
                    #expect(try Self.id(of: line) > #require(place))
                    place = Self.id(of: line)
                    for change in try #require(object["changes"] as? [[String: Any]]) {
                        state[try #require(change["key"] as? String)] = change["value"] as? String
                    }
                }
            }
            #expect(state.count == 1_500)
            let expected = (0..<1_500).map {
                Data(($0 < 500 ? "new \($0)" : "\($0 + 1_500)").utf8).base64EncodedString()
            }
            #expect((0..<1_500).map { state[Data("p/\($0)".utf8).base64EncodedString()] } == expected)
        }
    }

    /// All ranges show the same state, followed by any concurrent writes.
    @Test func initialStateOfSeveralRangesIsOneListing() throws {
        try withNode { node in
            let id = try ["a", "b", "c"].map { try node.put($0, "1") }[2]
            let watch = node.watch("?prefix=c&key=a&initial=true&keys_only=true")
            _ = try watch.begin()
            let items = watch.lines(4)
            #expect(items[0] == #"{"type":"reset"}"# && items[3] == #"{"type":"synced","id":\#(id)}"#, "\(items)")
            #expect(items[1].contains("YQ==") && items[2].contains("Yw=="), "\(items)")
            let next = try node.put("c", "2")
            #expect(watch.line() == Self.change(next, #"{"op":"put","key":"Yw=="}"#))
        }
    }

    @Test func manyWatchersGetTheirInitialStateConcurrently() throws {
        try withNode { node in
            // Several pages, so that each listing needs a pinned state.
            let value = String(repeating: "v", count: 3_000)
            for number in 0..<30 { try node.put("\(number % 3)/\(number)", value) }
            let watches = (0..<40).map { _ in node.watch("?prefix=0/&prefix=1/&prefix=2/&initial=true") }
            for watch in watches.reversed() {
                _ = try watch.begin()
                let lines = watch.lines(32)
                #expect(lines[1...30].allSatisfy { $0.utf8.count > 4_000 })
                #expect(lines[31].contains("synced"))
            }
        }
    }

    /// More watchers than are served in one turn; all of them receive every change.
    @Test func everyWatcherReceivesEveryChange() throws {
        try withNode { node in
            let watches = (0..<300).map { _ in node.watch("?keys_only=true") }
            for watch in watches { _ = try watch.begin() }
            let ids = try (0..<50).map { _ in try node.put("k", "") }
            let expected = ids.map { Self.change($0, #"{"op":"put","key":"aw=="}"#) }
            for watch in watches { #expect(watch.lines(50) == expected) }
        }
    }

    /// A watcher may resume after the id in the final line, so all earlier changes must have been sent.
    @Test func shutdownIsAnnouncedToStreamsAndLongPolls() throws {
        var last = (stream: [String](), poll: HTTPAnswer?.none)
        var id: UInt64 = 0
        try withNode(stopsItself: true) { node in
            let watch = node.watch("")
            _ = try watch.begin()
            id = try node.put("k", "")
            let poll = node.client()
            poll.send("GET /kv/watch?wait=100 HTTP/1.1\r\nHost: a\r\n\r\n")
            _ = watch.line()
            try node.waitForWatchers(2)
            node.stop()
            last = (watch.lines(1), poll.response())
        }
        #expect(last.stream[0].hasPrefix(#"{"type":"end","code":"closing","id":\#(id),"retry_ms":"#), "\(last.stream)")
        #expect(last.poll?.status == 503)
        #expect(last.poll?.headers["connection"] == "close")
    }

    @Test func eventStreamResumesFromLastEventID() throws {
        try withNode { node in
            let first = try node.put("a", "1")
            let second = try node.put("a", "2")
            let cluster = try node.watch("").begin().cluster
            let watch = node.watch(
                "?since=1&initial=true", headers: ["Accept: text/event-stream", "Last-Event-ID: \(first)@\(cluster)"])
            #expect(watch.head().contains("content-type: text/event-stream"))
            #expect(watch.lines(3)[0] == "id: \(first)@\(cluster)")
            #expect(
                watch.lines(3) == [
                    "id: \(second)@\(cluster)",
                    "data: " + Self.change(second, #"{"op":"put","key":"YQ==","value":"Mg=="}"#), "",
                ])
        }
    }

    /// A page that was open while a cluster was restored has an id that means something else now.
    @Test func lastEventIDFromAnotherClusterResetsTheStream() throws {
        try withNode { node in
            let id = try node.put("a", "1")
            let watch = node.watch(
                "?initial=true", headers: ["Accept: text/event-stream", "Last-Event-ID: \(id)@00000000000000ff"])
            _ = watch.head()
            #expect(watch.lines(4)[2...] == ["id: 0@0000000000000000", #"data: {"type":"reset"}"#])
        }
    }

    /// A single ordinary response, sent immediately if there are changes.
    @Test func longPollReturnsChangesOrTimesOutEmpty() throws {
        try withNode { node in
            let first = try node.put("a", "1")
            let client = node.client()
            let began = ContinuousClock.now
            let silence = try #require(client.request("GET", "/kv/watch?since=\(first)&wait=1"))
            #expect(ContinuousClock.now - began > .milliseconds(800))
            #expect(silence.status == 200)
            #expect(silence.text.hasPrefix(#"{"success":true,"id":\#(first),"cluster":""#))
            #expect(silence.text.hasSuffix(#""events":[]}"#), "\(silence.text)")

            let second = try node.put("a", "2")
            let news = try #require(client.request("GET", "/kv/watch?prefix=a&since=\(first)&wait=30"))
            let change = Self.change(second, #"{"op":"put","key":"YQ==","value":"Mg=="}"#)
            #expect(news.text.hasPrefix(#"{"success":true,"id":\#(second),"#))
            #expect(news.text.hasSuffix(#"[\#(change)]}"#))
        }
    }

    @Test func halfClosedLongPollIsToldToKeepItsConnectionOpen() throws {
        try withNode { node in
            let client = node.client()
            client.send("GET /raw/k?wait=60&until=exists HTTP/1.1\r\nHost: localhost\r\n\r\n")
            try node.waitForWatchers(1)
            client.closeOutput()
            try node.waitForWatchers(0)
            let response = try #require(client.response())
            #expect(response.status == 503 && response.text.contains("keep it open"), "\(response.text)")
        }
    }

    /// `GET /kv/:key?wait=` is the simplest watch of all.
    @Test func conditionalReadCanWaitForTheNextValue() throws {
        try withNode { node in
            let first = try node.put("a", "1")
            let client = node.client()
            let unchanged = client.request("GET", "/kv/YQ==?wait=1", headers: [#"If-None-Match: "\#(first)""#])
            #expect(unchanged?.status == 304)
            try node.waitForWatchers(0)
            let writer = Thread {
                try? node.waitForWatchers(1)
                _ = try? node.put("b", "2")
                _ = try? node.put("a", "3")
            }
            writer.start()
            let changed = client.request("GET", "/kv/YQ==?wait=30", headers: [#"If-None-Match: "\#(first)""#])
            #expect(changed?.text.contains(#""value":"Mw==""#) == true, "\(changed?.text ?? "")")
            // Without something to compare with there is nothing to wait for.
            #expect(client.request("GET", "/kv/YQ==?wait=30")?.status == 200)
        }
    }

    /// An idle database can be distinguished from a dead connection.
    @Test func idleWatchReceivesProgressEvents() throws {
        try withNode { node in
            let watch = node.watch("?prefix=x")
            _ = try watch.begin()
            let id = try node.put("a", "1")
            #expect(watch.line() == #"{"type":"progress","id":\#(id)}"#)
        }
    }

    /// Without the parameter, three lines would take 24 seconds.
    @Test func progressParameterShortensOnlyItsOwnStreamsInterval() throws {
        try withNode { node in
            let rare = node.watch("?prefix=x&progress=60")
            let frequent = node.watch("?prefix=x&progress=1")
            _ = try rare.begin()
            _ = try frequent.begin()
            let start = ContinuousClock.now
            #expect(frequent.lines(3).allSatisfy { $0.contains(#""type":"progress""#) })
            #expect(ContinuousClock.now - start < .seconds(15))
            let id = try node.put("x", "1")
            #expect(rare.line()?.hasPrefix(#"{"type":"change","id":\#(id),"#) == true)
        }
    }

    @Test(arguments: [
        "progress=0", "progress=61", "progress=", "progress=1.5", "progress=5&wait=5",
        "since=x", "since=-1", "since=01", "wait=0", "wait=301", "wait=1&initial=true", "key=", "initial=1",
        "prefix=%zz",
        "cluster=xyz", "since=1@x", "prefix=a+b", "encoding=hex", "prefix=%25&encoding=base64", "sinc=1",
        "since=1&since=2",
    ])
    func invalidWatchParametersAreRejected(query: String) throws {
        try withNode { node in
            let answer = node.client().request("GET", "/kv/watch?\(query)")
            #expect(answer?.status == 400, "\(answer?.text ?? "")")
        }
    }

    /// The line of an entry whose puts are all plain, or of new keys.
    private static func change(_ id: UInt64, _ changes: String...) -> String {
        let changes = changes.map {
            $0.hasPrefix(#"{"op":"put""#) ? $0.dropLast() + #","created":\#(id),"writes":1}"# : $0
        }
        return #"{"type":"change","id":\#(id),"changes":[\#(changes.joined(separator: ","))]}"#
    }

    private static func id(of line: String) -> UInt64 {
        let digits = line.firstRange(of: #""id":"#).map { line[$0.upperBound...].prefix(while: \.isNumber) }
        return digits.flatMap { UInt64($0) } ?? 0
    }
}
