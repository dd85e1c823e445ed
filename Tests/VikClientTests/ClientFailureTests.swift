import Logging
import NIOHTTP1
import Synchronization
import Testing
import VikClient
import VikTestSupport

/// The public client against nodes and proxies that misbehave.
@Suite(.timeLimit(.minutes(1))) struct ClientFailureTests {
    private static let noLeader = PlayedNode.Reply.rejection("not_applied", code: "no_leader")

    @Test func retriesCarryTheSameIdempotencyKey() async throws {
        let node = try PlayedNode { _, number in number == 0 ? .hangUp : .ok }
        let db = VikClient.patient([node.url])
        for _ in 0..<2 { #expect(try await db.put("a", "b") == 7) }
        let keys = node.values(of: "Idempotency-Key").compactMap(\.self)
        try #require(keys.count == 3)
        #expect(keys[0] == keys[1] && keys[1] != keys[2])
    }

    @Test func writeWithoutAnIdempotencyKeyIsSentOnce() async throws {
        let node = try PlayedNode { _, _ in .hangUp }
        let db = VikClient.patient([node.url, node.url], configuration: .init(usesIdempotencyKeys: false))
        let error = await #expect(throws: VikError.self) { try await db.put("a", "b") }
        #expect(error?.outcome == .unknown && node.values(of: "Idempotency-Key") == [nil])
    }

    /// Once an attempt may have been applied, no later rejection can prove otherwise.
    @Test(arguments: [noLeader, .text(.forbidden, "<html>"), .text(.notFound, "<html>")])
    func anUnknownOutcomeStaysUnknown(later: PlayedNode.Reply) async throws {
        let firstReplies: [PlayedNode.Reply] = [
            .hangUp, .rejection("unknown", code: "outcome_unknown"), .text(.serviceUnavailable, "<html>"),
            .text(.gatewayTimeout, "<html>"),
        ]
        // They run together, because each may last for the whole timeout.
        try await withThrowingDiscardingTaskGroup { group in
            for first in firstReplies {
                group.addTask { try await Self.expectUnknownOutcome(first: first, later: later) }
            }
        }
    }

    private static func expectUnknownOutcome(first: PlayedNode.Reply, later: PlayedNode.Reply) async throws {
        let node = try PlayedNode { _, number in number == 0 ? first : later }
        let error = await #expect(throws: VikError.self) {
            try await VikClient([node.url], timeout: .seconds(5)).put("a", "b")
        }
        #expect(error?.outcome == .unknown && node.targets.count > 1, "\(first)")
    }

    @Test(.tags(.realTime)) func rejectedAndUnsentWritesAreReportedAsNotApplied() async throws {
        let node = try PlayedNode { _, _ in Self.noLeader }
        for url in [node.url, "http://127.0.0.1:\(Ports.take())"] {
            var configuration = VikClient.Configuration()
            // Otherwise the deadline could cut short an attempt that was sent, which rightly has an unknown outcome.
            configuration.triesEveryEndpoint = url == node.url
            let db = VikClient([url], timeout: .seconds(1), configuration: configuration)
            let error = await #expect(throws: VikError.self) { try await db.put("a", "b") }
            #expect(error?.code == .unavailable && error?.outcome == .notApplied)
        }
        #expect(2...10 ~= node.targets.count)
    }

    @Test func aProxysNotFoundIsNotAMissingKey() async throws {
        let proxy = try PlayedNode { _, _ in .text(.notFound, "<html>") }
        let error = await #expect(throws: VikError.self) { try await VikClient.patient([proxy.url]).get("a") }
        #expect(error?.code == .unexpectedResponse && proxy.targets.count == 1)
    }

    @Test(.tags(.realTime)) func theTimeoutCoversAllEndpoints() async throws {
        let node = try PlayedNode { _, _ in .silence }
        let db = VikClient([node.url, node.url, node.url], timeout: .milliseconds(300))
        let time = await ContinuousClock().measure {
            await #expect(throws: VikError.self) { try await db.get("a") }
        }
        #expect(time >= .milliseconds(250) && time < .seconds(2))
        try await eventually { node.openConnections == 0 }
    }

    @Test(.tags(.realTime)) func aHungNodeIsNotTriedFirstAgain() async throws {
        let hung = try PlayedNode { _, _ in .silence }
        let healthy = try PlayedNode { _, _ in .ok }
        let db = VikClient([hung.url, healthy.url], timeout: .seconds(8))
        for _ in 0..<3 { #expect(try await db.get("a")?.version == 7) }
        #expect(hung.targets.count == 1 && healthy.targets.count == 3)
    }

    /// A single endpoint may be a load balancer with one hung backend.
    @Test(.tags(.realTime)) func singleEndpointIsRetriedAfterAnAttemptTimesOut() async throws {
        let proxy = try PlayedNode { _, number in number == 0 ? .silence : .ok }
        #expect(try await VikClient([proxy.url], timeout: .seconds(6)).put("a", "b") == 7)
    }

    @Test func writeSkipsAProxyWhoseNodeIsDown() async throws {
        let proxy = try PlayedNode(isProxyWithoutNode: true) { _, _ in .text(.badGateway, "<html>") }
        let node = try PlayedNode { _, _ in .ok }
        #expect(try await VikClient.patient([proxy.url, node.url]).put("a", "b") == 7)
        #expect(proxy.targets.isEmpty)
    }

    /// Whether a request is in flight or queued, cancelling it frees its place.
    @Test func cancellingARequestFreesItsConnection() async throws {
        let node = try PlayedNode { path, _ in path.hasPrefix("/kv/Yg") ? .ok : .silence }
        let db = VikClient([node.url], timeout: .seconds(600), configuration: .init(maxConnections: 2))
        var tasks = (0..<10).map { _ in Task { _ = try await db.get("a") } }
        tasks.append(Task { for try await _ in db.watch(prefix: "a") {} })
        try await eventually { node.targets.count >= 3 }
        let queued = await #expect(throws: VikError.self) { try await db.withTimeout(.milliseconds(100)).put("b", "") }
        #expect(queued?.outcome == .notApplied)
        #expect(node.targets.allSatisfy { !$0.hasPrefix("/kv/Yg") })
        for task in tasks { task.cancel() }
        for task in tasks { await #expect(throws: CancellationError.self) { try await task.value } }
        // A queued call may just have made a connection, which stays for later calls.
        try await eventually { node.unansweredRequests == 0 }
        #expect(try await db.get("b") != nil)
    }

    @Test func tasksShareConnectionsThatCloseWithTheClient() async throws {
        let node = try PlayedNode { _, _ in .ok }
        do {
            let db = VikClient.patient([node.url], configuration: .init(maxConnections: 4))
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<1_000 { group.addTask { try await db.put("a", "b") } }
            }
            // This node takes no groups, so each write also comes alone.
            #expect(node.targets.count { !$0.hasPrefix("/kv/multi") } == 1_000)
            #expect(1...4 ~= node.openConnections)
            extendLifetime(db)
        }
        try await eventually { node.openConnections == 0 }
    }

    @Test(.tags(.realTime)) func lockWaitersThatNeverReachTheClusterFailTogether() async throws {
        let db = VikClient(["http://127.0.0.1:\(Ports.take())"], timeout: .milliseconds(500))
        let start = ContinuousClock.now
        let tasks = (0..<20).map { _ in Task { try await db.withLock("a") { $0 } } }
        for task in tasks { await #expect(throws: VikError.self) { try await task.value } }
        let time = ContinuousClock.now - start
        #expect(time < .seconds(5))
    }

    /// Both before it has a lease and afterwards. It keeps that lease, and so its place in the queue.
    @Test(arguments: [
        PlayedNode.Reply.text(.insufficientStorage, #"{"error":"","code":"disk_full","outcome":"not_applied"}"#),
        .rejection("not_applied", code: "node_failed"),
    ])
    func aLockWaiterOutlastsTemporaryErrors(error: PlayedNode.Reply) async throws {
        let node = try PlayedNode { path, number in
            if [0, 2, 5].contains(number) { return error }
            if number == 4 { return .text(.notFound, "<html>") }
            return Self.freeLock(path)
        }
        #expect(try await VikClient.patient([node.url]).withLock("a") { $0 } == 7)
        #expect(node.targets.count { $0 == "/lease" } == 2)
    }

    private static func freeLock(_ path: String) -> PlayedNode.Reply {
        if path.hasPrefix("/lease") { return .text(.ok, #"{"id":5,"deleted":0,"gone":[]}"#) }
        if path.hasPrefix("/kv/range") { return .text(.ok, #"{"items":[]}"#) }
        return path.contains("wait=") ? .silence : .ok
    }

    @Test func aLockWorksBehindAProxyThatForbidsItsQueue() async throws {
        let proxy = try PlayedNode { path, _ in
            path.hasPrefix("/kv/range") ? .text(.forbidden, "<html>") : Self.freeLock(path)
        }
        #expect(try await VikClient.patient([proxy.url]).withLock("a") { $0 } == 7)
    }

    @Test func waitsForMissingKeysLeaveTheConnectionsOfCallsAlone() async throws {
        let node = try PlayedNode { path, _ in path.contains("wait=") ? .silence : .ok }
        let db = VikClient.patient([node.url], configuration: .init(maxConnections: 1))
        let waiter = Task { try await db.get("missing", waitingUpTo: .seconds(600)) }
        defer { waiter.cancel() }
        try await eventually("the poll") { !node.targets.isEmpty }
        #expect(try await db.get("a")?.version == 7)
        #expect(try await db.get("a", waitingUpTo: .seconds(600))?.version == 7)
    }

    @Test func aChosenIdempotencyKeyIsSentAsItIs() async throws {
        let node = try PlayedNode { _, _ in .ok }
        let db = VikClient.patient([node.url])
        try await db.withIdempotencyKey("order-7").put("a", "b")
        let error = await #expect(throws: VikError.self) { try await db.withIdempotencyKey("a\r\nb: c").delete("a") }
        #expect(error?.code == .badRequest)
        #expect(node.values(of: "Idempotency-Key") == ["order-7"])
    }

    private struct Recorder: LogHandler {
        final class Lines: Sendable {
            let all = Mutex<[String]>([])
        }

        let lines = Lines()
        var logLevel = Logger.Level.debug
        var metadata = Logger.Metadata()

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { lines.all.withLock { $0.append("\(event.metadata?["endpoint"] ?? "")") } }
    }

    @Test func onlyFailedAttemptsAreLogged() async throws {
        let broken = try PlayedNode { _, _ in .hangUp }
        let healthy = try PlayedNode { _, _ in .ok }
        let recorder = Recorder()
        var configuration = VikClient.Configuration()
        configuration.logger = Logger(label: "test") { _ in recorder }
        let db = VikClient.patient([broken.url, healthy.url], configuration: configuration)
        for _ in 0..<2 { _ = try await db.get("a") }
        #expect(recorder.lines.all.withLock { $0 } == [broken.url])
    }

    @Test func tokenIsSentOnlyToConfiguredEndpoints() async throws {
        let stranger = try PlayedNode { _, _ in .ok }
        let node = try PlayedNode { [target = stranger.target] _, number in number == 0 ? .redirect(target) : .ok }
        try await VikClient.patient([node.url, node.url], configuration: .init(token: "app.secret\r\n")).put("a", "b")
        #expect(node.values(of: "Authorization") == ["Bearer app.secret", "Bearer app.secret"])
        #expect(stranger.targets.isEmpty && node.targets.allSatisfy { $0.hasSuffix("forward=true") })
    }

    @Test(arguments: [
        [], [""], ["localhost"], ["ftp://localhost:1"], ["http://localhost:1/kv"], ["http://localhost:99999"],
        ["http://::1:1"], ["http://localhost:1,http://localhost:2"], ["http://me:secret@localhost:1"],
    ])
    func invalidEndpointsAreRejectedWithoutRevealingPasswords(urls: [String]) async {
        let error = await #expect(throws: VikError.self) { try await VikClient(urls).get("a") }
        #expect(error?.code == .invalidConfiguration && error?.message.contains("secret") == false)
    }

    @Test func endpointsTolerateWhitespaceCaseAndAMissingScheme() async throws {
        let node = try PlayedNode { _, _ in .ok }
        let urls = [" \(node.url)/\r\n", node.url.uppercased(), "localhost:\(node.target.port)", "\u{FEFF}" + node.url]
        for url in urls { _ = try await VikClient.patient([url]).get("a") }
        #expect(node.targets.count == urls.count)
    }

    /// A watch resumes after its last whole line, never inside the initial state, and never with the id of one cluster
    /// and the name of another.
    @Test func watchResumesAfterItsLastCompleteEvent() async throws {
        let streams = [
            [#"{"type":"created","id":5,"cluster":"a"}"#, #"{"type":"reset"}"#, ""],
            [
                #"{"type":"created","id":6,"cluster":"a"}"#, #"{"type":"reset"}"#, #"{"type":"synced","id":6}"#,
                #"{"type":"change","id":8,"changes":[]}"#, #"{"type":"change","id":9,"#,
            ],
            [#"{"type":"created","id":90,"cluster":"b"}"#, ""],
            [#"{"type":"created","id":8,"cluster":"a"}"#, #"{"type":"future"}"#, #"{"type":"progress","id":9}"#, ""],
        ]
        let node = try PlayedNode { _, number in .text(.ok, streams[min(number, 3)].joined(separator: "\n")) }
        var events: [VikClient.Event] = []
        for try await event in VikClient.patient([node.url]).watch(prefix: "").events(initialState: true).prefix(5) {
            events.append(event)
        }
        let positions = ["6@a", "8@a", "9@a"].compactMap { VikClient.Position($0) }
        #expect(events == [.reset, .reset, .synced(positions[0]), .changes([], positions[1]), .progress(positions[2])])
        #expect(node.targets.map { $0.firstMatch(of: /since=([^&]*)/)?.1 } == [nil, nil, "8@a", "8@a"])
    }

    @Test func aScanContinuesAfterAnEmptyPage() async throws {
        let pages = [#"{"items":[],"next_path":"/next"}"#, #"{"items":[{"key":"YQ==","value":"","version":1}]}"#]
        let node = try PlayedNode { _, number in .text(.ok, pages[number]) }
        let keys: [VikBytes] = try await VikClient.patient([node.url]).scan().reduce(into: []) { $0.append($1.key) }
        #expect(keys == ["a"] && node.targets.last == "/next")
    }
}
