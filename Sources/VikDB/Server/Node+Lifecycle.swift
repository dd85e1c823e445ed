import Glibc
import Logging
import NIOCore
import NIOPosix
import Synchronization
import VikNetwork
import VikNode
import VikPlatform
import VikService
import VikStorage
import VikTransport
import VikWire

/// Start and stop.
extension Node {
    /// Opens and recovers the stores, and starts all threads. Not for a node that joins a cluster.
    ///
    /// Blocks until the stores are recovered and the addresses are bound. An error leaves nothing behind but new
    /// directories.
    package static func start(_ settings: NodeSettings, logger: Logger) throws(StartError) -> Node {
        let stores = try OpenedStores.open(settings, logger: logger)
        switch try stores.planner(settings).plan() {
        case .ask: throw .flags("this node must ask its cluster who it is")
        case .standalone(let own), .found(let own), .resume(let own):
            let api: ClientAPI = try ClientAPI.bind(settings, logger: logger)
            return try start(settings, as: own, stores: stores, api: api, logger: logger)
        }
    }

    /// - Parameters:
    ///   - api: already listening. It serves the node once the node has started.
    ///   - whenReplaced: called once, on the node's loop, if the node must restart with another identity or address.
    ///   - beforeServing: called when nothing can fail any more, before the first request reaches the node.
    package static func start(
        _ settings: NodeSettings, as own: OwnMember, stores: OpenedStores, api: ClientAPI, logger: Logger,
        whenReplaced: @escaping @Sendable (StartPlanner.Restart) -> Void = { _ in }, beforeServing: () -> Void = {}
    ) throws(StartError) -> Node {
        let nodeGroup = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let executor = ThreadExecutor()
        do throws(StartError) {
            own.logWarnings(to: logger)
            try settings.requireClosedPort(of: own, stores.opened)
            try settings.requireRootToken(of: own)
            let apiAddress: HostPort = settings.announcedAPIAddress(own: own.address, boundPort: api.port)
            let identity: NodeIdentity = own.identity(
                settings.replication, store: stores.store,
                apiAddress: APIAddress(apiAddress.description, isSecure: settings.apiCredentials != nil),
                hasRootToken: settings.rootToken?.current != nil, lacksRootToken: settings.lacksRootToken)
            let eventLoop = nodeGroup.next()
            let inbox = LoopInbox(eventLoop: eventLoop)
            var status = NodeStatus(isReplicated: identity.isReplicated, nodeID: identity.member.nodeName)
            status.memberID = identity.member.id
            let peerCredentials = settings.replication?.credentials
            if let credentials = peerCredentials?.current { status.peerSecurity = PeerSecurity(credentials) }
            status.acceptsPlainPeers = settings.replication?.acceptsPlainPeers == true
            let certificates = CertificatesInUse(api: settings.apiCredentials, peers: peerCredentials)
            let board = StatusBoard(status)
            let ended = eventLoop.makePromise(of: StorageError?.self)
            let parts = LoopParts(
                settings: settings, own: own, identity: identity, opened: stores.opened, executor: executor,
                inbox: inbox, board: board, certificates: certificates, logger: logger, whenReplaced: whenReplaced)
            let loop = try wait(on: eventLoop, own) { parts.startLoop(on: eventLoop, ended) }
            let node = Node(
                identity: identity, tokens: stores.opened.engine.stateMachine.tokens,
                cutoffs: stores.opened.engine.stateMachine.cutoffs,
                stores: stores.identity, inbox: inbox,
                board: board, executor: executor,
                api: api, certificates: certificates,
                nodeGroup: nodeGroup, loop: loop, ended: ended.futureResult)
            eventLoop.execute { [weak node] in loop.value.describe = { node?.text(about: $0) } }
            beforeServing()
            api.serve(
                node, announcedAs: identity.member.apiAddress.authority, alsoAt: own.address?.description)
            if let address = own.address, peerCredentials == nil {
                logger.warning(
                    """
                    no -cluster-secret-file: whoever reaches the replication port is trusted; let only the cluster's \
                    nodes reach it
                    """, metadata: ["replication": "\(address)"])
            }
            if settings.replication?.acceptsPlainPeers == true {
                logger.warning(
                    """
                    -accept-plain-peers: peers that do not encrypt are let in; restart without it once no node needs it
                    """)
            }
            return node
        } catch {
            executor.shutdown()
            try? api.group.syncShutdownGracefully()
            try? nodeGroup.syncShutdownGracefully()
            throw error
        }
    }

