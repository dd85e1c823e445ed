import NIOCore
import VikNetwork
import VikPlatform
import VikWire

/// Receives the events of a ``PeerConnection``.
protocol PeerConnectionOwner: AnyObject {
    /// The socket is open.
    func connectionBegan(_ connection: PeerConnection)
    /// The dialler has started a TLS handshake. Allow it with ``PeerConnection/encrypt()``, now or later.
    func connectionAsksToEncrypt(_ connection: PeerConnection)
    /// The other side has proved that it knows the cluster's secret, if there is one. The handshake comes next.
    func connectionMayGreet(_ connection: PeerConnection)
    /// A frame of a type that the connection's mode allows. An error ends the connection.
    func connection(_ connection: PeerConnection, received frame: Frame) throws(WireError)
    func connectionReadComplete(_ connection: PeerConnection)
    /// Called once, before the socket is closed; no call follows it.
    func connectionEnded(_ connection: PeerConnection, _ ending: CloseReason)
}

extension PeerConnectionOwner {
    /// A dialled connection never asks.
    func connectionAsksToEncrypt(_ connection: PeerConnection) {}
}

/// A replication connection, dialled or accepted. It splits incoming bytes into frames, and closes at the first byte
/// that violates the protocol. Other connections are not affected. If the cluster has a secret or a CA, the connection
/// is encrypted, and both sides first prove that they belong to the cluster.
///
/// Bound to the node's loop; the last handler of its channel, and the only one unless it encrypts.
final class PeerConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// Nil until the handshake is done.
    private(set) var peer: Hello?
    private var owner: (any PeerConnectionOwner)?
    private var context: ChannelHandlerContext?
    private var decoder: FrameDecoder
    private let side: PeerAuthentication.Side
    /// Nil if any peer is trusted.
    private let credentials: PeerCredentials?
    /// Whether the other side is trusted without encryption.
    private let mayBePlain: Bool
    private var trust: Trust
    /// The certificate that the other side presented, and the secret that it proved.
    private var certificate: PeerCertificate?
    private var secret: ClusterSecret?
    /// The host that was dialled; nil if the other side has dialled.
    private let dialledHost: String?
    /// The frames that may start the handshake.
    private let handshakeMode: FrameDecoder.Mode
    /// Received bytes that are not yet a whole frame. Limited to one frame, whose length was checked, and one read.
    private var rest = ByteBuffer()
    private let options: TransportOptions
    private var watch: AcknowledgementWatch
    /// Times out the handshake, and later schedules the next check for acknowledgements.
    private var timer: Scheduled<Void>?
    private var hasBegun = false

    /// The progress of the other side's authentication. Only trusted frames reach the owner.
    private enum Trust {
        /// Its first byte shows whether it encrypts.
        case unknown
        /// Waiting to start the TLS handshake.
        case waiting
        case encrypting
        case proving(PeerAuthentication)
        case full
    }

    /// - Parameters:
    ///   - mode: the frames that may start the other side's handshake.
    ///   - host: the host that was dialled; nil for an acceptor.
    ///   - isPlain: whether a dialler skips encryption, as ``TransportOptions/acceptsPlainPeers`` allows.
    init(
        to host: String?, expecting mode: FrameDecoder.Mode, isPlain: Bool = false, options: TransportOptions,
        owner: any PeerConnectionOwner
    ) {
        side = host == nil ? .acceptor : .dialler
        dialledHost = host
        credentials = options.credentials?.current
        mayBePlain = (side == .acceptor || isPlain) && options.acceptsPlainPeers
        trust = credentials == nil ? .full : .unknown
        handshakeMode = mode
        decoder = FrameDecoder(mode: credentials == nil ? mode : .nothing)
        self.options = options
        watch = AcknowledgementWatch(limit: options.unacknowledgedTimeout)
        self.owner = owner
    }

    /// The remote side's host, for log lines.
    var remoteHost: String {
        context?.remoteAddress?.ipAddress ?? "an unknown address"
    }

    /// Completes the handshake: the other side is `peer`, and only frames that `mode` allows may follow.
    func established(with peer: Hello, allowing mode: FrameDecoder.Mode) {
        self.peer = peer
        decoder.mode = mode
        timer?.cancel()
        scheduleWatch()
    }

    /// Allows no further frame, because this node's reply comes next. That may take a while.
    func expectNothing() {
        decoder.mode = .nothing
    }

    /// Takes one system call if the socket accepts all of it.
    func write(_ bytes: ByteBuffer) {
        context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    /// Bytes that the socket has not accepted yet; 0 while the channel is still writable.
    var unsentBytes: Int {
        guard let channel = context?.channel, !channel.isWritable else { return 0 }
        return (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    /// Whether the other side may claim to be at `host`. This can be checked only with CA-signed certificates.
    func isNamed(_ host: String) -> Bool {
        guard let credentials, let certificate else { return true }
        return credentials.accepts(certificate, ofHost: host)
    }

    /// Whether the connection uses TLS.
    var isEncrypted: Bool { certificate != nil }

    /// Ends the connection if it relies on a secret or a CA that the node no longer trusts.
    func endUnlessTrusted(by new: PeerCredentials) {
        guard let credentials, !new.keepsConnection(of: credentials, provedBy: secret) else { return }
        end(.outdatedCredentials)
    }

    func end(_ ending: CloseReason) {
        guard let owner else { return }
        self.owner = nil
        timer?.cancel()
        timer = nil
        rest = ByteBuffer()
        owner.connectionEnded(self, ending)
        context?.channel.letKernelGiveUp(after: options.unacknowledgedTimeout)
        context?.close(promise: nil)
    }

    /// Where the other side was reached.
    var remoteAddress: SocketAddress? { context?.remoteAddress }

    // MARK: ChannelInboundHandler

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { begin() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        end(closedByPeer)
        self.context = nil
    }

    func channelActive(context: ChannelHandlerContext) {
        begin()
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(closedByPeer)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let owner else { return }
        var incoming = unwrapInboundIn(data)
        let startsAfresh = rest.readableBytes == 0
        if startsAfresh { rest = incoming } else { rest.writeBuffer(&incoming) }
        if isWaitingToEncrypt(isFirst: startsAfresh) { return }
        do throws(WireError) {
            while let frame = try decoder.next(from: &rest) {
                switch trust {
                case .proving(let authentication): follow(try authentication.judge(frame))
                case .unknown, .waiting, .encrypting, .full: try owner.connection(self, received: frame)
                }
                guard self.owner != nil else { return }
            }
        } catch {
            return end(ending(after: error))
        }
        if rest.readableBytes == 0 {
            // Returns the storage to the channel, which reuses it unless an entry holds it.
            rest = ByteBuffer()
        } else if startsAfresh || rest.readerIndex > 0 {
            // Copies only the rest. A write to shared storage would copy everything.
            rest = context.channel.allocator.buffer(buffer: rest)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        owner?.connectionReadComplete(self)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .encrypting = trust, let credentials, let opened = event as? SecureChannel.Opened else {
            return context.fireUserInboundEventTriggered(event)
        }
        certificate = opened.certificate
        if let dialledHost, !isNamed(dialledHost) { return end(.otherName(dialledHost)) }
        guard !credentials.secrets.isEmpty else { return beginHandshake(after: nil) }
        let authentication = PeerAuthentication(as: side, credentials, peer: opened.fingerprint)
        trust = .proving(authentication)
        decoder.mode = .authenticationProof
        if let opening = authentication.opening { write(opening) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? SecureChannelError { return end(.failed(toEncrypt: error)) }
        // A peer without encryption may close before reading the whole TLS greeting, which shows up here as an error.
        if case .encrypting = trust, side == .dialler { return end(.closedAtEncryption) }
        end(CloseReason(cause: errorText(of: error)))
    }

    /// A dialled socket is active when the handler is added, an accepted one becomes active later.
    private func begin() {
        guard !hasBegun else { return }
        hasBegun = true
        timer = context?.eventLoop.assumeIsolated().scheduleTask(in: options.handshakeTimeout) { [self] in
            // A timer that was due when it was cancelled still fires.
            if peer == nil { end(.handshakeTimedOut) }
        }
        owner?.connectionBegan(self)
        if credentials == nil {
            owner?.connectionMayGreet(self)
        } else if side == .acceptor {
            // The dialler speaks first, and its first byte shows whether it encrypts.
            return
        } else if mayBePlain {
            beginHandshake(after: nil)
        } else {
            trust = .waiting
            encrypt()
        }
    }

    private func scheduleWatch() {
        timer = context?.eventLoop.assumeIsolated().scheduleTask(in: options.watchInterval) { [self] in
            // A timer that was due when it was cancelled still fires.
            guard owner != nil, let channel = context?.channel else { return }
            channel.withAcknowledgementFigures { [self] figures in
                if watch.isOverdue(figures, now: .now()) { end(.unacknowledged) } else { scheduleWatch() }
            }
        }
    }

    // MARK: Trust

    /// Inserts TLS between the socket and this handler, and feeds it the bytes received so far.
    func encrypt() {
        guard case .waiting = trust, owner != nil, let context, let credentials else { return }
        trust = .encrypting
        let pipeline = context.pipeline.syncOperations
        do {
            let handlers = side == .dialler ? try credentials.dialling() : credentials.accepting()
            try pipeline.addHandlers(handlers, position: .before(self))
        } catch {
            return end(CloseReason(cause: errorText(of: error)))
        }
        guard rest.readableBytes > 0 else { return }
        let first = rest
        rest = ByteBuffer()
        pipeline.fireChannelRead(NIOAny(first))
    }

    /// Whether the received bytes are meant for TLS, which has not started yet.
    ///
    /// - Parameter isFirst: whether no bytes are left over from earlier reads.
    private func isWaitingToEncrypt(isFirst: Bool) -> Bool {
        switch trust {
        case .unknown where isFirst && beginsTLS:
            trust = .waiting
            owner?.connectionAsksToEncrypt(self)
            return true
        case .unknown where mayBePlain:
            beginHandshake(after: nil)
            return false
        case .waiting:
            // A real ClientHello is much shorter.
            let count = rest.readableBytes
            let limit = TransportOptions.maxReadBytes
            if count > limit {
                end(.violation(.tooLarge(field: "first message", value: UInt64(count), limit: UInt64(limit))))
            }
            return true
        case .unknown, .encrypting, .proving, .full: return false
        }
    }

    /// 0x16 is the type of a TLS handshake record. No frame is long enough to start with that byte.
    private var beginsTLS: Bool { rest.getInteger(at: rest.readerIndex) == UInt8(0x16) }

    private func follow(_ verdict: PeerAuthentication.Verdict) {
        switch verdict {
        case .known(let secret, let answer):
            self.secret = secret
            beginHandshake(after: answer)
        case .rejected(let ending): end(ending)
        }
    }

    private func beginHandshake(after answer: ByteBuffer?) {
        trust = .full
        decoder.mode = handshakeMode
        if let answer { write(answer) }
        owner?.connectionMayGreet(self)
    }

    /// The most likely reason if the other side closes the connection now.
    private var closedByPeer: CloseReason {
        switch trust {
        case .encrypting where side == .dialler: .closedAtEncryption
        case .proving where side == .dialler: .closedAtProof
        // A probe that only connects is not a sign of trouble.
        case .unknown, .waiting, .encrypting, .proving, .full: .closedByPeer
        }
    }

    /// If only one side has a secret, neither violates the protocol, so the log must name the configuration error.
    private func ending(after error: WireError) -> CloseReason {
        var type = MessageType.allCases.first { error == .frameType($0.rawValue) }
        // These take the place of a Hello.
        if type == .joinRequest || type == .addressRequest { type = .hello }
        switch (trust, type) {
        case (.unknown, .hello):
            return credentials?.secrets.isEmpty ?? true ? .onlyThisNodeEncrypts : .onlyThisNodeHasSecret
        case (.proving, .hello): return .onlyThisNodeHasSecret
        case (.full, .authenticationProof) where peer == nil: return .onlyPeerHasSecret
        case (.full, _) where credentials == nil && decoder.mode == .hello:
            return beginsTLS ? .onlyPeerEncrypts : .violation(error)
        default: return .violation(error)
        }
    }
}
