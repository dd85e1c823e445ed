/// Waits for a key to change, by long polling.
///
/// A hung node looks the same as a key that does not change. So two polls run at once, each among its own half of the
/// endpoints.
struct KeyMonitor {
    enum Change {
        case deleted
        case updated(VikClient.Entry)
        /// The token has lost its right to the key.
        case forbidden
    }

    /// The length of one poll, in whole seconds.
    private static let pollTime: Duration = .seconds(5)
    private static let readInterval: Duration = .seconds(1)

    private let client: VikClient
    private let pool: RouterPool

    init(_ client: VikClient) throws(VikError) {
        self.client = client
        pool = try client.pool.get()
    }

    /// For a waiter. While the client polls as many keys as it may, this one is read every ``readInterval`` instead.
    /// It also returns at the deadline, or on cancellation.
    func waitForChange(of entry: VikClient.Entry, until deadline: Instant?) async throws {
        while true {
            let nextRead = Instant.now + Self.readInterval
            if try await pool.waiterPolls.enter(until: min(nextRead, deadline ?? nextRead)) { break }
            guard nextRead <= .now, try await client.get(entry.key)?.version == entry.version else { return }
        }
        defer { pool.waiterPolls.leave() }
        _ = await change(of: entry, until: deadline)
    }

    private var routers: [RequestRouter] {
        let router = pool.dedicatedRouter()
        let count = router.endpoints.count
        let first = router.route.position
        return (0..<min(count, 2)).map { half in
            let endpoints = stride(from: half, to: count, by: 2).map { router.endpoints[(first + $0) % count] }
            var poller = RequestRouter(endpoints, pool.backgroundDialer)
            // Behind a proxy, the first turn may lead to a node that the client has given up.
            poller.route.turn = router.route.turn
            return poller
        }
    }

    /// The caller must have a place among the polled keys.
    ///
    /// - Returns: nil at the deadline, or on cancellation.
    func change(of entry: VikClient.Entry, until deadline: Instant? = nil) async -> Change? {
        await withTaskGroup { group in
            for router in routers { group.addTask { await Self.poll(entry, router, until: deadline) } }
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
    }

    private static func poll(
        _ entry: VikClient.Entry, _ router: RequestRouter, until deadline: Instant?
    ) async -> Change? {
        guard var request = try? APIRequest.get(entry.key, .linearizable) else { return nil }
        request.path += "&wait=\(pollTime.components.seconds)"
        request.pollTime = pollTime
        request.fields = [("If-None-Match", "\"\(entry.version)\"")]
        var router = router
        var backoff = Backoff(router.dialer)
        while !Task.isCancelled, deadline.map({ .now < $0 }) ?? true {
            let end = Instant.now + request.pollTime + router.maxAttempt
            let response = try? await router.send(request, until: min(end, deadline ?? end))
            if response?.status == 304 { continue }
            if response?.rejection?.code == "key_not_found" { return .deleted }
            // A proxy may drop the condition, so a 200 alone proves nothing.
            let current = try? response?.decoded(EntryBody.self, answering: request).entry(key: entry.key)
            if let current, current.version != entry.version { return .updated(current) }
            await backoff.pause(notBeyond: deadline)
            if response?.rejection?.code == "forbidden" { return .forbidden }
        }
        return nil
    }
}
