import Logging
import NIOCore
import NIOPosix
import VikNetwork
import VikWire

/// Accepts connections from peers, replies to their handshakes, and delivers their messages.
///
/// Bound to the node's loop.
final class PeerListener: PeerConnectionOwner {
    private struct Key: Hashable {
        let member: MemberID
        let channel: PeerChannel
        /// Whether the peer presented the store that was on record for the member at the time.
        let isOnRecord: Bool
    }

    /// A queue of connections, one of which may start its TLS handshake per interval.
    private struct Turns {
        let interval: TimeAmount
        var waiting: [ObjectIdentifier] = []
    }

    /// Several nodes may dial from one host and be rejected for different reasons.
    private struct LoggedRejection: Hashable {
        let host: String
        let cause: String
    }

    private unowned let transport: PeerTransport
    private let options: TransportOptions
    private let logger: Logger
    private let eventLoop: any EventLoop
    /// A socket accepted before the stop may become active after it, when the transport is gone.
    private var isStopped = false
    /// Connections that have not finished their handshake.
    private var strangers: [ObjectIdentifier: PeerConnection] = [:]
    /// The quotas for those connections. Peer addresses have a separate quota of the same size, so that outsiders
    /// cannot stop members from connecting.
    private var places: (peers: Quota<ObjectIdentifier>, others: Quota<ObjectIdentifier>)
    /// Connections waiting to start their TLS handshake.
    private var peerTurns = Turns(interval: TransportOptions.peersTurn)
    private var strangerTurns = Turns(interval: TransportOptions.strangersTurn)
    /// Established connections. Each peer and channel may have one from the store on record and one from another store.
    private var accepted: [Key: PeerConnection] = [:]
    /// Peers whose last established connection stopped passing packets.
    private var timedOut: Set<MemberID> = []
    /// Whether the current read brought a message.
    private var hasMessages = false
    /// Logged rejections, so that each cause is logged once for each host.
    private var rejections: Set<LoggedRejection> = []
    /// For each peer, the last two hosts that were logged as claiming to be it.
    private var loggedClaims: [MemberID: Set<String>] = [:]

    init(of transport: PeerTransport) {
        self.transport = transport
        options = transport.options
        logger = transport.logger
        eventLoop = transport.eventLoop
        places = (Quota(limit: options.maxStrangers), Quota(limit: options.maxStrangers))
    }

    /// - Parameter addresses: the candidates; the first that is available on this machine is bound.
    func makeListener(at addresses: [SocketAddress]) throws -> Listener {
        let listener = NIOLoopBound(self, eventLoop: eventLoop)
        return try Listener("replication", at: addresses, on: eventLoop, logger: logger) {
            [eventLoop, options] descriptor in
            ServerBootstrap(group: eventLoop, childGroup: eventLoop)
                .serverChannelOption(.autoRead, value: false)
                .childReplicationOptions(options)
                .childChannelInitializer { socket in
                    socket.eventLoop.makeCompletedFuture {
                        let connection = PeerConnection(
                            to: nil, expecting: .hello, options: options, owner: listener.value)
                        try socket.pipeline.syncOperations.addHandler(connection)
                    }
                }
                .withBoundSocket(descriptor)
        }
    }

    /// Ends the connections of members that are no longer peers, or have another address now.
    func endConnections(exceptOf isPeer: (MemberID) -> Bool) {
        for (key, connection) in accepted {
            let local: LocalHello = transport.delegate.localHello(to: key.member)
            if !isPeer(key.member) || !local.admitsPeer(at: connection.peer?.address ?? "") { connection.end(.notPeer) }
        }
        timedOut = timedOut.filter(isPeer)
        loggedClaims = loggedClaims.filter { isPeer($0.key) }
    }

    /// Ends the connections that a member has dialled.
    func end(_ ending: CloseReason, ofMember member: MemberID) {
        for (key, connection) in accepted where key.member == member { connection.end(ending) }
    }

    /// Closes connections that rely on a secret or CA that is no longer in `credentials`.
    func endConnections(notTrustedBy credentials: PeerCredentials) {
        for connection in Array(strangers.values) + Array(accepted.values) {
            connection.endUnlessTrusted(by: credentials)
        }
    }

    /// Members that have dialled without encryption.
    var plainMembers: [MemberID] { accepted.filter { !$0.value.isEncrypted }.map(\.key.member) }

    /// Whether the member has both of its permanent connections to this node. Only the dialler learns why an attempt
    /// fails.
    func linkState(from member: MemberID) -> LinkState {
        let channels = accepted.keys.filter { $0.member == member }.map(\.channel)
        if channels.contains(.control), channels.contains(.bulk) { return .up }
        return timedOut.contains(member) ? CloseReason.unacknowledged.linkState : .unexplained
    }

