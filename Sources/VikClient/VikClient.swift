import Logging
import NIOCore
import NIOPosix
import Synchronization

/// A client for a VikDB cluster. Create one and share it among tasks.
///
/// It connects on first use, follows the leader, and retries at other nodes until ``timeout``. Its connections close
/// when the last copy is released.
///
/// Methods throw ``VikError``, or `CancellationError` if their task is cancelled. A cancelled write may still take
/// effect.
public struct VikClient: Sendable {
    public struct Configuration: Sendable {
        /// For `https` endpoints. By default the system's CAs are trusted.
        public var tls: TLS?
        /// `NAME.SECRET`, or a proxy's token. It is sent as `Authorization: Bearer`, to the configured endpoints only.
        public var token: String?
        /// Returns the current token, for programs whose token is rotated while they run. It is called before the first
        /// request unless ``token`` is set, and whenever a node rejects the token. If it returns another one, the
        /// request is sent again, and watches and held locks continue.
        public var tokenProvider: (@Sendable () async throws -> String)?
        /// How many requests may be in flight; others wait their turn. Calls that wait together share one request. As
        /// many more may wait for missing keys. Watches, locks and held leases have connections of their own.
        public var maxConnections: Int
        /// Whether writes carry an idempotency key, which lets the client retry them when a node fails. Without one,
        /// those in flight during a failure end with an unknown outcome.
        public var usesIdempotencyKeys: Bool
        /// Must outlive the client. By default NIO's shared group is used.
        public var eventLoopGroup: MultiThreadedEventLoopGroup?
        /// Gets failed attempts at level `debug`. At `warning` it gets one message for an outage of several seconds,
        /// and the failures that no error reports. By default it has the label `vikdb`; nil logs nothing.
        public var logger: Logger? = Logger(label: "vikdb")
        /// Whether each endpoint gets a full attempt, even if that takes longer than the timeout.
        public var triesEveryEndpoint = false
        package var waitingStyle = WaitingNotice.Style()
        package var resolver: HostResolver?
        /// Whether ``tokenProvider`` reads a file, and so is also called every few seconds.
        package var followsTokenFile: Bool = false

        public init(tls: TLS? = nil, token: String? = nil, maxConnections: Int = 64, usesIdempotencyKeys: Bool = true) {
            self.tls = tls
            self.token = token
            self.maxConnections = maxConnections
            self.usesIdempotencyKeys = usesIdempotencyKeys
        }
    }

    /// The cluster remembers an idempotency key for at least this long, so no retry may come later.
    private static let maxTimeout = Duration.seconds(600)
    /// A node resets the connection beyond this, which would hide its error response.
    private static let maxRequestBytes = 32 << 20

    /// The limit for each request, including retries. At most ten minutes.
    public private(set) var timeout: Duration
    let pool: Result<RouterPool, VikError>
    let localLocks = LocalLocks()
    let renewals = ClaimConfirmer<Lease>()
    let keyChecks = ClaimConfirmer<HeldKey>()
    private var lane: RequestLane = .calls
    /// Nil: the client chooses one for each write.
    private(set) var idempotencyKey: String?
    private var onReplay: (@Sendable () -> Void)?
    package var attemptTimeouts: AttemptTimeouts

    /// Creates a client without connecting. If an argument is invalid, every request fails with
    /// ``VikError/Code/invalidConfiguration``.
    ///
    /// - Parameters:
    ///   - endpoints: URLs such as `http://node1:8080`. List every node, or one load balancer: the client does not
    ///     discover others.
    ///   - timeout: The limit for each request, including retries.
    ///   - configuration: TLS, a token and limits.
    public init(_ endpoints: [String], timeout: Duration = .seconds(10), configuration: Configuration = .init()) {
        pool = Result { () throws(VikError) in try Self.makePool(endpoints, configuration) }
        self.timeout = min(timeout, Self.maxTimeout)
        attemptTimeouts = AttemptTimeouts(isStrict: !configuration.triesEveryEndpoint)
    }

