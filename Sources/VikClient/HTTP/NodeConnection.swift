import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Synchronization

/// Why a request got no response.
package struct ConnectionError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) {
        self.description = description
    }
}

/// How long to wait for a node.
package struct WaitLimit: Sendable {
    /// How long the node may neither send nor receive anything.
    var silence: Duration
    /// When to give up even if it is still sending.
    var deadline: Instant?
    /// If false, the caller decides what becomes of a connection whose node does not answer.
    var closesConnection: Bool = true

    package init(silence: Duration, deadline: ContinuousClock.Instant? = nil) {
        self.silence = silence
        self.deadline = deadline
    }

    fileprivate var end: Instant {
        let end = Instant.now + silence
        return min(end, deadline ?? end)
    }
}

/// Everything needed to open a connection, except its target.
struct Dialer: Sendable {
    let group: any EventLoopGroup
    let trust: APITrust?
    let token: SharedToken?
    let resolver: HostResolver
    var logger: Logger?
    /// A retry would hide a failed handshake behind another node's error, so it is logged by itself.
    let handshakeWarning = RepeatedWarning()
}

/// One HTTP connection to a node, for one task at a time. It closes when the last reference goes, and must not be
/// reused after an error.
///
/// The socket is read no faster than the caller consumes the response.
package final class NodeConnection: Sendable {
    /// Larger than any line of a watch, and any response except a backup.
    static let maxBodyBytes = 64 << 20
    /// A smaller body is sent in one flight of packets.
    private static let minUploadBytes: Int = 16 << 10
    private static let uploadCheckInterval: Duration = .milliseconds(250)

    let target: APITarget
    /// That of the route on which it was made.
    let generation: Int
    private let label: Mutex<String?>
    private let dialer: Dialer
    private let channel: any Channel
    private let inbox: Inbox

    /// - Parameter round: chooses which of the name's addresses is tried first.
    init(to target: APITarget, route: String?, generation: Int = 0, round: Int, _ dialer: Dialer, _ limit: WaitLimit)
        async throws(ConnectionError)
    {
        guard !target.isSecure || dialer.trust != nil else { throw ConnectionError("\(target) needs TLS settings") }
        let inbox = Inbox(on: dialer.group.next())
        let end = limit.end
        let addresses: [SocketAddress]
        do throws(ConnectionError) {
            addresses = try await dialer.resolver.addresses(of: target.host, inbox.wakeup, until: end)
        } catch {
            throw ConnectionError("cannot connect to \(target): \(error)")
        }
        let connecting = ClientBootstrap(group: inbox.wakeup.eventLoop)
            .resolver(ResolvedAddresses(addresses: addresses, round: round, eventLoop: inbox.wakeup.eventLoop))
            .connectTimeout(TimeAmount(limit.silence))
            .channelOption(.autoRead, value: false)
            .connect(host: target.host, port: target.port)
            // Not in the channel initializer, which also runs for the addresses of a name that fail to connect.
            .flatMapThrowing { channel in
                let pipeline = channel.pipeline.syncOperations
                do {
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(InboxHandler(inbox, host: target.host))
                    if target.isSecure, let trust = dialer.trust {
                        try pipeline.addHandlers(trust.dialling(target, logger: dialer.logger), position: .first)
                    }
                } catch {
                    channel.close(promise: nil)
                    throw error
                }
                return channel
            }
        connecting.whenComplete { inbox.connected($0) }
        while inbox.channel == nil, inbox.failure == nil, await inbox.wakeup.wait(until: end) {}
        guard let channel = inbox.channel else {
            connecting.whenSuccess { $0.closeAtOnce() }
            throw ConnectionError("cannot connect to \(target): \(inbox.failure ?? "timed out")")
        }
        self.target = target
        self.generation = generation
        label = Mutex(route)
        self.channel = channel
        self.inbox = inbox
        self.dialer = dialer
    }

    deinit {
        close()
    }

    /// The ``ProxyRoute`` label of its requests.
    var route: String? {
        get { label.withLock { $0 } }
        set { label.withLock { $0 = newValue } }
    }

    /// When its last response ended, or else when it was made.
    var respondedAt: Instant { inbox.respondedAt }

    /// False once the node is known to have closed it.
    var isOpen: Bool { channel.isActive && inbox.failure == nil }

    func close() {
        if channel.isActive { channel.closeAtOnce() }
    }

    /// Whether neither a handshake nor its size would hold the request back.
    func sendsAtOnce(_ request: APIRequest) -> Bool {
        inbox.takenResponses > 0 && request.body?.readableBytes ?? 0 < Self.minUploadBytes
    }

    /// For a request whose caller has stopped waiting.
    func closeUnlessAnswered(within time: Duration) {
        let count: Int = inbox.takenResponses
        channel.eventLoop.scheduleTask(in: TimeAmount(time)) { [weak self] in
            if let self, inbox.receivedResponses == count { close() }
        }
    }

    /// Drops what has arrived of the response to such a request.
    ///
    /// - Returns: whether that was all, so that the connection can carry another.
    func dropLateResponse() -> Bool {
        while let part = inbox.take() {
            if case .end = part { return true }
        }
        channel.read()
        return false
    }

    /// Sends a request and reads the whole response.
    func exchange(_ request: APIRequest, _ limit: WaitLimit) async throws(ConnectionError) -> APIResponse {
        var response = try await send(request, limit)
        response.body = try await body(limit)
        return response
    }

    /// Sends a request and waits for the head of the response. The previous body must have been read.
    func send(_ request: APIRequest, _ limit: WaitLimit) async throws(ConnectionError) -> APIResponse {
        var head = HTTPRequestHead(
            version: .http1_1, method: HTTPMethod(rawValue: request.method.rawValue), uri: request.path)
        head.headers.add(name: "Host", value: target.hostField)
        head.headers.add(name: "Accept-Encoding", value: "identity")
        if let route { head.headers.add(name: "Vik-Route", value: route) }
        let token: String? = dialer.token?.value
        if let token { head.headers.add(name: "Authorization", value: "Bearer \(token)") }
        for (name, value) in request.fields { head.headers.add(name: name, value: value) }
        if let body = request.body {
            head.headers.add(name: "Content-Type", value: "application/json")
            head.headers.add(name: "Content-Length", value: String(body.readableBytes))
        }
        channel.eventLoop.execute { [channel, head] in
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            if let body = request.body { channel.write(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil) }
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
        }
        let isUpload = request.body?.readableBytes ?? 0 >= Self.minUploadBytes
        while true {
            if case .head(let head) = try await next(limit, isUploading: isUpload) {
                var response = APIResponse(status: Int(head.status.code), headers: head.headers)
                response.token = token
                // A probe needs no token.
                if let token, response.followsAuthentication, request.path != "/livez" {
                    dialer.token?.noteAccepted(token)
                }
                return response
            }
        }
    }

    /// The next piece of the response body; nil after the last.
    package func nextPiece(_ limit: WaitLimit) async throws(ConnectionError) -> ByteBuffer? {
        if case .body(let bytes) = try await next(limit) { bytes } else { nil }
    }

    /// The rest of the response body.
    package func body(_ limit: WaitLimit) async throws(ConnectionError) -> ByteBuffer {
        var body = ByteBuffer()
        while var piece = try await nextPiece(limit) {
            guard body.readableBytes + piece.readableBytes <= Self.maxBodyBytes else {
                throw ConnectionError("\(target) sent a larger response than any VikDB node would")
            }
            body.writeBuffer(&piece)
        }
        return body
    }

    private func next(_ limit: WaitLimit, isUploading: Bool = false) async throws(ConnectionError)
        -> HTTPClientResponsePart
    {
        var end = limit.end
        var unsent: Int = isUploading ? .max : 0
        while true {
            // In this order, so that parts that arrive just before the connection ends are not missed.
            let failure = inbox.failure
            if let part = inbox.take() { return part }
            if let failure {
                if inbox.isHandshakeFailure, dialer.handshakeWarning.isDue() {
                    dialer.logger?.warning("\(target): \(failure)")
                }
                throw ConnectionError("\(target): \(failure)")
            }
            channel.read()
            if unsent > 0 {
                let rest = await channel.unacknowledgedBytes
                if rest != unsent { end = limit.end }
                unsent = rest
            }
            guard .now < end, !Task.isCancelled else {
                if limit.closesConnection { close() }
                throw ConnectionError("\(target) does not answer")
            }
            _ = await inbox.wakeup.wait(until: unsent > 0 ? min(end, .now + Self.uploadCheckInterval) : end)
        }
    }
}