    /// What a connected peer announces. The store on record takes precedence.
    func hello(of member: MemberID) -> Hello? {
        for isOnRecord in [true, false] {
            for channel in PeerChannel.allCases {
                let key = Key(member: member, channel: channel, isOnRecord: isOnRecord)
                if let peer = accepted[key]?.peer { return peer }
            }
        }
        return nil
    }

    /// Closes all connections, and any that is accepted later.
    func stop() {
        isStopped = true
        for connection in Array(strangers.values) + Array(accepted.values) {
            connection.end(.stopped)
        }
    }

    // MARK: PeerConnectionOwner

    func connectionBegan(_ connection: PeerConnection) {
        guard !isStopped else { return connection.end(.stopped) }
        let stranger = ObjectIdentifier(connection)
        strangers[stranger] = connection
        let displaced =
            isAtPeersAddress(connection)
            ? places.peers.admit(stranger, of: SourceAddress(connection.remoteAddress, isWhole: true))
            : places.others.admit(stranger, of: SourceAddress(connection.remoteAddress))
        if let displaced, let connection = strangers[displaced] { connection.end(.tooManyStrangers) }
    }

    private func isAtPeersAddress(_ connection: PeerConnection) -> Bool {
        transport.hasPeer(at: SourceAddress(connection.remoteAddress, isWhole: true))
    }

    /// TLS handshakes must not monopolize the loop, even those from peer addresses, which other hosts may share. The
    /// queues are short, so each connection gets its turn before it times out.
    func connectionAsksToEncrypt(_ connection: PeerConnection) {
        let turns = isAtPeersAddress(connection) ? \PeerListener.peerTurns : \PeerListener.strangerTurns
        self[keyPath: turns].waiting.append(ObjectIdentifier(connection))
        if self[keyPath: turns].waiting.count == 1 { scheduleTurn(turns) }
    }

    private func scheduleTurn(_ turns: ReferenceWritableKeyPath<PeerListener, Turns>) {
        eventLoop.assumeIsolated().scheduleTask(in: self[keyPath: turns].interval) { [self] in
            // Some connections may have closed in the meantime.
            self[keyPath: turns].waiting.removeAll { strangers[$0] == nil }
            guard let next = self[keyPath: turns].waiting.first else { return }
            self[keyPath: turns].waiting.removeFirst()
            strangers[next]?.encrypt()
            if !self[keyPath: turns].waiting.isEmpty { scheduleTurn(turns) }
        }
    }

    private func forgetStranger(_ connection: PeerConnection) {
        let stranger = ObjectIdentifier(connection)
        strangers[stranger] = nil
        places.peers.remove(stranger)
        places.others.remove(stranger)
    }

    func connectionMayGreet(_ connection: PeerConnection) {}

    func connection(_ connection: PeerConnection, received frame: Frame) throws(WireError) {
        guard let peer = connection.peer else {
            if frame.type == .joinRequest { return answer(connection, try JoinRequest(from: frame)) }
            if frame.type == .addressRequest { return answer(connection, try AddressRequest(from: frame)) }
            return try welcome(connection, try Hello(from: frame))
        }
        let message = try Message(from: frame)
        hasMessages = true
        transport.delegate.transportReceived(message, from: peer)
    }

    func connectionReadComplete(_ connection: PeerConnection) {
        guard hasMessages else { return }
        hasMessages = false
        transport.delegate.transportReadComplete()
    }

    func connectionEnded(_ connection: PeerConnection, _ ending: CloseReason) {
        guard let peer = connection.peer else {
            forgetStranger(connection)
            return logRejection(of: connection, ending)
        }
        for isOnRecord in [true, false] {
            let key = Key(member: peer.member, channel: peer.channel, isOnRecord: isOnRecord)
            if accepted[key] === connection { accepted[key] = nil }
        }
        if ending == .unacknowledged { timedOut.insert(peer.member) }
        transport.noteLinkChange()
        // The read that broke the protocol may have brought valid messages first.
        if hasMessages { transport.tellDelegateLater { [self] _ in connectionReadComplete(connection) } }
        logger.log(
            level: ending.isViolation ? .warning : .debug, "the peer's connection ended: \(ending)",
            metadata: ["peer": "\(peer.address)", "channel": "\(peer.channel)"])
    }