    /// For programs that have checked their endpoints, of which there must be at least one.
    package init(targets: [APITarget], timeout: Duration, configuration: Configuration = .init()) {
        pool = .success(RouterPool(targets, configuration))
        self.timeout = timeout
        attemptTimeouts = AttemptTimeouts(isStrict: !configuration.triesEveryEndpoint)
    }

    /// A client with another timeout that shares this one's connections.
    public func withTimeout(_ timeout: Duration) -> VikClient {
        var client = self
        client.timeout = min(timeout, Self.maxTimeout)
        return client
    }

    /// A client for one put, delete of a key, or transaction, which shares this one's connections. The write takes
    /// effect only once, however often it is repeated with this key, even by another process.
    ///
    /// - Parameters:
    ///   - key: Any unique text.
    ///   - onReplay: Called before the write returns, if its result is that of an earlier attempt with the key. Errors
    ///     have ``VikError/isReplayed`` instead.
    public func withIdempotencyKey(_ key: String, onReplay: (@Sendable () -> Void)? = nil) -> VikClient {
        var client = self
        client.onReplay = onReplay
        client.idempotencyKey = key
        return client
    }

    func using(_ lane: RequestLane) -> VikClient {
        var client = self
        client.lane = lane
        return client
    }

    func withoutIdempotencyKey() -> VikClient {
        var client = self
        client.idempotencyKey = nil
        return client
    }

    private static func makePool(_ urls: [String], _ configuration: Configuration) throws(VikError) -> RouterPool {
        guard !urls.isEmpty else { throw VikError(.invalidConfiguration, "at least one endpoint is required") }
        guard configuration.maxConnections > 0 else {
            throw VikError(.invalidConfiguration, "maxConnections must be at least 1")
        }
        let endpoints = try urls.map { url throws(VikError) in try endpoint(url, usesTLS: configuration.tls != nil) }
        var configuration = configuration
        configuration.token = try configuration.token.map(checked)
        if configuration.tls != nil, let plain = endpoints.first(where: { !$0.isSecure }) {
            throw VikError(.invalidConfiguration, "TLS is configured, but \(plain) would not use it: write https://")
        }
        guard endpoints.allSatisfy({ $0.isSecure == endpoints[0].isSecure }) else {
            throw VikError(.invalidConfiguration, "the endpoints mix http and https: use one scheme for all")
        }
        if configuration.tls == nil, endpoints[0].isSecure { configuration.tls = try TLS() }
        return RouterPool(endpoints, configuration)
    }

    static func checked(token: String) throws(VikError) -> String {
        let token = token.trimmed
        guard !token.isEmpty, token.utf8.allSatisfy({ 0x21...0x7E ~= $0 }) else {
            throw VikError(.invalidConfiguration, "the token must be printable ASCII without spaces, and not empty")
        }
        return token
    }

    private static func endpoint(_ url: String, usesTLS: Bool) throws(VikError) -> APITarget {
        guard !url.contains("@") else {
            throw VikError(.invalidConfiguration, "an endpoint must not contain a user name or password")
        }
        do throws(ConnectionError) {
            return try APITarget(endpoint: url, defaultsToHTTPS: usesTLS)
        } catch {
            let name: String = APITarget.quoted(url).map { " " + $0 } ?? ""
            throw VikError(.invalidConfiguration, "invalid endpoint\(name): \(error)")
        }
    }