    /// Transfers leadership if this node leads, stops accepting, finishes what is in flight within seconds, closes the
    /// log with its end mark, and ends all threads. Call it once.
    ///
    /// - Returns: the components that did not stop within their time limits. They end only when the process exits.
    @discardableResult
    package func stop() -> [String] {
        guard let loop = resources.withLock({ $0?.loop }) else { return [] }
        var stop = NodeStop(limit: Self.endLimit)
        transferLeadership()
        let eventLoop = nodeGroup.next()
        let lastAnswers = eventLoop.scheduleTask(in: Self.waitLimit) { loop.value.stopWaiting() }
        // Client requests still need the node, so it keeps running until they have all completed.
        for drain in api.drain(within: Self.stopLimit) {
            stop.wait(for: drain, "client connections", atMost: Self.stopLimit + NodeStop.minimumWait)
        }
        inbox.post(.stop)
        let giveUp = eventLoop.scheduleTask(in: Self.stopLimit) { loop.value.giveUp() }
        let isLoopAlive = stop.wait(for: ended, "the node's loop", atMost: Self.stopLimit + NodeStop.minimumWait)
        lastAnswers.cancel()
        giveUp.cancel()
        if isLoopAlive { stop.wait(for: eventLoop.flatSubmit { loop.value.close() }, "peer connections") }
        inbox.close()
        stop.wait(for: executor)
        stop.wait(for: api.group, "the API threads")
        if let auditLog = api.auditLog { stop.wait(for: auditLog) }
        if isLoopAlive { stop.wait(for: nodeGroup, "the thread of the node's loop") }
        // A thread that hangs may still use them.
        if stop.unfinished.isEmpty { resources.withLock { $0 = nil } }
        return stop.unfinished
    }

    /// Clients are still served meanwhile, and redirected once there is a new leader.
    private func transferLeadership() {
        let status = status.reportable
        let hasSuccessor = status.members.contains { member in
            guard member.role == .voter, !member.isLeader, let silence = member.sinceLastContact else { return false }
            return silence < Self.transferContactLimit
        }
        guard status.role == .leader, hasSuccessor else { return }
        inbox.post(.transferLeadership)
        let deadline = NIODeadline.now() + Self.transferLimit
        while NIODeadline.now() < deadline, self.status.role == .leader || self.status.leaderID == nil {
            sleepThread(for: Self.transferPollInterval)
        }
    }

    // MARK: Startup helpers

    private static func wait(
        on eventLoop: any EventLoop, _ own: OwnMember,
        for body: @escaping @Sendable () -> EventLoopFuture<NIOLoopBound<NodeLoop>>
    ) throws(StartError) -> NIOLoopBound<NodeLoop> {
        do {
            return try eventLoop.flatSubmit(body).wait()
        } catch {
            throw .listen(
                address: own.address?.description ?? "", flag: own.source, reason: errorText(of: error))
        }
    }

}

/// The components of the node's loop.
private struct LoopParts: Sendable {
    let settings: NodeSettings
    let own: OwnMember
    let identity: NodeIdentity
    let opened: OpenedNode
    let executor: ThreadExecutor
    let inbox: LoopInbox
    let board: StatusBoard
    let certificates: CertificatesInUse
    let logger: Logger
    let whenReplaced: @Sendable (StartPlanner.Restart) -> Void

