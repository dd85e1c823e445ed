import Logging
import NIOCore
import VikNetwork
import VikPlatform
import VikWire

/// This node's connection to one peer on one channel. It dials, performs the handshake, queues outgoing messages, and
/// redials until it is stopped.
///
/// Bound to the node's loop.
final class PeerLink: PeerConnectionOwner {
    private enum State {
        case new
        case dialling
        case connected(PeerConnection)
        case waiting(Scheduled<Void>)
        case stopped
    }

    private let member: MemberID
    private let target: PeerAddress
    private let channel: PeerChannel
    private unowned let transport: PeerTransport
    private let maxQueueBytes: Int
    private var logger: Logger
    private var state = State.new
    private var backoff: ExponentialBackoff
    /// The last logged reason why the peer cannot be reached. Each is logged once.
    private var trouble: String?
    /// Why the last connection or attempt failed; nil before the first failure.
    private var lastFailure: CloseReason?
    /// Until then, or the first connection, it is normal that the peer cannot be reached.
    private var quietUntil: NIODeadline

    /// Whether the current attempt is unencrypted.
    private var doesWithoutEncryption = false
    /// The last attempt failed to connect.
    private var wasUnreachable = false
    /// After this time, a Hello from the peer cuts the retry delay short.
    private var redialsFrom = NIODeadline.distantFuture
    /// The connection, once the handshake is done.
    private var open: PeerConnection?
    /// The log position that the peer's store had acknowledged when this node sent its Hello.
    private var acknowledged: AcknowledgedLog?
    private var openedAt = NIODeadline.uptimeNanoseconds(0)
    /// Frames encoded since the last flush.
    private var pending = ByteBuffer()
    /// Bytes of earlier flushes that the socket had not accepted when last checked.
    private var unsentBytes = 0

    init(to member: MemberID, at peer: PeerAddress, on channel: PeerChannel, of transport: PeerTransport) {
        self.member = member
        target = peer
        self.channel = channel
        self.transport = transport
        let options = transport.options
        quietUntil = .now() + options.startupGrace
        maxQueueBytes = options.maxQueueBytes(channel)
        backoff = options.redialBackoff(seed: options.seed ^ member.rawValue ^ UInt64(channel.rawValue))
        logger = transport.logger
        logger[metadataKey: "peer"] = "\(peer.address)"
        logger[metadataKey: "channel"] = "\(channel)"
    }

    func start() {
        guard case .new = state else { return }
        dial()
    }

    /// Redials immediately, because the peer is up. Does nothing if the peer has just accepted an attempt; otherwise
    /// two links that keep opening and breaking would redial each other as fast as the network allows.
    func redial() {
        guard case .waiting(let timer) = state, redialsFrom <= .now() else { return }
        timer.cancel()
        dial()
    }

    var linkState: LinkState { open != nil ? .up : lastFailure?.linkState ?? .unexplained }

    /// The peer's reply to the handshake, while the connection is open.
    var peer: Hello? { open?.peer }

    /// Whether the peer is connected without encryption.
    var isPlain: Bool { open.map { !$0.isEncrypted } ?? false }

    /// Closes the connection and redials if it relies on a secret or CA that is no longer in `credentials`.
    func endUnlessTrusted(by credentials: PeerCredentials) {
        if case .connected(let connection) = state { connection.endUnlessTrusted(by: credentials) }
    }

    /// Ends the connection if it leads to another store.
    func keep(_ store: StoreID) {
        guard let open, let peer = open.peer, peer.store != store else { return }
        open.end(.otherStore)
    }

    func stop(_ ending: CloseReason) {
        let last = state
        state = .stopped
        switch last {
        case .connected(let connection): connection.end(ending)
        case .waiting(let timer): timer.cancel()
        case .new, .dialling, .stopped: break
        }
    }

    /// Ends the connection, if there is one; redials after a pause.
    func end(_ ending: CloseReason) {
        if case .connected(let connection) = state { connection.end(ending) }
    }

    // MARK: Sending

    func send(_ message: Message) {
        guard let open else { return }
        if unsentBytes + pending.readableBytes >= maxQueueBytes {
            unsentBytes = open.unsentBytes
            guard unsentBytes + pending.readableBytes < maxQueueBytes else {
                // The next heartbeat makes up for a lost one, but the other channels cannot continue after a gap.
                if channel != .control { open.end(.queueFull) }
                return
            }
        }
        FrameEncoder.write(message, into: &pending)
    }

    func flush() {
        guard let open, pending.readableBytes > 0 else { return }
        transport.bytesSent += UInt64(pending.readableBytes)
        open.write(pending)
        unsentBytes = open.unsentBytes
        if unsentBytes == 0, pending.storageCapacity <= TransportOptions.maxIdleBufferBytes {
            pending.clear()
        } else {
            pending = ByteBuffer()
        }
    }

