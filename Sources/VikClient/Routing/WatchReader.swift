import Logging
import NIOCore
import VikText

/// Reads a watch without gaps or duplicates: when a stream ends, it resumes at the next endpoint.
struct WatchReader: Sendable {
    private static let maxRetryDelay: Duration = .seconds(10)
    /// Longer than a node waits for a majority, so that its own explanation arrives.
    private static let fullAttempt = Duration.seconds(6)
    /// An interrupted watch first tries each node briefly, because the next one may be frozen too, or the same.
    private static let resumingAttempt: Duration = .seconds(1)
    /// A healthy node sends a line at least this often if it is asked to, and otherwise every ten seconds.
    private static let progressInterval: Duration = .seconds(2)
    private static let shortSilence = WaitLimit(silence: .seconds(3))
    private static let longSilence = WaitLimit(silence: .seconds(15))

    /// The caller has received everything up to here. Nil at first, and in the middle of the initial state.
    private(set) var position: VikClient.Position?

    private let endpoints: [APITarget]
    private let dialer: Dialer
    private let notice: WaitingNotice
    private let pool: RouterPool
    private let query: String
    private let wantsState: Bool
    private let timeout: Duration
    private let maxAttempt: Duration
    private let isStrict: Bool
    private var current: Int
    /// As in ``RequestRouter/Route``.
    private var turn: Int
    private var connection: NodeConnection?
    /// That of the current stream.
    private var token: String?
    /// The cluster of the current stream, which may differ from that of ``position`` until a reset.
    private var cluster: String?
    /// Whether any node has accepted this watch. From then on, the client's timeout no longer applies.
    private var hasBegun = false
    private var backoff: Backoff
    /// How many streams in a row their nodes have ended before any change or progress.
    private var fruitlessStreams: Int = 0
    private var received = ByteBuffer()
    /// How many bytes of ``received`` are known to contain no newline.
    private var searched = 0

    /// The client's timeout applies to the first stream. Later outages are waited out.
    init(_ client: VikClient, query: String, after position: VikClient.Position?, wantsState: Bool) throws(VikError) {
        let pool = try client.pool.get()
        let router = pool.dedicatedRouter()
        endpoints = router.endpoints
        dialer = pool.dialer
        current = router.route.position
        turn = router.route.turn
        notice = pool.notice
        self.pool = pool
        self.query = query
        self.position = position
        self.wantsState = wantsState
        timeout = client.timeout
        isStrict = client.attemptTimeouts.isStrict
        maxAttempt = isStrict ? router.firstAttempt(within: timeout) : Self.fullAttempt
        backoff = Backoff(router.dialer)
    }

    /// - Throws: if the watch cannot continue, or the task is cancelled.
    mutating func next() async throws(VikError) -> WatchLine {
        let line = try await receive()
        pool.facts.markReached()
        cluster = line.content.cluster ?? cluster
        switch line.content.type {
        case "reset": position = nil
        // The state may follow, and a watch cannot resume in the middle of it.
        case "created" where wantsState: break
        case "created", "synced", "change", "progress":
            if let id = line.content.id { position = VikClient.Position(version: id, cluster: cluster) }
            if line.content.type != "created" {
                backoff = Backoff(dialer)
                fruitlessStreams = 0
            }
        default: break
        }
        return line
    }

    /// The next line for the caller. Whenever a stream ends, it continues at the next endpoint.
    private mutating func receive() async throws(VikError) -> WatchLine {
        // A new stream shows the cluster that this client has moved to a new secret.
        if position != nil, received.readableBytes == 0, await hasOutdatedToken() { connection.take()?.close() }
        while true {
            if connection == nil { try await connect() }
            var pause: Duration?
            if let text = try await readLine() {
                let line = try WatchLine(text)
                if line.content.type != "end" { return line }
                pause = line.content.retryMs.map { .milliseconds($0) }
                noteEndOfStream()
            }
            connection.take()?.close()
            dialer.logger?.debug("watch interrupted", metadata: ["endpoint": "\(endpoints[current])"])
            current = (current + 1) % endpoints.count
            turn += 1
            if let pause, pause > .zero {
                try? await Task.sleep(for: min(pause, Self.maxRetryDelay))
            } else {
                await backoff.pause()
            }
        }
    }

    /// A node that cannot read its log accepts a watch and then ends it, so no attempt to connect ever fails.
    private mutating func noteEndOfStream() {
        fruitlessStreams += 1
        // The first may have been an ordinary stop. After that, each node gets two chances.
        guard fruitlessStreams == 1 + 2 * endpoints.count else { return }
        let subject = position.map { "the changes after version \($0.version)" } ?? "the initial state"
        dialer.logger?.warning("no node has been able to send \(subject); still retrying. See the nodes' logs")
    }

    /// Nil once the stream has ended.
    private mutating func readLine() async throws(VikError) -> ByteBuffer? {
        while true {
            let end: Int? = received.withUnsafeReadableBytes { [searched] bytes in
                bytes.assumingMemoryBound(to: UInt8.self).span.firstOffset(of: UInt8(ascii: "\n"), from: searched)
            }
            if let end {
                searched = 0
                return received.readSlice(length: end + 1)
            }
            searched = received.readableBytes
            guard searched <= NodeConnection.maxBodyBytes else { throw .unexpectedResponse() }
            // A node may pause while it lists the state, which could not be resumed.
            let limit = position != nil ? Self.shortSilence : Self.longSilence
            guard var piece = try? await connection?.nextPiece(limit) else { return nil }
            if searched == 0 {
                received = piece
            } else {
                received.discardReadBytes()
                received.writeBuffer(&piece)
            }
        }
    }

