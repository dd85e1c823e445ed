import Logging
import NIOCore
import NIOPosix
import Synchronization
import Testing
import VikTestSupport
import VikTransport
import VikWire

/// A ``PeerTransport`` on its own loop with real sockets, and a record of its delegate calls.
package final class TransportNode: Sendable {
    package let member: MemberID
    package let store: StoreID
    package let nodeName: String
    /// The reply to a joining node.
    package let joinReply = Mutex<JoinReply?>(.unknown)
    /// Whether the replies wait for ``releaseJoinReplies()``.
    package let holdsJoinReplies = Mutex(false)
    /// The stores that the delegate rejects, and those that it considers to be on record.
    package let stores = Mutex<(rejected: StoreID?, onRecord: StoreID?)>((nil, nil))
    package let seen = Mutex(Seen())
    package let log: LogRecorder
    package let loop: any EventLoop
    private let parts: NIOLoopBoundBox<(transport: PeerTransport, delegate: Delegate)?>
    private let bound = Mutex((host: "127.0.0.1", port: 0))

    /// The delegate calls so far.
    package struct Seen: Sendable {
        package struct Link: Hashable, Sendable {
            package let member: MemberID
            package let channel: PeerChannel

            package init(member: MemberID, channel: PeerChannel) {
                self.member = member
                self.channel = channel
            }
        }

        package var messages: [(message: Message, from: MemberID)] = []
        package var batches = 0
        /// Messages not yet followed by a ``TransportDelegate/transportReadComplete()``.
        package var unfinished = 0
        package var connected: [Link] = []
        package var disconnected: [Link] = []
        package var accepted: [Hello] = []
        package var greeted: [Hello] = []
        /// Peers that reported that this node is not a member.
        package var unknownTo: [Hello] = []
        package var addresses: [AddressReply] = []
        package var joinRequests: [JoinRequest] = []
        /// Peers that said that another store is on record for this node.
        package var rejectedBy: [Hello] = []
        /// What was recorded before each Hello that got a reply.
        package var acknowledged: [AcknowledgedLog?] = []

        /// Links that are up now.
        package var up: Set<Link> {
            var count: [Link: Int] = [:]
            for link in connected { count[link, default: 0] += 1 }
            for link in disconnected { count[link, default: 0] -= 1 }
            return Set(count.filter { $0.value > 0 }.keys)
        }
    }

    private final class Delegate: TransportDelegate {
        unowned let node: TransportNode
        private let local: LocalHello
        var heldJoinAnswers: [(JoinReply?) -> Void] = []

        init(node: TransportNode, localHello: LocalHello) {
            self.node = node
            self.local = localHello
        }

        func localHello(to member: MemberID) -> LocalHello { local }

        func transportReceived(_ message: Message, from peer: Hello) {
            node.seen.withLock {
                $0.messages.append((message, peer.member))
                $0.unfinished += 1
            }
        }

        func transportReadComplete() {
            node.seen.withLock {
                $0.batches += 1
                $0.unfinished = 0
            }
        }

        func transportConnected(
            _ peer: Hello, at address: String, _ channel: PeerChannel, acknowledged: AcknowledgedLog?
        ) {
            node.seen.withLock {
                $0.acknowledged.append(acknowledged)
                $0.connected.append(Seen.Link(member: peer.member, channel: channel))
                $0.greeted.append(peer)
            }
        }

        func transportDisconnected(_ member: MemberID, _ channel: PeerChannel, because reason: CloseReason) {
            node.seen.withLock { $0.disconnected.append(Seen.Link(member: member, channel: channel)) }
        }

        func transportAccepted(_ peer: Hello) {
            node.seen.withLock { $0.accepted.append(peer) }
        }

        func transportAcquainted(_ stranger: Hello) -> Bool { false }

        func transportIsUnknown(to peer: Hello) {
            node.seen.withLock { $0.unknownTo.append(peer) }
        }

        func transportRejectedAddress(of caller: Hello) {}

        func transportIsClaimed(by caller: Hello) {}

        func transportReceived(_ addresses: AddressReply) {
            node.seen.withLock { $0.addresses.append(addresses) }
        }

        func addressReply(to request: AddressRequest) -> AddressReply? {
            guard request.clusterID == local.clusterID else { return nil }
            return AddressReply(
                clusterID: local.clusterID, configurationIndex: 1, lastIndex: 1, lastTerm: 1, places: [])
        }

        func transportFoundSuccessor(cause: String) {}

        func transportIsRejected(by peer: Hello) {
            node.seen.withLock { $0.rejectedBy.append(peer) }
        }

        func storeRejection(of peer: Hello) -> String? {
            node.stores.withLock { $0.rejected == peer.store ? "shows a store that the test refuses" : nil }
        }

        func isOnRecord(_ peer: Hello) -> Bool {
            node.stores.withLock { $0.onRecord == peer.store }
        }

        func acknowledgedLog(of member: MemberID) -> AcknowledgedLog? {
            AcknowledgedLog(term: 1, store: node.store, index: LogIndex(member.rawValue))
        }

        func joinReply(to request: JoinRequest, _ answer: @escaping (JoinReply?) -> Void) {
            node.seen.withLock { $0.joinRequests.append(request) }
            guard node.holdsJoinReplies.withLock({ $0 }) else { return answer(node.joinReply.withLock { $0 }) }
            heldJoinAnswers.append(answer)
        }
    }

    package init(_ number: UInt64, nodeName: String? = nil, logLevel: Logger.Level = .warning) {
        log = LogRecorder(level: logLevel)
        self.nodeName = nodeName ?? "node\(number)"
        member = MemberID(rawValue: number)
        store = StoreID(high: number, low: number)
        loop = MultiThreadedEventLoopGroup.singleton.next()
        parts = NIOLoopBoundBox.makeEmptyBox(eventLoop: loop)
    }

    package var port: Int { bound.withLock { $0.port } }
    package var address: HostPort { get throws { try bound.withLock { try HostPort(host: $0.host, port: $0.port) } } }

    /// Starts without peers, because their ports are known only once they listen.
    ///
    /// - Parameter announcedPort: the port in its handshakes; nil means an unused port.
    package func start(
        host: String = "127.0.0.1", port: Int = Ports.take(), announcedPort: Int? = nil,
        clusterID: ClusterID = .zero,
        state: StoreState = .empty, logEnd: LogEnd? = nil,
        configure: @escaping @Sendable (inout TransportOptions) -> Void = { _ in }
    ) async throws {
        let boundPort = try await loop.flatSubmit { [self] in
            var options = TransportOptions(seed: member.rawValue)
            options.minRetryDelay = .milliseconds(5)
            options.maxRetryDelay = .milliseconds(50)
            // Tests of this timeout shorten it; the rest may be delayed by concurrent tests.
            options.handshakeTimeout = .seconds(60)
            configure(&options)
            let delegate = Delegate(
                node: self, localHello: LocalHello(clusterID: clusterID, state: state, logEnd: logEnd))
            do {
                let identity = MemberIdentity(
                    id: member, store: store, nodeName: nodeName,
                    address: try HostPort(host: "127.0.0.1", port: announcedPort ?? 9_000 + Int(member.rawValue)),
                    apiAddress: APIAddress("127.0.0.1:\(8_000 + member.rawValue)"))
                let transport = PeerTransport(
                    eventLoop: loop, identity: identity,
                    listenOn: try HostPort(host: host, port: port), peers: [],
                    delegate: delegate, logger: log.logger, options: options)
                parts.value = (transport, delegate)
                // A start that hangs fails the test.
                let port = loop.makePromise(of: Int.self)
                let timer = loop.scheduleTask(in: .seconds(30)) { port.fail(ChannelError.connectTimeout(.seconds(30))) }
                let started = transport.start()
                started.whenComplete { _ in timer.cancel() }
                started.cascade(to: port)
                return port.futureResult
            } catch {
                return loop.makeFailedFuture(error)
            }
        }.get()
        bound.withLock { $0 = (host, boundPort) }
    }

    package func setPeers(_ peers: [(member: MemberID, address: HostPort)]) async throws {
        try await onLoop { $0.setPeers(peers) }
    }

    package func setPeers(_ nodes: [TransportNode]) async throws {
        try await setPeers(nodes.map { ($0.member, try $0.address) })
    }

    package func send(_ messages: [Message], to member: MemberID) async throws {
        try await onLoop { transport in
            for message in messages { transport.send(message, to: member) }
            transport.flush()
        }
    }

    package func askForAddresses(_ request: AddressRequest, at addresses: [HostPort]) async throws {
        try await onLoop { $0.askForAddresses(request, at: addresses) }
    }

    package func openSnapshotConnection(to member: MemberID) async throws {
        try await onLoop { $0.openSnapshotConnection(to: member) }
    }

    package func releaseJoinReplies() async throws {
        try await onLoop { [self] _ in
            let delegate = parts.value!.delegate
            let reply = joinReply.withLock { $0 }
            for answer in delegate.heldJoinAnswers { answer(reply) }
            delegate.heldJoinAnswers = []
        }
    }

    package func endUntrustedConnections() async throws {
        try await onLoop { $0.endUntrustedConnections() }
    }

    package func reject(_ member: MemberID) async throws {
        try await onLoop { $0.reject(member, reason: "a test") }
    }

    /// Simulates an accept that fails with this error.
    ///
    /// - Returns: whether it resumes accepting immediately.
    package func failAccept(_ code: CInt) async throws -> Bool {
        try await loop.flatSubmit { [self] in
            let socket = parts.value!.transport.serverSocket!
            socket.pipeline.fireErrorCaught(IOError(errnoCode: code, reason: "accept"))
            return socket.getOption(.autoRead)
        }.get()
    }

    package var isAccepting: Bool {
        get async throws {
            try await loop.flatSubmit { [self] in
                parts.value!.transport.serverSocket!.getOption(.autoRead)
            }.get()
        }
    }

    /// Waits until it resumes accepting, which happens automatically.
    package func startsAccepting() async throws {
        try await eventually("accepting") { try await isAccepting }
    }

    package func closeSnapshotConnection(to member: MemberID) async throws {
        try await onLoop { $0.closeSnapshotConnection(to: member) }
    }

    package func stop() async throws {
        try await loop.flatSubmit { [self] in
            guard let transport = parts.value?.transport else { return loop.makeSucceededVoidFuture() }
            return transport.close()
        }.get()
        try await loop.submit { [self] in parts.value = nil }.get()
    }

    /// Closes the transport in the same turn as every timer that is due within `stall`.
    package func closeTogetherWithTimers(stall: TimeAmount) async throws {
        try await loop.submit { [self] in
            loop.assumeIsolated().scheduleTask(in: .nanoseconds(1)) { [self] in
                _ = parts.value?.transport.close()
                parts.value = nil
            }
            let end = NIODeadline.now() + stall
            while NIODeadline.now() < end {}
        }.get()
    }

    /// Closes the transport, and then runs `body` on it.
    package func closing(_ body: @escaping @Sendable (PeerTransport) -> Void) async throws {
        try await onLoop { transport in
            _ = transport.close()
            body(transport)
        }
    }

    private func onLoop(_ body: @escaping @Sendable (PeerTransport) -> Void) async throws {
        try await loop.submit { [self] in body(parts.value!.transport) }.get()
    }

    /// Runs `body` with nodes that all know each other and are connected, and stops them afterwards.
    package static func cluster(_ count: Int, _ body: ([TransportNode]) async throws -> Void) async throws {
        let nodes = (1...UInt64(count)).map { TransportNode($0) }
        try await running(nodes) {
            for node in nodes { try await node.start() }
            for node in nodes { try await node.setPeers(nodes.filter { $0 !== node }) }
            for node in nodes {
                try await eventually("all links of \(node.member)") {
                    node.seen.withLock { $0.up.count == 2 * (count - 1) && $0.accepted.count == 2 * (count - 1) }
                }
            }
            try await body(nodes)
        }
    }

    /// Runs `body` and always stops the nodes afterwards.
    package static func running(_ nodes: [TransportNode], _ body: () async throws -> Void) async throws {
        do {
            try await body()
        } catch {
            for node in nodes { try await node.stop() }
            throw error
        }
        for node in nodes { try await node.stop() }
    }
}