extension Channel {
    fileprivate var unacknowledgedBytes: Int {
        get async {
            let count = eventLoop.submit {
                let buffered = try self.syncOptions?.getOption(.bufferedWritableBytes) ?? 0
                let inKernel = try self.pipeline.syncOperations.withUnsafeTransportIfAvailable(
                    of: NIOBSDSocket.Handle.self
                ) {
                    Platform.unacknowledgedBytes(of: $0)
                }
                return buffered + (inKernel ?? 0)
            }
            return (try? await count.get()) ?? 0
        }
    }

    /// TLS would keep the socket open for seconds while it waits for the node's close_notify, and so delay the shutdown
    /// of the event loop.
    fileprivate func closeAtOnce() {
        eventLoop.execute {
            let tls = try? self.pipeline.syncOperations.context(handlerType: NIOSSLClientHandler.self)
            self.close(promise: nil)
            tls?.close(promise: nil)
        }
    }
}

/// Passes a connection's events from its event loop to its task. Thread-safe.
private final class Inbox: Sendable {
    private struct State {
        var channel: (any Channel)?
        var parts = CircularBuffer<HTTPClientResponsePart>()
        var failure: String?
        var isHandshakeFailure: Bool = false
        var receivedResponses: Int = 0
        var takenResponses: Int = 0
        var respondedAt: Instant = .now
    }