    private func welcome(_ connection: PeerConnection, _ hello: Hello) throws(WireError) {
        guard !hello.isPeerUnknown else { throw .invalid("a hello with a flag that only a reply may have") }
        let announced = try HostPort.parse(hello.address).host
        guard connection.isNamed(announced) else { return connection.end(.otherName(announced)) }
        let handshake = transport.handshake(receiving: hello)
        let decision = handshake.decideAsAcceptor()
        let reply = handshake.reply(for: decision)
        if case .reject(let rejection, let cause) = decision {
            if rejection.mayBeMember, transport.delegate.transportAcquainted(hello) {
                // It is a peer from now on, and will redial in a moment.
                return connection.end(CloseReason(cause: "\(hello.nodeName) was previously unknown"))
            }
            if rejection == .successor { transport.delegate.transportIsUnknown(to: hello) }
            if rejection == .otherAddress { transport.delegate.transportRejectedAddress(of: hello) }
            if handshake.isCallForLostMember { transport.delegate.transportIsClaimed(by: hello) }
            send(reply, on: connection)
            return connection.end(CloseReason(cause: cause))
        }
        forgetStranger(connection)
        let host = connection.remoteHost
        rejections = rejections.filter { $0.host != host }
        connection.established(with: hello, allowing: .messages(hello.channel))
        let isOnRecord = transport.delegate.isOnRecord(hello)
        let key = Key(member: hello.member, channel: hello.channel, isOnRecord: isOnRecord)
        // The store on record replaces every other connection of this member. Another store, which is accepted while
        // that one is silent, replaces only connections of other stores.
        let driven = isOnRecord ? [key, Key(member: hello.member, channel: hello.channel, isOnRecord: false)] : [key]
        let older = driven.compactMap { accepted.removeValue(forKey: $0) }
        accepted[key] = connection
        for replaced in older {
            logIfOtherMachine(connection, replaces: replaced, of: hello)
            replaced.end(.replaced)
        }
        timedOut.remove(hello.member)
        transport.noteLinkChange()
        if isOnRecord { transport.keepLinks(toStoreOf: hello) }
        send(reply, on: connection)
        transport.redial(to: hello.member)
        transport.delegate.transportAccepted(hello)
    }

    /// Two machines with one identity replace each other's connections for as long as both run.
    private func logIfOtherMachine(_ new: PeerConnection, replaces old: PeerConnection, of hello: Hello) {
        let hosts: Set<String> = [new.remoteHost, old.remoteHost]
        guard hosts.count == 2, loggedClaims.updateValue(hosts, forKey: hello.member) != hosts else { return }
        logger.warning(
            "one member has connected from two addresses: unless its address has changed, stop the clone",
            metadata: ["label": "\(hello.nodeName)", "from": "\(new.remoteHost)", "before": "\(old.remoteHost)"])
    }

    private func send(_ reply: Hello?, on connection: PeerConnection) {
        guard let reply else { return }
        var bytes = ByteBuffer()
        FrameEncoder.write(helloReply: reply, into: &bytes)
        connection.write(bytes)
    }

    private func answer(_ connection: PeerConnection, _ request: AddressRequest) {
        if let reply = transport.delegate.addressReply(to: request) {
            var bytes = ByteBuffer()
            FrameEncoder.write(reply, into: &bytes)
            connection.write(bytes)
        }
        connection.end(.answered)
    }

    /// Replies to a node that asks for its member id.
    private func answer(_ connection: PeerConnection, _ request: JoinRequest) {
        connection.expectNothing()
        transport.delegate.joinReply(to: request) { [self] reply in
            // The connection may have timed out meanwhile.
            guard strangers[ObjectIdentifier(connection)] === connection else { return }
            answer(connection, request, reply)
        }
    }

    private func answer(_ connection: PeerConnection, _ request: JoinRequest, _ reply: JoinReply?) {
        guard let reply else {
            return connection.end(
                CloseReason(
                    cause:
                        "\(request.nodeName) asks for its member id, but no majority has confirmed the membership")
            )
        }
        if case .member(_, let configuration) = reply, configuration.level.rawValue > request.maxVersion {
            return connection.end(
                CloseReason(
                    cause:
                        "\(request.nodeName) asks to join, but speaks version \(request.maxVersion) of the protocol, and "
                        + "this cluster needs \(configuration.level): start it with a newer vikdb"))
        }
        var bytes = ByteBuffer()
        FrameEncoder.write(reply, into: &bytes)
        connection.write(bytes)
        if case .unknown = reply {
            connection.end(CloseReason(cause: "\(request.nodeName) asks to join, but is no member yet"))
        } else {
            connection.end(.answered)
        }
    }

    private func logRejection(of connection: PeerConnection, _ ending: CloseReason) {
        let host = connection.remoteHost
        // Neither a probe that only connects nor an answered request is worth a line.
        let isNews = ending != .closedByPeer && ending != .stopped && ending != .answered
        let rejection = LoggedRejection(host: host, cause: ending.cause)
        guard isNews, !rejections.contains(rejection) else { return }
        if rejections.count >= TransportOptions.maxRememberedRejections { rejections.removeAll(keepingCapacity: true) }
        rejections.insert(rejection)
        logger.warning("refused a replication connection: \(ending)", metadata: ["from": "\(host)"])
    }
}
