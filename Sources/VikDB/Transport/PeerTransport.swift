import Logging
import NIOCore
import VikNetwork
import VikWire

/// The node's connections to its peers. It dials two to each peer, on which it sends, and accepts two from each, on
/// which it receives. While a snapshot is sent there is a third (invariant 6; `proto-spec.md`).
///
/// Bound to the node's loop, where it also calls its delegate. Keep it until ``close()``.
package final class PeerTransport {
    private struct Links {
        let peer: PeerAddress
        let control: PeerLink
        let bulk: PeerLink
        /// Nil unless there is a snapshot to send.
        var snapshot: PeerLink?

        func start() {
            control.start()
            bulk.start()
            snapshot?.start()
        }

        func redial() {
            control.redial()
            bulk.redial()
            snapshot?.redial()
        }

        func endUnlessTrusted(by credentials: PeerCredentials) {
            control.endUnlessTrusted(by: credentials)
            bulk.endUnlessTrusted(by: credentials)
            snapshot?.endUnlessTrusted(by: credentials)
        }

        func end(_ ending: CloseReason) {
            control.end(ending)
            bulk.end(ending)
            snapshot?.end(ending)
        }

        func keep(_ store: StoreID) {
            control.keep(store)
            bulk.keep(store)
            snapshot?.keep(store)
        }

        func stop(_ ending: CloseReason) {
            control.stop(ending)
            bulk.stop(ending)
            snapshot?.stop(ending)
            peer.stop()
        }
    }

    let eventLoop: any EventLoop
    let options: TransportOptions
    let logger: Logger
    /// Bytes of messages written to sockets since the start.
    package internal(set) var bytesSent: UInt64 = 0
    unowned let delegate: any TransportDelegate
    private let identity: MemberIdentity
    private let resolver: NameResolver
    /// Where to listen.
    private let ownAddress: HostPort
    private lazy var listener = PeerListener(of: self)
    private lazy var sockets = ListeningSockets(
        at: ownAddress, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger,
        makeListener: listener.makeListener, areAllPeersConnected: { [weak self] in self?.areAllPeersConnected ?? true }
    )
    package private(set) var serverSocket: (any Channel)?
    private var links: [MemberID: Links] = [:]
    /// The addresses that have yet to answer ``askForAddresses(_:at:)``.
    private var asked: [HostPort: PeerAddress] = [:]
    private var isStarted = false
    private var isClosed = false
    /// The credentials' replacement count when the connections were last checked.
    private var replacements = 0
    /// Whether anything has happened to a connection since ``takeLinkChanges()``.
    private var haveLinksChanged: Bool = false

    /// - Parameters:
    ///   - address: where to listen.
    ///   - peers: the other members and their addresses.
    package init(
        eventLoop: any EventLoop, identity: MemberIdentity, listenOn address: HostPort,
        peers: [(member: MemberID, address: HostPort)], delegate: any TransportDelegate, logger: Logger,
        options: TransportOptions
    ) {
        eventLoop.preconditionInEventLoop()
        self.eventLoop = eventLoop
        self.identity = identity
        self.delegate = delegate
        self.logger = logger
        self.options = options
        resolver = NameResolver(eventLoop: eventLoop, lookUp: options.lookUp)
        ownAddress = address
        setPeers(peers)
    }

    /// Listens, and then dials the peers.
    ///
    /// - Returns: the bound port.
    package func start() -> EventLoopFuture<Int> {
        let started = sockets.start { [self] in links.values.map(\.peer) }
        return started.assumeIsolated().flatMapThrowing { [self] (socket: any Channel) in
            guard !isClosed, let port = socket.localAddress?.port else {
                socket.close(promise: nil)
                throw ChannelError.ioOnClosedChannel
            }
            serverSocket = socket
            isStarted = true
            startLinks()
            warnIfUnnamed()
            return port
        }.nonisolated()
    }

    private var areAllPeersConnected: Bool {
        links.allSatisfy { member, link in
            link.control.linkState == .up && listener.linkState(from: member) == .up
        }
    }

    /// Replaces the list of peers: dials new ones, ends the connections of former ones, and dials those that have moved
    /// at their new address. Does nothing once closed.
    package func setPeers(_ peers: [(member: MemberID, address: HostPort)]) {
        guard !isClosed else { return }
        let wanted = Dictionary(
            peers.lazy.filter { $0.member != self.identity.id }.map { ($0.member, $0.address) },
            uniquingKeysWith: { $1 })
        precondition(wanted.count < WireLimits.maxMembers, "the configuration has too many members")
        let former = links
        for (member, old) in former where wanted[member] != old.peer.address {
            links[member] = nil
            old.stop(.notPeer)
        }
        for (member, address) in wanted where links[member] == nil {
            let peer = PeerAddress(
                address, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger)
            links[member] = Links(
                peer: peer, control: PeerLink(to: member, at: peer, on: .control, of: self),
                bulk: PeerLink(to: member, at: peer, on: .bulk, of: self))
            if former[member]?.snapshot != nil { openSnapshotConnection(to: member) }
        }
        listener.endConnections(exceptOf: { links[$0] != nil })
        noteLinkChange()
        startLinks()
    }

    private func startLinks() {
        guard isStarted else { return }
        for link in links.values { link.start() }
    }

    /// Dials a connection for a snapshot, and redials until it is closed or the peer is removed.
    package func openSnapshotConnection(to member: MemberID) {
        guard let link = links[member], link.snapshot == nil else { return }
        links[member]!.snapshot = PeerLink(to: member, at: link.peer, on: .snapshot, of: self)
        startLinks()
    }

    /// Drops unflushed messages. The delegate is notified if the connection was open.
    package func closeSnapshotConnection(to member: MemberID) {
        let snapshot = links[member]?.snapshot
        links[member]?.snapshot = nil
        snapshot?.stop(.notNeeded)
    }

    /// Ends all connections to and from a peer that sent an illegal message. Both sides redial after the usual pause.
    package func reject(_ member: MemberID, reason: String) {
        let ending = CloseReason.rejected(reason)
        links[member]?.end(ending)
        listener.end(ending, ofMember: member)
    }

    /// Asks each of these addresses, unless it has yet to answer an earlier question. Failures are not reported.
    package func askForAddresses(_ request: AddressRequest, at addresses: [HostPort]) {
        var bytes = ByteBuffer()
        FrameEncoder.write(request, into: &bytes)
        for address in addresses where isStarted && asked[address] == nil {
            let peer = PeerAddress(address, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger)
            asked[address] = peer
            let answer = PeerQuery.ask(
                peer, bytes, expecting: .addressReply, decoding: AddressReply.init(from:), on: eventLoop,
                options: options)
            answer.assumeIsolated().whenComplete { [self] result in
                asked.removeValue(forKey: address)?.stop()
                if let reply = try? result.get().reply { tellDelegateLater { $0.transportReceived(reply) } }
            }
        }
    }

    /// Queues a message for the next ``flush()``, or drops it if the peer is not connected or reads too slowly.
    package func send(_ message: Message, to member: MemberID) {
        guard let link = links[member] else { return }
        switch message.channel {
        case .control: link.control.send(message)
        case .bulk: link.bulk.send(message)
        case .snapshot: link.snapshot?.send(message)
        }
    }

    /// Writes the queued messages, with one system call for each connection.
    package func flush() {
        for link in links.values {
            link.control.flush()
            link.bulk.flush()
            link.snapshot?.flush()
        }
    }

    /// Closes the connections that rely on a secret or a CA that the node has stopped trusting
    /// since the last call. The dialling side reconnects.
    package func endUntrustedConnections() {
        guard !isClosed, let credentials = options.credentials else { return }
        let replacements = credentials.replacements
        guard replacements != self.replacements else { return }
        self.replacements = replacements
        for link in links.values { link.endUnlessTrusted(by: credentials.current) }
        listener.endConnections(notTrustedBy: credentials.current)
        warnIfUnnamed()
    }

    /// Existing connections would hide for a while that peers reject new ones.
    private func warnIfUnnamed() {
        guard let host = identity.address?.host, options.credentials?.current.accepts(ownAt: host) == false else {
            return
        }
        logger.warning(
            "the certificate of -peer-cert-file does not name this node's host, so the others refuse it",
            metadata: ["host": "\(host)"])
    }

    /// Connected peers that do not encrypt, although this node would.
    package var plainPeers: Set<MemberID> {
        guard options.acceptsPlainPeers else { return [] }
        let dialled = links.filter { $0.value.control.isPlain || $0.value.bulk.isPlain }.map(\.key)
        return Set(dialled + listener.plainMembers)
    }

    /// The links with every peer, ordered by address; nil if nothing has happened to them since the last call.
    package func takeLinkChanges() -> [PeerLinks]? {
        guard haveLinksChanged else { return nil }
        haveLinksChanged = false
        return links.map { member, link in
            let control = link.control.linkState
            return PeerLinks(
                member: member, address: link.peer.address.description,
                nodeName: (link.control.peer ?? listener.hello(of: member))?.nodeName,
                outgoing: control == .up ? link.bulk.linkState : control, incoming: listener.linkState(from: member))
        }.sorted { $0.address < $1.address }
    }

    /// Ends all connections. The delegate gets no further calls.
    package func close() -> EventLoopFuture<Void> {
        isClosed = true
        isStarted = false
        for link in links.values { link.stop(.stopped) }
        links = [:]
        for address in asked.values { address.stop() }
        listener.stop()
        let closed = sockets.stop()
        resolver.close()
        serverSocket = nil
        return closed
    }

    // MARK: For links and listener

    func noteLinkChange() {
        haveLinksChanged = true
    }

    func hello(to peer: MemberID, on channel: PeerChannel) -> Hello {
        identity.hello(to: peer, on: channel, delegate.localHello(to: peer))
    }

    /// Ends links to other stores of `peer`'s member, because the store on record has dialled.
    func keepLinks(toStoreOf peer: Hello) {
        links[peer.member]?.keep(peer.store)
    }

    /// Whether any peer is dialled at this full address.
    func hasPeer(at source: SourceAddress) -> Bool {
        links.values.contains { $0.peer.includes(source) }
    }

    /// Redials a peer without waiting for the pauses to end, because it has dialled this node and so is up.
    func redial(to member: MemberID) {
        links[member]?.redial()
    }

    func handshake(receiving hello: Hello) -> Handshake {
        Handshake(
            identity, delegate.localHello(to: hello.member), received: hello, isFromPeer: links[hello.member] != nil,
            storeRejection: delegate.storeRejection(of: hello))
    }

    /// Calls the delegate later, because it may be in the middle of a call to this transport.
    func tellDelegateLater(_ call: @escaping (any TransportDelegate) -> Void) {
        eventLoop.assumeIsolated().execute { [self] in
            guard !isClosed else { return }
            call(delegate)
        }
    }
}