    private let state = Mutex(State())
    let wakeup: Wakeup

    init(on eventLoop: any EventLoop) {
        wakeup = Wakeup(on: eventLoop)
    }

    var channel: (any Channel)? { state.withLock { $0.channel } }
    var failure: String? { state.withLock { $0.failure } }
    var isHandshakeFailure: Bool { state.withLock { $0.isHandshakeFailure } }
    var receivedResponses: Int { state.withLock { $0.receivedResponses } }
    var respondedAt: Instant { state.withLock { $0.respondedAt } }
    var takenResponses: Int { state.withLock { $0.takenResponses } }

    func take() -> HTTPClientResponsePart? {
        state.withLock { state in
            let part = state.parts.popFirst()
            if case .end = part { state.takenResponses += 1 }
            return part
        }
    }

    func put(_ part: HTTPClientResponsePart) {
        state.withLock { state in
            state.parts.append(part)
            guard case .end = part else { return }
            state.receivedResponses += 1
            state.respondedAt = .now
        }
    }

    func connected(_ result: Result<any Channel, any Error>) {
        switch result {
        case .success(let channel):
            state.withLock { $0.channel = channel }
            wakeup.signal()
        case .failure(let error): end(Self.text(of: error))
        }
    }

    func end(_ reason: String, isHandshakeFailure: Bool = false) {
        state.withLock { state in
            guard state.failure == nil else { return }
            state.failure = reason
            state.isHandshakeFailure = isHandshakeFailure
        }
        wakeup.signal()
    }

    static func text(of error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            error.connectionErrors.last.map { text(of: $0.error) } ?? "the name cannot be resolved"
        case let error as IOError: Platform.errorText(error.errnoCode)
        case ChannelError.connectTimeout: "timed out"
        case NIOSSLError.uncleanShutdown: "the connection ended early"
        default: "\(error)"
        }
    }
}

/// The last handler of the connection.
private final class InboxHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    private let inbox: Inbox
    private let host: String

    init(_ inbox: Inbox, host: String) {
        self.inbox = inbox
        self.host = host
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        inbox.put(unwrapInboundIn(data))
    }

    /// Also after a read that completed no part: the task must ask for the next read.
    func channelReadComplete(context: ChannelHandlerContext) {
        inbox.wakeup.signal()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let tls = try? context.pipeline.syncOperations.handler(type: NIOSSLClientHandler.self)
        let explanation = HandshakeFailure.explanation(of: error, host: host, presented: tls?.peerCertificate)
        inbox.end(explanation ?? Inbox.text(of: error), isHandshakeFailure: explanation != nil)
        context.channel.closeAtOnce()
    }

    func channelInactive(context: ChannelHandlerContext) {
        inbox.end("the connection ended early")
    }
}