    /// Tries the endpoints in turn until one of them serves the watch.
    private mutating func connect() async throws(VikError) {
        notice.beginCall()
        defer { notice.endCall() }
        let start = Instant.now
        let deadline = start + timeout
        // A node that has just installed a snapshot has no old entries, but others may.
        var endpointsWithoutEntries: Set<Int> = []
        var reason = "cancelled"
        var schedule = RetrySchedule(
            endpointCount: endpoints.count, first: current, deadline: hasBegun ? nil : deadline,
            triesEveryEndpoint: !isStrict)
        try await dialer.token?.obtain(until: max(deadline, .now + maxAttempt), on: dialer.group.any())
        var tokenChanges = 0
        while !Task.isCancelled {
            let limit = waitLimit(for: schedule, deadline: deadline)
            do throws(StreamFailure) {
                return try await open(limit)
            } catch {
                switch error {
                case .notConnected(let cause), .noResponse(let cause):
                    // An attempt that the deadline cut short says less than the one before it.
                    let wasCutShort = if let end = limit.deadline { Instant.now >= end } else { false }
                    if schedule.failures == 0 || !wasCutShort { reason = "\(cause)" }
                case .rejected(let response):
                    let rejection = VikError(response, toWrite: false)
                    if rejection.origin == .node { pool.facts.markReached() }
                    reason = "\(endpoints[current]): \(rejection.message)"
                    if rejection.code == .gone {
                        endpointsWithoutEntries.insert(current)
                    } else if !error.isTemporary, !outlasts(rejection, status: response.status) {
                        guard rejection.isDenial, tokenChanges < SharedToken.maxChanges,
                            await dialer.replaceToken(after: response, until: .now + maxAttempt)
                        else { throw rejection }
                        tokenChanges += 1
                        continue
                    }
                }
            }
            dialer.logger?.debug("watch failed to start", metadata: ["reason": "\(reason)"])
            let isGoneEverywhere = endpointsWithoutEntries.count == endpoints.count
            if isGoneEverywhere, await pool.mayBeBalanced(until: .now + maxAttempt), schedule.redial(at: .now) {
                turn += 1
                continue
            }
            // The other nodes may never return, as after `vikdb recover`.
            let hasWaitedForOthers = Instant.now >= deadline && schedule.hasTriedOthers
            if !endpointsWithoutEntries.isEmpty, isGoneEverywhere || hasWaitedForOthers {
                throw VikError(.gone, "the changes after entry \(position?.version ?? 0) are gone")
            }
            let step = schedule.fail(at: .now)
            current = schedule.position
            turn += 1
            dialer.resolver.prefetch(endpoints.map(\.host))
            if step == .giveUp { break }
            guard case .pause(let duration) = step else { continue }
            if !Task.isCancelled { notice.noteFailure(VikError(.unavailable, reason), since: start, dialer.logger) }
            await dialer.pause(duration, notBeyond: limit.deadline)
        }
        throw VikError(.unavailable, reason)
    }

    /// How long the current attempt may wait for its node.
    private func waitLimit(for schedule: RetrySchedule, deadline: Instant) -> WaitLimit {
        var silence = maxAttempt
        if schedule.hasTriedAll {
            // Later rounds allow for a slow network.
            silence = max(silence, Self.fullAttempt)
        } else if hasBegun {
            silence = min(silence, Self.resumingAttempt)
        }
        let hasDeadline = isStrict && !hasBegun
        return WaitLimit(silence: silence, deadline: hasDeadline ? deadline : nil)
    }

    /// Whether to retry after a rejection that is not known to be temporary. A watch is meant to run for ever, so it
    /// also waits for a broken node to be repaired, and for a proxy that has served it before to finish a reload.
    private func outlasts(_ rejection: VikError, status: Int) -> Bool {
        let isFromKnownProxy = hasBegun && rejection.origin == .otherServer
        return status >= 500 || isFromKnownProxy
    }

    /// Whether the file has a new secret for the stream's token. Another token may not be allowed to continue it.
    private func hasOutdatedToken() async -> Bool {
        guard let shared = dialer.token, shared.followsFile else { return false }
        try? await shared.obtain(until: .now + maxAttempt, on: dialer.group.any())
        let current: String = shared.value
        return current != token && current.prefix { $0 != "." } == token?.prefix { $0 != "." }
    }

    /// Begins a stream at the current endpoint.
    private mutating func open(_ limit: WaitLimit) async throws(StreamFailure) {
        var path = "/kv/watch?" + query
        if let position { path += "&since=\(position)" }
        if wantsState { path += "&initial=true" }
        path += "&progress=\(Self.progressInterval.components.seconds)"
        token = dialer.token?.value
        let route = ProxyRoute.label(turn: turn, endpointCount: endpoints.count)
        let stream = try await dialer.openStream(
            path, at: endpoints[current], route: route, round: turn / endpoints.count, connectLimit: limit,
            responseLimit: limit)
        received = try await firstLines(of: stream, limit)
        connection = stream
        hasBegun = true
        notice.noteSuccess(dialer.logger)
        searched = 0
    }

    /// A node sends a line with its status, so a status alone does not show that the watch works.
    private func firstLines(of stream: NodeConnection, _ limit: WaitLimit) async throws(StreamFailure) -> ByteBuffer {
        var text = ByteBuffer()
        while text.readableBytes <= NodeConnection.maxBodyBytes, let piece = try? await stream.nextPiece(limit) {
            text.writeImmutableBuffer(piece)
            if piece.readableBytesView.contains(UInt8(ascii: "\n")) { return text }
        }
        throw .noResponse(ConnectionError("\(stream.target) sent no line of the watch: a proxy must not buffer it"))
    }
}
