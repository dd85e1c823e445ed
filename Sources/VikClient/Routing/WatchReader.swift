import Logging
import NIOCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// One line of `GET /kv/watch`.
struct WatchLine: Sendable {
    struct Content: Decodable, Sendable {
        struct Change: Decodable, Sendable {
            let op: String
            let key: Data
            let value: Data?
            let reason: String?
            let created: UInt64?
            let writes: UInt64?
            let expiresIn: UInt64?
            let lease: UInt64?
        }

        let type: String
        let id: UInt64?
        let changes: [Change]?
        let key: Data?
        let value: Data?
        let version: UInt64?
        let created: UInt64?
        let writes: UInt64?
        let expiresIn: UInt64?
        let lease: UInt64?
        let cluster: String?
        let retryMs: UInt64?
    }

    /// As received, including the newline.
    let text: ByteBuffer
    let content: Content

    init(_ text: ByteBuffer) throws(VikError) {
        guard let content: Content = text.decoded() else { throw .unexpectedResponse() }
        self.text = text
        self.content = content
    }
}

/// Reads a watch without gaps or duplicates: when a stream ends, it resumes at the next endpoint.
struct WatchReader: Sendable {
    private static let maxRetryMilliseconds: UInt64 = 10_000
    /// Longer than a node waits for a majority, so that its own explanation arrives.
    private static let fullAttempt = Duration.seconds(6)
    /// A healthy node sends a line at least every ten seconds.
    private static let silence = WaitLimit(silence: .seconds(15))

    /// The caller has received everything up to here. Nil at first, and in the middle of the initial state.
    private(set) var position: VikClient.Position?

    private let endpoints: [APITarget]
    private let dialer: Dialer
    private let observer: @Sendable (WaitEvent) -> Void
    private let query: String
    private let wantsState: Bool
    private let timeout: Duration
    private let maxAttempt: Duration
    private let isStrict: Bool
    private var current: Int
    private var connection: NodeConnection?
    /// The cluster of the current stream, which may differ from that of ``position`` until a reset.
    private var cluster: String?
    private var hasBegun = false
    private var backoff: Backoff
    private var received = ByteBuffer()
    /// How many bytes of ``received`` are known to contain no newline.
    private var searched = 0

    /// The client's timeout applies to the first stream. Later outages are waited out.
    init(_ client: VikClient, query: String, after position: VikClient.Position?, wantsState: Bool) throws(VikError) {
        let pool = try client.pool.get()
        let router = pool.dedicatedRouter()
        (endpoints, dialer, current, observer) = (router.endpoints, pool.dialer, router.route.position, pool.observer)
        (self.query, self.position, self.wantsState) = (query, position, wantsState)
        (timeout, isStrict) = (client.timeout, client.attemptTimeouts.isStrict)
        maxAttempt = isStrict ? router.firstAttempt(within: timeout) : Self.fullAttempt
        backoff = Backoff(router.dialer)
    }

    /// - Throws: if the watch cannot continue, or the task is cancelled.
    mutating func next() async throws(VikError) -> WatchLine {
        let line = try await receive()
        cluster = line.content.cluster ?? cluster
        switch line.content.type {
        case "reset": position = nil
        // The state may follow, and a watch cannot resume in the middle of it.
        case "created" where wantsState: break
        case "created", "synced", "change", "progress":
            if let id = line.content.id { position = VikClient.Position(version: id, cluster: cluster) }
            if line.content.type != "created" { backoff = Backoff(dialer) }
        default: break
        }
        return line
    }

    private mutating func receive() async throws(VikError) -> WatchLine {
        while true {
            if connection == nil { try await connect() }
            var pause: UInt64?
            if let text = try await readLine() {
                let line = try WatchLine(text)
                if line.content.type != "end" { return line }
                pause = line.content.retryMs
            }
            connection.take()?.close()
            dialer.logger?.debug("watch interrupted", metadata: ["endpoint": "\(endpoints[current])"])
            current = (current + 1) % endpoints.count
            if let pause, pause > 0 {
                try? await Task.sleep(for: .milliseconds(min(pause, Self.maxRetryMilliseconds)))
            } else {
                await backoff.pause()
            }
        }
    }