    /// Call this on `eventLoop`.
    func startLoop(
        on eventLoop: any EventLoop, _ ended: EventLoopPromise<StorageError?>
    ) -> EventLoopFuture<NIOLoopBound<NodeLoop>> {
        let seed = settings.seed ?? .random(in: .min ... .max)
        let sender = TransportSender()
        let shell = NodeShell(
            identity: identity, options: settings.node, opened: opened, executor: executor, inbox: inbox,
            peers: sender, board: board, logger: logger, seed: seed, clock: settings.expiryClock,
            wallClock: settings.wallClock, steadyClock: settings.steadyClock)
        var options = TransportOptions(seed: seed)
        options.startupGrace = .seconds(5)
        options.credentials = settings.replication?.credentials
        options.acceptsPlainPeers = settings.replication?.acceptsPlainPeers == true
        options.forwardedPort = settings.replicationPort(advertisedAs: own.address)
        let identityCheck = IdentityQuery(
            of: identity, own, eventLoop: eventLoop, options: options, logger: logger, whenReplaced: whenReplaced)
        let loop = NodeLoop(
            eventLoop: eventLoop, inbox: inbox, shell: shell, sender: sender, board: board, ended: ended,
            identityCheck: identityCheck, certificates: certificates, tick: settings.tickLength)
        inbox.connect(to: loop.drain)
        let bound = NIOLoopBound(loop, eventLoop: eventLoop)
        guard let address = own.address else {
            loop.start()
            return eventLoop.makeSucceededFuture(bound)
        }
        let transport = PeerTransport(
            eventLoop: eventLoop, identity: identity.member, listenOn: address, peers: own.peers, delegate: loop,
            logger: logger, options: options)
        sender.transport = transport
        return transport.start().assumeIsolated().map { _ in
            loop.start()
            return bound
        }.nonisolated()
    }
}

extension PeerSecurity {
    fileprivate init(_ credentials: PeerCredentials) {
        self =
            switch (credentials.secrets.isEmpty, credentials.hasAuthorities) {
            case (false, true): .both
            case (true, _): .certificate
            case (false, false): .secret
            }
    }
}

extension NodeSettings {
    fileprivate var lacksRootToken: Bool { rootToken != nil && rootToken?.current == nil }

    /// A mistyped path must not found an open node (invariant 59). A member waits instead, since it may only rejoin.
    fileprivate func requireRootToken(of own: OwnMember) throws(StartError) {
        guard lacksRootToken, replication == nil, !own.founders.isEmpty else { return }
        throw .flags(
            "-root-token-file is missing or empty, so this new node would let everybody in: correct the path or write "
                + "a token there, or leave the flag out")
    }

    /// Whoever reaches an open replication port can read and write everything (invariant 63).
    fileprivate func requireClosedPort(of own: OwnMember, _ opened: OpenedNode) throws(StartError) {
        guard let address = own.address, !address.isLoopback, replication?.credentials == nil else { return }
        let restriction: String
        if apiListen?.isLoopback == true {
            restriction = "-addr serves only this machine"
        } else if apiCredentials?.current.requiresClientCertificates == true {
            restriction = "clients need certificates"
        } else {
            do throws(StorageError) {
                // The empty store of a node that joins says nothing about its cluster.
                let mayFound: Bool = rootToken?.current != nil && own.joined == nil
                guard try opened.willEnforceTokens(hasRootToken: mayFound) else { return }
            } catch {
                throw .storage(error)
            }
            restriction = "this node would enforce access tokens"
        }
        throw .flags(
            "\(restriction), but whoever reaches \(address) could read and write everything. Give every node the "
                + "cluster's secret in -cluster-secret-file. If it has none, make one with "
                + "\"(umask 077; vikdb secret > cluster.secret)\", and start each node with \"-cluster-secret-file "
                + "cluster.secret -accept-plain-peers any\"; then once more, without -accept-plain-peers")
    }

    /// The address to which other nodes redirect clients (invariant 13): `-advertise-addr`, or else `-addr`. If that is
    /// a wildcard address, the host comes from the replication address.
    func announcedAPIAddress(own: HostPort?, boundPort: Int?) -> HostPort {
        if let apiAdvertised { return apiAdvertised }
        var host = own?.host ?? "localhost"
        if let apiListen, !apiListen.host.isEmpty, !apiListen.isUnspecified { host = apiListen.host }
        // Both come from an address that was valid to listen on.
        return try! HostPort(host: host, port: boundPort ?? own?.port ?? 1)
    }
}
