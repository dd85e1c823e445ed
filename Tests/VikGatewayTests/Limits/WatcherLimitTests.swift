import Testing
import VikDB
import VikGateway
import VikTestSupport

@Suite(.ownThreads) struct WatcherLimitTests {
    /// - Parameter threads: nil for those of a machine with eight cores.
    private static func withLimitOfSixWatchers(threads: Int?, _ body: (WatchedNode) throws -> Void) throws {
        try withNode { settings in
            settings.gateway.maxConnections = 8
            if let threads { settings.httpThreads = threads } else { settings.deriveHTTPThreads(cores: 8) }
        } _: { node in
            try body(node)
        }
    }

    /// Returns nil if the watch is rejected.
    private static func watch(_ node: WatchedNode, from source: String = "127.0.0.1", keys: Int = 0) throws
        -> TestClient?
    {
        let client = try #require(
            TestClient(host: "127.0.0.1", port: node.port, timeout: Int(hangTimeout), source: source))
        let filter = (0..<keys).map { "&key=k\($0)" }.joined()
        client.send("GET /kv/watch?progress=1\(filter) HTTP/1.0\r\n\r\n")
        let status = try #require(client.line())
        if status.contains(" 200 ") { return client }
        #expect(status.contains(" 429 "), "\(status)")
        return nil
    }

    @Test(arguments: [nil, 1, 8]) func watcherLimitIsTheSameWithAnyNumberOfThreads(threads: Int?) throws {
        try Self.withLimitOfSixWatchers(threads: threads) { node in
            var watchers = try (0..<7).compactMap { _ in try Self.watch(node) }
            #expect(watchers.count == 6)
            watchers.removeLast()
            watchers.append(try poll(for: "the place of a closed watch") { try Self.watch(node) })
        }
    }

    @Test func largeFilterTakesSeveralPlaces() throws {
        try Self.withLimitOfSixWatchers(threads: 1) { node in
            let large = try (0..<2).compactMap { _ in try Self.watch(node, keys: 200) }
            let small = try (0..<3).compactMap { _ in try Self.watch(node, keys: 10) }
            #expect(large.count == 1 && small.count == 2)
        }
    }

    @Test func watcherFromAnotherAddressEvictsTheOldestOnAnyThread() throws {
        try Self.withLimitOfSixWatchers(threads: 8) { node in
            let watchers = try (0..<6).compactMap { _ in try Self.watch(node) }
            let newcomer = try #require(try Self.watch(node, from: "127.0.0.2"))
            while !(try #require(watchers[0].line())).contains(#""type":"end""#) {}
            try node.waitForWatchers(6)
            extendLifetime((watchers, newcomer))
        }
    }
}
