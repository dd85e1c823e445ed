import Foundation
import NIOCore
import Testing
import VikGateway
import VikTestSupport
import VikWire

/// A watcher's state machine, without sockets or a node.
@Suite struct WatcherTests {
    private static func watcher(_ query: String, _ format: WatchFormat = .objects) throws -> Watcher {
        var request = try WatchRequest(query: Array(query.utf8).span)
        request.format = format
        return Watcher(request)
    }

    private static func window(_ entries: [LogIndex: [String: String?]], through: LogIndex = 9) -> ChangeWindow {
        let entries = entries.sorted { $0.key < $1.key }.map { index, changes in
            ChangeBatch.Entry(
                index: index,
                changes: changes.sorted { $0.key > $1.key }.map { key, value in
                    Change(key: ByteBuffer(string: key), value: value.map { ByteBuffer(string: $0) })
                })
        }
        return ChangeWindow(ChangeBatch(entries, through: through), after: 1)
    }

    /// Renders the whole window.
    private static func parts(_ watcher: inout Watcher, _ window: ChangeWindow, of bytes: Int) -> [String] {
        var parts = [String]()
        var comparisons = 0
        while case .send(let part) = watcher.render(window, partBytes: bytes, comparisons: &comparisons) {
            parts.append(String(buffer: part))
        }
        return parts
    }

    @Test(arguments: [true, false]) func timeoutBeforeTheStartFailsAPollButWakesALockWaiter(isHint: Bool) throws {
        var request = try WatchRequest(query: Array("key=a&since=1&wait=1".utf8).span)
        request.isHint = isHint
        var watcher = Watcher(request)
        switch watcher.reportProgress() {
        case .respond(let result): #expect(isHint && result.lines.readableBytes == 0)
        case .reject(let failure): #expect(!isHint && failure.code == .notReady)
        case let action: Issue.record("unexpected \(action)")
        }
    }

    @Test(arguments: [WatchFormat.objects, .events]) func theStreamIsTheSameForEveryPartSize(format: WatchFormat) throws
    {
        let long = String(repeating: "value", count: 60)
        let window = Self.window([2: ["a": long, "b": nil, "x": "", "c": long + "s"], 4: ["x": "1"], 5: ["a": ""]])
        var start = try Self.watcher("key=a&key=b&prefix=c&since=1", format)
        _ = start.start(at: 1, inCluster: 7)
        var whole = start
        let expected = Self.parts(&whole, window, of: 10_000)
        #expect(expected.count == 1 && expected[0].contains(base64(long + "s")) && !expected[0].contains(#""id":4"#))
        for bytes in 4...700 {
            var watcher = start
            let parts = Self.parts(&watcher, window, of: bytes)
            #expect(parts.joined() == expected[0], "parts of \(bytes) bytes")
            #expect(parts.allSatisfy { $0.utf8.count <= bytes + 128 }, "parts of \(bytes) bytes")
            #expect(watcher.need(partBytes: bytes) == .changes(after: 9))
        }
    }

    @Test func matchingCostsLittleMoreThanTheLargerOfFilterAndWindow() throws {
        for (keys, most) in [(2_000, 12_000), (1, 1_000)] {
            let window = Self.window([2: Dictionary(uniqueKeysWithValues: (0..<1_000).map { ("other\($0)", "") })])
            var watcher = try Self.watcher((0..<keys).map { "key=k\($0)&" }.joined() + "since=1")
            _ = watcher.start(at: 1, inCluster: 7)
            var comparisons = 0
            #expect(watcher.render(window, partBytes: 1_000, comparisons: &comparisons) == .none)
            #expect(comparisons <= most)
        }
    }

    @Test func aWindowIsSortedOnlyForManyWatchersAndGivesThemAllTheSameChanges() throws {
        let window = Self.window([2: Dictionary(uniqueKeysWithValues: (0..<1_000).map { ("k\($0)", "") })])
        var start = try Self.watcher("prefix=k99&since=1")
        _ = start.start(at: 1, inCluster: 7)
        let results = (0..<100).map { _ in
            var watcher = start
            var comparisons = 0
            let action = watcher.render(window, partBytes: 10_000, comparisons: &comparisons)
            return (action: action, comparisons: comparisons)
        }
        #expect(results[0].action != .none && results.allSatisfy { $0.action == results[0].action })
        #expect(results[0].comparisons == 1_000)
        #expect(results[10...].allSatisfy { $0.comparisons <= 40 })
    }

    @Test func aStreamStoppedInsideALineIsAborted() throws {
        var watcher = try Self.watcher("since=1")
        _ = watcher.start(at: 1, inCluster: 7)
        let window = Self.window([2: ["a": String(repeating: "v", count: 300)]])
        var comparisons = 0
        _ = watcher.render(window, partBytes: 100, comparisons: &comparisons)
        #expect(watcher.end(.closing, pause: 100) == .abort)
        _ = Self.parts(&watcher, window, of: 100)
        let last = ByteBuffer(string: #"{"type":"end","code":"closing","id":9,"retry_ms":100}"# + "\n")
        #expect(watcher.end(.closing, pause: 100) == .finish(last))
    }

    @Test func aResetReplacesTheBrowsersLastEventID() throws {
        var watcher = try Self.watcher("since=5&initial=true", .events)
        #expect(watcher.start(at: nil, inCluster: 7) == .none)
        var page = ListingPage()
        page.next = ListingPosition(index: 9, range: 0, key: [1])
        guard case .send(let part) = watcher.render(page, at: 9) else { throw WireError.invalid("nothing is sent") }
        #expect(String(buffer: part).hasSuffix("id: 0@0000000000000000\ndata: {\"type\":\"reset\"}\n\n"))

        // With that id, the browser gets the state again even from a node that has the whole log.
        var resumed = try Self.watcher("since=0@0000000000000000&initial=true", .events)
        _ = resumed.start(at: 0, inCluster: 7)
        guard case .page = resumed.need(partBytes: 100) else { throw WireError.invalid("the state is not listed") }
    }

    @Test func noLineBeforeSyncedOffersAPositionBehindTheKeys() throws {
        var watcher = try Self.watcher("initial=true")
        _ = watcher.start(at: 9, inCluster: 7)
        guard case .send(let part) = watcher.render(ListingPage(), at: 9) else { throw WireError.invalid("no part") }
        #expect(String(buffer: part).matches(of: /"id":(\d+)/).map(\.1) == ["0", "9"])
        var resumed = try Self.watcher("since=0&initial=true")
        _ = resumed.start(at: 0, inCluster: 7)
        guard case .page = resumed.need(partBytes: 100) else { throw WireError.invalid("the state is not listed") }
    }

    @Test func overlappingKeysAndPrefixesAreListedOnce() throws {
        var watcher = try Self.watcher("key=a&prefix=a&prefix=ab&key=b&key=b&key=b0&prefix=%FF&key=%FF1&initial=true")
        _ = watcher.start(at: 1, inCluster: 7)
        guard case .page(let query) = watcher.need(partBytes: 100) else { throw WireError.invalid("nothing is listed") }
        #expect(query.ranges.map(\.start) == [[97], [98], [98, 48], [255]])
        #expect(query.ranges.map(\.end) == [[98], [98, 0], [98, 48, 0], []])
    }
}