    // MARK: Dialling

    private func dial(isPlain: Bool = false) {
        state = .dialling
        doesWithoutEncryption = isPlain
        // Deferred, because a connection that opens immediately calls back into the node, which may be the caller.
        transport.eventLoop.assumeIsolated().execute { [self] in
            guard case .dialling = state else { return }
            target.dial { self.dialled($0) }
        }
    }

    private func dialled(_ result: Result<any Channel, CloseReason>) {
        guard case .dialling = state else {
            if case .success(let socket) = result { socket.close(promise: nil) }
            return
        }
        switch result {
        case .failure(let ending):
            wasUnreachable = true
            retry(after: ending)
        case .success(let socket):
            guard socket.isActive else { return retry(after: .closedByPeer) }
            let connection = PeerConnection(
                to: target.address.host, expecting: .helloReply, isPlain: doesWithoutEncryption,
                options: transport.options,
                owner: self)
            state = .connected(connection)
            wasUnreachable = false
            do {
                try socket.pipeline.syncOperations.addHandler(connection)
            } catch {
                connection.end(CloseReason(cause: errorText(of: error)))
            }
        }
    }

    private func retry(after ending: CloseReason) {
        if ending == .closedAtEncryption, transport.options.acceptsPlainPeers { return dial(isPlain: true) }
        let wasTurnedAway = ending == .unknownToPeer || ending == .storeRejected
        lastFailure = ending
        transport.noteLinkChange()
        // A rejection has already been logged where it was decided.
        if wasUnreachable, .now() < quietUntil {
            logger.debug("the peer is not up yet: \(ending)")
        } else if trouble != ending.cause, !ending.isRejection {
            trouble = ending.cause
            logger.warning("not connected to the peer: \(ending)")
        }
        // A rejected node may become a member again, but that is not urgent.
        if wasTurnedAway { backoff.skipToLongest() }
        let pause = TimeAmount(backoff.nextPause())
        redialsFrom =
            wasTurnedAway ? .distantFuture : wasUnreachable ? .now() : .now() + transport.options.minRetryDelay
        let timer = transport.eventLoop.assumeIsolated().scheduleTask(in: pause) {
            // A timer that was due when it was cancelled still fires.
            if case .waiting = self.state { self.dial() }
        }
        state = .waiting(timer)
    }

    // MARK: PeerConnectionOwner

    func connectionBegan(_ connection: PeerConnection) {}

    func connectionMayGreet(_ connection: PeerConnection) {
        acknowledged = transport.delegate.acknowledgedLog(of: member)
        var bytes = ByteBuffer()
        FrameEncoder.write(hello: transport.hello(to: member, on: channel), into: &bytes)
        connection.write(bytes)
    }

    func connection(_ connection: PeerConnection, received frame: Frame) throws(WireError) {
        let hello = try Hello(from: frame)
        let handshake = transport.handshake(receiving: hello)
        switch handshake.decideAsDialler(of: member, at: target.address.description, on: channel) {
        case .accept: establish(connection, with: hello)
        case .retire(let reason):
            transport.delegate.transportFoundSuccessor(cause: "\(reason.naming(host: connection.remoteHost))")
            connection.end(reason)
        case .storeRejected:
            connection.end(.storeRejected)
            transport.delegate.transportIsRejected(by: hello)
        case .unknownToPeer(let reason):
            connection.end(reason)
            transport.delegate.transportIsUnknown(to: hello)
        case .close(let reason): connection.end(reason.naming(host: connection.remoteHost))
        }
    }

    private func establish(_ connection: PeerConnection, with hello: Hello) {
        connection.established(with: hello, allowing: .nothing)
        target.reached(at: connection.remoteAddress)
        open = connection
        openedAt = .now()
        trouble = nil
        quietUntil = .distantPast
        transport.noteLinkChange()
        logger.debug("the peer has accepted the connection", metadata: ["label": "\(hello.nodeName)"])
        transport.delegate.transportConnected(
            hello, at: target.address.description, channel, acknowledged: acknowledged)
    }

    func connectionReadComplete(_ connection: PeerConnection) {}

    func connectionEnded(_ connection: PeerConnection, _ ending: CloseReason) {
        let wasOpen = open != nil
        if !wasOpen { target.failed(at: connection.remoteAddress) }
        if wasOpen {
            // A connection that breaks soon counts as a failed attempt, so that the pauses still grow.
            if openedAt + transport.options.maxRetryDelay < .now() { backoff.reset() }
            transport.tellDelegateLater { [member, channel] in
                $0.transportDisconnected(member, channel, because: ending)
            }
        }
        open = nil
        pending = ByteBuffer()
        unsentBytes = 0
        guard case .connected = state else { return }
        retry(after: wasOpen || ending != .closedByPeer ? ending : .unanswered)
    }
}
