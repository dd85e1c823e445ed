import Foundation
import NIOHTTP1
import Testing
import VikClient
import VikTestSupport

/// Scans and watches against nodes that misbehave or run a later release.
@Suite(.timeLimit(.minutes(1))) struct ScanAndWatchSequenceTests {
    private static let gone = PlayedNode.Reply.text(.gone, #"{"error":"","code":"gone"}"#)

    private func expectEndAfterError<Elements: AsyncSequence>(_ elements: Elements) async throws {
        var iterator = elements.makeAsyncIterator()
        await #expect(throws: VikError.self) { _ = try await iterator.next() }
        let isOver = try await iterator.next() == nil
        #expect(isOver)
    }

    @Test func iteratorsReturnNilAfterThrowing() async throws {
        let node = try PlayedNode { path, _ in
            path == "/cluster/status" ? .text(.ok, #"{"replication":false}"#) : Self.gone
        }
        let db = VikClient.patient([node.url])
        try await expectEndAfterError(db.scan())
        try await expectEndAfterError(db.scan().pages)
        try await expectEndAfterError(db.watch(key: "a"))
        try await expectEndAfterError(db.watch(key: "a").events())
        #expect(node.targets.count { $0.hasPrefix("/kv/") } == 4)
    }

    /// As after `vikdb recover`, which leaves one node.
    @Test(arguments: [true, false]) func watchFailsWithGoneEvenIfOtherEndpointsAreDown(triesAll: Bool) async throws {
        let node = try PlayedNode { _, number in
            number == 0 ? .text(.ok, #"{"type":"created","id":5,"cluster":"a"}"# + "\n") : Self.gone
        }
        var configuration = VikClient.Configuration()
        configuration.triesEveryEndpoint = triesAll
        let urls = [node.url, "http://127.0.0.1:\(Ports.take())"]
        // Unless every endpoint gets a full attempt, the first stream must begin within the timeout.
        let timeout: Duration = triesAll ? .milliseconds(300) : .seconds(4)
        let db = VikClient(urls, timeout: timeout, configuration: configuration)
        let error = await #expect(throws: VikError.self) { for try await _ in db.watch(key: "a") {} }
        #expect(error?.code == .gone)
    }

    @Test(.tags(.realTime)) func cancelledWaitLeavesAWatchAtItsPosition() async throws {
        let node = try PlayedNode { _, number in
            number == 1 ? .silence : .text(.ok, #"{"type":"progress","id":\#(number + 5)}"# + "\n")
        }
        let waiting = Task {
            var events = VikClient.patient([node.url]).watch(key: "a").events().makeAsyncIterator()
            _ = try await events.next()
            do {
                _ = try await events.next()
                Issue.record("the wait was not cancelled")
            } catch is CancellationError {}
            nonisolated(unsafe) let rest = events
            return try await Task {
                var events = rest
                return try await events.next()
            }.value
        }
        try await eventually("the second stream") { node.targets.count >= 2 }
        waiting.cancel()
        #expect(try await waiting.value == .progress(.init(version: 7)))
        #expect(node.targets.last?.contains("since=5") == true)
    }

    @Test(.timeLimit(.minutes(1))) func watchThatNeverSendsALineFailsAtTheTimeout() async throws {
        let node = try PlayedNode { _, _ in .text(.ok, "maintenance") }
        let db = VikClient([node.url], timeout: .milliseconds(300))
        let error = await #expect(throws: VikError.self) { try await db.mirror(prefix: "a") }
        #expect(error?.code == .unavailable)
    }

    @Test func aRunningWatchOutlastsAProxysErrors() async throws {
        let node = try PlayedNode { _, number in
            number == 1 ? .text(.notFound, "<html>") : .text(.ok, #"{"type":"progress","id":\#(number)}"# + "\n")
        }
        let events: [VikClient.Event] = try await VikClient.patient([node.url]).watch(key: "a").events().prefix(2)
            .reduce(into: []) { $0.append($1) }
        #expect(events == [0, 2].map { .progress(.init(version: $0)) })
    }

    private static let items = #"{"key":"YQ==","value":"/w==","version":7,"expires_in":3},{"key":"Yg==","value":"","#
    private static let compact = #"{"success":true,"items":[\#(items)"version":8,"lease":5}],"index":9}"#

    @Test(arguments: [
        compact, compact.replacing(",", with: ", "), compact.replacing("/", with: "\\/"),
        compact.replacing(#""lease""#, with: #""new":{"a":["}"]},"lease""#),
    ])
    func pageDecodesTheSameInAnyJSONFormatting(page: String) async throws {
        let node = try PlayedNode { _, _ in .text(.ok, page) }
        let entries: [VikClient.Entry] = try await VikClient.patient([node.url]).scan().reduce(into: []) {
            $0.append($1)
        }
        #expect(
            entries == [
                VikClient.Entry(key: "a", value: VikBytes([0xFF]), version: 7, expiresIn: .seconds(3)),
                VikClient.Entry(key: "b", value: "", version: 8, lease: .init(id: 5)),
            ])
    }

    @Test func aTruncatedOrForeignPageIsAnError() async throws {
        let pages =
            Self.compact.indices.map { String(Self.compact[..<$0]) }
            + ["{}", "<html>", #"{"items":[{"key":"YQ=="}]}"#, Self.compact.replacing("5}", with: "}")]
        let node = try PlayedNode { _, number in .text(.ok, pages[number]) }
        let db = VikClient.patient([node.url])
        for page in pages {
            let error = await #expect(throws: VikError.self, "\(page)") { for try await _ in db.scan() {} }
            #expect(error?.code == .unexpectedResponse)
        }
    }

    @Test func pageWhoseStateOneNodeLacksIsReadAtAnother() async throws {
        let first = #"{"items":[],"index":5,"more":true,"next_path":"/kv/range?start=YQ&pages=5&encoding=base64"}"#
        let last = #"{"items":[{"key":"YQ==","value":"","version":3}],"index":5}"#
        let forgetful = try PlayedNode { path, _ in
            if path == "/cluster/status" { return .text(.ok, #"{"replication":false}"#) }
            return path.contains("pages=5") ? Self.gone : .text(.ok, first)
        }
        let other = try PlayedNode { path, _ in .text(.ok, path.contains("pages=5") ? last : first) }
        var keys: [VikBytes] = []
        for try await entry in VikClient.patient([forgetful.url, other.url]).scan() { keys.append(entry.key) }
        #expect(keys == ["a"])
        #expect(forgetful.targets.contains { $0.contains("pages=5") })
    }

    @Test(arguments: [(0, "08:00:01Z"), (0.25, "08:00:01.250000Z"), (0x1p-20, "08:00:01.000001Z")])
    func timeKeepsItsFraction(fraction: Double, text: String) {
        let time = Date(timeIntervalSince1970: 1_800_000_001 + fraction)
        #expect(VikClient.Point.time(time).parameter == "2027-01-15T" + text)
    }

    @Test func fieldsThatALaterReleaseAddsAreSkipped() async throws {
        let added = #""new":{"a":[1,{"b":"]}\""}],"c":null},"ratio":-1.5e3"#
        let page = #"{ \#(added), "items": [ {\#(added),"version":7,"lease":null,"key":"YQ==","value":"\/w=="} ] }"#
        let node = try PlayedNode { _, _ in .text(.ok, page) }
        var entries: [VikClient.Entry] = []
        for try await entry in VikClient.patient([node.url]).scan() { entries.append(entry) }
        #expect(entries.map(\.key) == ["a"] && entries.map(\.value) == [VikBytes([0xFF])] && entries[0].version == 7)
    }

    @Test(arguments: [
        "", "[]", "{}", #"{"items":[{"key":"YQ==","op":"put","version":1}"#, #"{"items":[],"new":[[1]"#,
        #"{"items":[{"key":"Y","op":"put","version":1}]}"#, #"{"items":[{"key":"YQ==","op":"put","version":-1}]}"#,
        #"{"items":[]} {}"#, #"{"items":["# + String(repeating: #"{"before":"#, count: 200),
    ])
    func malformedPageIsAnError(page: String) async throws {
        let node = try PlayedNode { _, _ in .text(.ok, page) }
        let error = await #expect(throws: VikError.self) {
            for try await _ in VikClient.patient([node.url]).history(of: "a") {}
        }
        #expect(error?.code == .unexpectedResponse)
    }
}