    /// Nil once the stream has ended.
    private mutating func readLine() async throws(VikError) -> ByteBuffer? {
        while true {
            if let end = received.readableBytesView.dropFirst(searched).firstIndex(of: UInt8(ascii: "\n")) {
                searched = 0
                return received.readSlice(length: end + 1 - received.readerIndex)
            }
            searched = received.readableBytes
            guard searched <= NodeConnection.maxBodyBytes else { throw .unexpectedResponse() }
            guard var piece = try? await connection?.nextPiece(Self.silence) else { return nil }
            if searched == 0 {
                received = piece
            } else {
                received.discardReadBytes()
                received.writeBuffer(&piece)
            }
        }
    }

    private mutating func connect() async throws(VikError) {
        observer(.began)
        defer { observer(.ended) }
        let deadline = Instant.now + timeout
        // A node that has just installed a snapshot has no old entries, but others may.
        var gone: Set<Int> = []
        var reason = "cancelled"
        var schedule = RetrySchedule(
            endpointCount: endpoints.count, first: current, deadline: hasBegun ? nil : deadline,
            triesEveryEndpoint: !isStrict)
        var token = try await dialer.token?.obtain(until: max(deadline, .now + maxAttempt), on: dialer.group.any())
        while !Task.isCancelled {
            // Later rounds allow for a slow network.
            let silence = schedule.hasTriedAll ? max(maxAttempt, Self.fullAttempt) : maxAttempt
            let limit = WaitLimit(silence: silence, deadline: isStrict && !hasBegun ? deadline : nil)
            var refusal: VikError?
            do throws(ConnectionError) {
                guard let response = try await open(limit) else { return }
                let error = VikError(response, toWrite: false)
                reason = "\(endpoints[current]): \(error.message)"
                if error.code == .gone { gone.insert(current) }
                // A proxy that has served the watch before may be in the middle of a reload.
                let isTemporary = hasBegun && error.origin == .otherServer || response.status >= 500
                if !isTemporary, response.status != 429, error.code != .gone { refusal = error }
            } catch {
                if schedule.failures == 0 || limit.deadline.map({ .now < $0 }) ?? true { reason = "\(error)" }
            }
            if refusal?.code == .unauthorized, let rejected = token.take(),
                await dialer.token?.replace(rejected: rejected, until: .now + maxAttempt, on: dialer.group.any())
                    == true
            {
                continue
            }
            if let refusal { throw refusal }
            dialer.logger?.debug("watch failed to start", metadata: ["reason": "\(reason)"])
            // The other nodes may never return, as after `vikdb recover`.
            if gone.count == endpoints.count || .now >= deadline && !gone.isEmpty && schedule.hasTriedOthers {
                throw VikError(.gone, "the changes after entry \(position?.version ?? 0) are gone")
            }
            let step = schedule.fail(at: .now)
            current = schedule.position
            if step == .giveUp { break }
            guard case .pause(let duration) = step else { continue }
            observer(.retrying(VikError(.unavailable, reason)))
            await dialer.pause(duration, notBeyond: limit.deadline)
        }
        throw VikError(.unavailable, reason)
    }

    /// - Returns: the error response; nil if the node serves the watch.
    private mutating func open(_ limit: WaitLimit) async throws(ConnectionError) -> APIResponse? {
        let path = "/kv/watch?" + query + (position.map { "&since=\($0)" } ?? "") + (wantsState ? "&initial=true" : "")
        let connection = try await NodeConnection(to: endpoints[current], dialer, limit)
        var response = try await connection.send(APIRequest(.get, path), limit)
        guard response.status == 200 else {
            response.body = try await connection.body(limit)
            return response
        }
        (self.connection, hasBegun, received, searched) = (connection, true, ByteBuffer(), 0)
        return nil
    }
}
