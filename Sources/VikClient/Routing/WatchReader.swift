import FoundationEssentials
import NIOCore

/// One line of `GET /kv/watch`.
package struct WatchLine: Sendable {
    package struct Content: Decodable, Sendable {
        package struct Change: Decodable, Sendable {
            package let op: String
            package let key: Data
            package let value: Data?
            let reason: String?
        }

        package let type: String
        package let id: UInt64?
        package let changes: [Change]?
        package let key: Data?
        package let value: Data?
        package let version: UInt64?
        let cluster: String?
        let retryMs: UInt64?
    }

    /// As received, including the newline.
    package let text: ByteBuffer
    package let content: Content

    package init(_ text: ByteBuffer) throws(VikError) {
        guard let content: Content = text.decoded() else { throw .unexpectedResponse() }
        self.text = text
        self.content = content
    }
}

/// The steps of looking for a node that serves a watch.
package enum WatchWait {
    case connecting
    /// With the reason why the last endpoint failed.
    case retrying(String)
    case done
}

/// Reads a watch without gaps or duplicates: when a stream ends, it resumes at the next endpoint.
struct WatchReader: Sendable {
    private static let maxRetryMilliseconds: UInt64 = 10_000
    private static let laterAttempt = Duration.seconds(6)
    /// A healthy node sends a line at least every ten seconds.
    private static let silence = WaitLimit(silence: .seconds(15))

    /// The caller has received everything up to here. Nil at first, and in the middle of the initial state.
    private(set) var position: VikClient.Position?
    var whenWaiting: @Sendable (WatchWait) -> Void = { _ in }

    private let endpoints: [APITarget]
    private let dialer: Dialer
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

    /// - Parameters:
    ///   - timeout: for the first stream. Later outages are waited out.
    ///   - isStrict: if false, every endpoint gets a full attempt, and changes count as gone only once all say so.
    init(
        _ router: RequestRouter, query: String, after position: VikClient.Position?, wantsState: Bool,
        timeout: Duration, isStrict: Bool
    ) {
        (endpoints, dialer, current) = (router.endpoints, router.dialer, router.route.position)
        (self.query, self.position, self.wantsState) = (query, position, wantsState)
        (self.timeout, self.isStrict) = (timeout, isStrict)
        maxAttempt = isStrict ? router.firstAttempt(within: timeout) : router.maxAttempt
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
        whenWaiting(.connecting)
        defer { whenWaiting(.done) }
        let deadline = Instant.now + timeout
        // A node that has just installed a snapshot has no old entries, but others may.
        var gone: Set<Int> = []
        var trouble = "cancelled"
        var attempts = 0
        while !Task.isCancelled {
            attempts += 1
            // Later rounds allow for a slow network.
            let silence = attempts > endpoints.count ? max(maxAttempt, Self.laterAttempt) : maxAttempt
            let limit = WaitLimit(silence: silence, deadline: isStrict && !hasBegun ? deadline : nil)
            var refusal: VikError?
            do throws(ConnectionError) {
                guard let response = try await open(limit) else { return }
                let error = VikError(response, toWrite: false)
                trouble = "\(endpoints[current]): \(error.message)"
                if response.status == 410 { gone.insert(current) }
                if ![410, 429].contains(response.status), response.status < 500 { refusal = error }
            } catch {
                if attempts == 1 || limit.deadline.map({ .now < $0 }) ?? true { trouble = "\(error)" }
            }
            if let refusal { throw refusal }
            let isLate = .now >= deadline
            if gone.count == endpoints.count || isStrict && isLate && !gone.isEmpty && attempts >= endpoints.count {
                throw VikError(.gone, "the changes after entry \(position?.version ?? 0) are gone")
            }
            current = (current + 1) % endpoints.count
            if !hasBegun, isLate, isStrict || attempts >= endpoints.count { break }
            guard attempts % endpoints.count == 0 else { continue }
            whenWaiting(.retrying(trouble))
            await backoff.pause(notBeyond: limit.deadline)
        }
        throw VikError(.unavailable, trouble)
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