    /// Sends a request over a pooled connection, and returns the response whatever its status.
    package func response(to request: APIRequest) async throws -> APIResponse {
        guard request.body?.readableBytes ?? 0 <= Self.maxRequestBytes else {
            throw VikError(.tooLarge, "the request is larger than \(Self.maxRequestBytes >> 20) MiB")
        }
        // It is copied into a header.
        guard request.idempotencyKey?.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) != false else {
            throw VikError(.badRequest, "the idempotency key must not contain control characters")
        }
        do {
            let pool = try pool.get()
            let deadline = Instant.now + timeout
            let response = try await pool.send(request, in: lane, until: deadline, attemptTimeouts)
            if let onReplay, request.idempotencyKey != nil, response.isReplayedSuccess { onReplay() }
            guard response.status == 410, request.readsHistory, await pool.mayBeBalanced(until: deadline) else {
                return response
            }
            var search = request
            search.searchesBalancer = true
            return try await pool.send(search, in: lane, until: deadline, attemptTimeouts)
        } catch {
            throw Self.publicError(error)
        }
    }

    /// Sends a request, and returns the body of a successful response.
    @discardableResult
    package func send(_ request: APIRequest) async throws -> ByteBuffer {
        let response = try await response(to: request)
        guard response.status == 200 else { throw VikError(response, toWrite: request.isWrite) }
        return response.body
    }

    package func send<Body: Decodable>(_ request: APIRequest, for type: Body.Type) async throws -> Body {
        try await response(to: request).decoded(type, answering: request)
    }

    /// Sends a GET request to one node, outside the pool, for a response that is too large to hold in memory.
    ///
    /// - Returns: the connection, from which the caller reads the body piece by piece.
    package func openStream(
        _ path: String, at target: APITarget, connectLimit: WaitLimit, responseLimit: WaitLimit
    ) async throws(StreamFailure) -> NodeConnection {
        switch pool {
        case .success(let pool):
            let router = pool.dedicatedRouter()
            do throws(StreamFailure) {
                return try await pool.dialer.openStream(
                    path, at: target, route: router.proxyRoute, round: router.round, connectLimit: connectLimit,
                    responseLimit: responseLimit
                )
            } catch {
                // The caller has no other endpoint to retry at, but a proxy has other nodes.
                if router.endpoints.count == 1 { pool.moveOn() }
                throw error
            }
        case .failure(let error): throw .notConnected(ConnectionError("\(error)"))
        }
    }

    package var endpoints: [APITarget] { (try? pool.get())?.endpoints ?? [] }

    /// Makes the next endpoint the first to try.
    package func moveOn() { (try? pool.get())?.moveOn() }

    /// The lower layers treat cancellation as a deadline that has passed.
    static func publicError(_ error: any Error) -> any Error {
        Task.isCancelled && (error as? VikError)?.code == .unavailable ? CancellationError() : error
    }
}

extension VikClient.Configuration: CustomReflectable {
    /// Keeps the token out of `print`, `dump` and string interpolation.
    public var customMirror: Mirror {
        let children: KeyValuePairs<String, Any> = [
            "hasTLS": tls != nil, "hasToken": token != nil, "hasTokenProvider": tokenProvider != nil,
            "maxConnections": maxConnections, "usesIdempotencyKeys": usesIdempotencyKeys,
            "triesEveryEndpoint": triesEveryEndpoint,
        ]
        return Mirror(self, children: children, displayStyle: .struct)
    }
}

extension VikClient: CustomReflectable {
    /// Keeps the token out of `dump`.
    public var customMirror: Mirror {
        Mirror(self, children: ["endpoints": endpoints.map(\.description), "timeout": timeout], displayStyle: .struct)
    }
}

extension APIResponse {
    func decoded<Body: Decodable>(_ type: Body.Type, answering request: APIRequest) throws(VikError) -> Body {
        guard status == 200 else { throw VikError(self, toWrite: request.isWrite) }
        guard let body = body.decoded(as: type) else { throw .unexpectedResponse(toWrite: request.isWrite) }
        return body
    }
}

/// Lets only one task of a client compete for each lock. Otherwise each would need a lease and its own connections.
/// Thread-safe.
final class LocalLocks: Sendable {
    private let locks = Mutex<[VikBytes: (lock: Turnstile, tasks: Int)]>([:])

    func join(_ key: VikBytes, _ dialer: Dialer) -> Turnstile {
        locks.withLock { locks in
            let (lock, tasks) = locks[key] ?? (Turnstile(places: 1, dialer), 0)
            locks[key] = (lock, tasks + 1)
            return lock
        }
    }

    func leave(_ key: VikBytes) {
        locks.withLock { locks in
            locks[key]?.tasks -= 1
            if locks[key]?.tasks == 0 { locks[key] = nil }
        }
    }
}
