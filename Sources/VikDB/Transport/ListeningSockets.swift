import Logging
import NIOCore
import VikNetwork
import VikPlatform
import VikWire

/// The sockets on which a node listens for peers. If its address is a host name, they follow that name.
///
/// Bound to the node's loop.
final class ListeningSockets {
    private let address: HostPort
    private let lookUp: PeerAddress
    private let eventLoop: any EventLoop
    private let options: TransportOptions
    private let logger: Logger
    /// Binds the first of the addresses that this machine has.
    private let makeListener: ([SocketAddress]) throws -> Listener
    private let areAllPeersConnected: () -> Bool
    private var listeners: [SocketAddress: Listener] = [:]
    /// The addresses for which a log line has said why the node does not listen there.
    private var loggedAsUnused: Set<SocketAddress> = []
    private var timer: Scheduled<Void>?
    private var isStopped: Bool = false

    init(
        at address: HostPort, resolver: NameResolver, eventLoop: any EventLoop, options: TransportOptions,
        logger: Logger, makeListener: @escaping ([SocketAddress]) throws -> Listener,
        areAllPeersConnected: @escaping () -> Bool
    ) {
        self.address = address
        self.eventLoop = eventLoop
        self.options = options
        self.logger = logger
        self.makeListener = makeListener
        self.areAllPeersConnected = areAllPeersConnected
        // A failed lookup changes nothing here, and its warning would speak of a peer.
        let silent = Logger(label: logger.label) { _ in SwiftLogNoOpLogHandler() }
        lookUp = PeerAddress(
            address, resolver: resolver, eventLoop: eventLoop, options: options, logger: silent,
            limit: options.ownLookUpTimeout)
    }

    /// Otherwise anybody who reaches the port is trusted, and the node must not choose to be reachable more widely.
    private var authenticatesPeers: Bool { options.credentials != nil && !options.acceptsPlainPeers }

    // MARK: Starting and stopping

    /// - Returns: the first socket.
    func start(besides peers: @escaping () -> [PeerAddress]) -> EventLoopFuture<any Channel> {
        let started = eventLoop.makePromise(of: (any Channel).self)
        lookUp.find { [self] result in
            switch result {
            case .success(let found):
                ListeningAddress(found, of: address).find(besides: peers()) { [self] first in
                    do {
                        started.completeWith(try start(at: first, of: found))
                    } catch {
                        started.fail(error)
                    }
                }
            case .failure(let reason): started.fail(ListenError(description: reason.description))
            }
        }
        return started.futureResult
    }

    /// - Parameter first: the preferred one of the addresses in `found`; nil for all interfaces.
    private func start(at first: SocketAddress?, of found: [SocketAddress]) throws -> EventLoopFuture<any Channel> {
        guard !isStopped else { throw ChannelError.ioOnClosedChannel }
        guard let first else {
            logger.notice(
                """
                the name of this node stands for a loopback address here: it listens for peers at all interfaces; for \
                one alone, give its address in -cluster instead of the name
                """, metadata: ["address": "\(address)"])
            return try listenOnAllInterfaces(port: address.port)
        }
        if let port = options.forwardedPort, isBehindNAT(first, of: found) { return try listenBehindNAT(port: port) }
        guard !address.isNumeric, !first.isLoopback else { return try listen(at: first) }

        let firstUsable = authenticatesPeers ? Self.localAddresses(in: found).first ?? first : first
        let socket = try listen(at: firstUsable)
        follow(found)
        scheduleLookUp()
        return socket
    }

    private func isBehindNAT(_ first: SocketAddress, of found: [SocketAddress]) -> Bool {
        guard SystemHosts.has(first) else { return true }
        // A machine often has its IPv6 address itself, while a router forwards its IPv4 address. One socket serves both
        // only if their ports are the same.
        guard authenticatesPeers, options.forwardedPort == address.port else { return false }
        let ipv4 = found.filter { $0.protocol == .inet && !$0.isLoopback }
        return !ipv4.isEmpty && !ipv4.contains(where: SystemHosts.has)
    }

    private func listenBehindNAT(port: Int) throws -> EventLoopFuture<any Channel> {
        // The address may also be missing because a private network is not up yet.
        guard authenticatesPeers else {
            throw ListenError(
                description: """
                    it is not an address of this machine; behind NAT a node listens on all interfaces, which needs \
                    -cluster-secret-file or -peer-cert-file
                    """)
        }
        logger.notice(
            "the advertised address is not this machine's, so the node listens for peers on all interfaces",
            metadata: ["address": "\(address)", "port": "\(port)"])
        return try listenOnAllInterfaces(port: port)
    }

    /// The second address is for machines without IPv6. The first one takes IPv4 as well.
    private func listenOnAllInterfaces(port: Int) throws -> EventLoopFuture<any Channel> {
        let wildcards = try ["::", "0.0.0.0"].map { try SocketAddress(ipAddress: $0, port: port) }
        return try listen(at: wildcards[0], or: wildcards[1])
    }

    private func listen(at socket: SocketAddress, or fallback: SocketAddress? = nil) throws
        -> EventLoopFuture<any Channel>
    {
        let listener = try makeListener([socket, fallback].compactMap { $0 })
        listeners[socket] = listener
        listener.accept()
        return listener.start()
    }

    func stop() -> EventLoopFuture<Void> {
        isStopped = true
        timer?.cancel()
        lookUp.stop()
        defer { listeners = [:] }
        return EventLoopFuture.andAllSucceed(listeners.values.map { $0.close() }, on: eventLoop)
    }

    // MARK: Following the name

    private func scheduleLookUp() {
        guard !isStopped else { return }
        timer = eventLoop.assumeIsolated().scheduleTask(in: TransportOptions.ownLookUpInterval) { [self] in
            // A timer that was due when it was cancelled still fires.
            guard !isStopped else { return }
            guard !areAllPeersConnected() else { return scheduleLookUp() }
            lookUp.find { [self] result in
                if case .success(let found) = result { follow(found) }
                scheduleLookUp()
            }
        }
    }

    /// Listens on the name's new addresses. A socket closes only if the machine has lost its address, and another
    /// takes its place.
    private func follow(_ found: [SocketAddress]) {
        let unused = Self.localAddresses(in: found).filter { listeners[$0] == nil }
        let lost = listeners.keys.filter { !SystemHosts.has($0) }
        loggedAsUnused.formIntersection(unused)
        var hasAdded = false
        for candidate in unused {
            let mayAdd = authenticatesPeers || (!lost.isEmpty && !hasAdded)
            if !mayAdd {
                logUnused(candidate, because: "without a cluster secret or peer certificates it listens on only one")
            } else if add(candidate) {
                hasAdded = true
            }
        }
        guard hasAdded else { return }
        for socket in lost { listeners.removeValue(forKey: socket)?.close().whenFailure { _ in } }
    }

    private func add(_ socket: SocketAddress) -> Bool {
        do {
            try listen(at: socket).assumeIsolated().whenFailure { [self] error in
                // The next lookup tries again.
                listeners.removeValue(forKey: socket)?.close().whenFailure { _ in }
                logUnused(socket, because: errorText(of: error))
            }
        } catch {
            logUnused(socket, because: errorText(of: error))
            return false
        }
        logger.info("listening for peers on another address of this node's name", metadata: metadata(of: socket))
        return true
    }

    private func logUnused(_ socket: SocketAddress, because reason: String) {
        guard !isStopped, loggedAsUnused.insert(socket).inserted else { return }
        logger.notice(
            "the node does not listen for peers on one of its name's addresses: \(reason)",
            metadata: metadata(of: socket))
    }

    private func metadata(of socket: SocketAddress) -> Logger.Metadata {
        ["name": "\(address)", "address": "\(socket.ipAddress ?? "")"]
    }

    private static func localAddresses(in found: [SocketAddress]) -> [SocketAddress] {
        found.filter { !$0.isLoopback && SystemHosts.has($0) }
    }
}

/// Why the node cannot listen for peers.
private struct ListenError: Error, CustomStringConvertible {
    let description: String
}

/// Chooses where a node listens for peers when its own entry in the cluster is a host name.
///
/// How a machine resolves its own name says nothing about how others reach it: Debian's installer and cloud-init map
/// the name to 127.0.1.1. If the name resolves only to loopback addresses, the node therefore listens on all
/// interfaces, whatever their current or future addresses, unless all other members are on this machine too.
/// `localhost` always stays on loopback.
package struct ListeningAddress {
    private let own: [SocketAddress]
    private let name: HostPort

    /// - Parameter own: the addresses that `name` resolves to on this machine; at least one.
    package init(_ own: [SocketAddress], of name: HostPort) {
        self.own = own
        self.name = name
    }

    /// Conventional names for loopback addresses.
    private static let localNames: Set<Substring> = [
        "localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback",
    ]

    /// The address to listen on; nil if it depends on where the peers are.
    private var certain: SocketAddress? {
        let labels = name.canonical.host.split(separator: ".")
        let isLocal = labels.first.map(Self.localNames.contains) ?? false || labels.last == "localhost"
        return name.isNumeric || isLocal ? own[0] : own.first { !$0.isLoopback }
    }

    /// Resolves the peers if necessary, each with the usual timeout.
    ///
    /// - Parameter found: called once, with nil for all interfaces.
    package func find(besides peers: [PeerAddress], _ found: @escaping (SocketAddress?) -> Void) {
        if let certain { return found(certain) }
        guard !peers.isEmpty else { return found(nil) }
        var unknown = peers.count
        var isOver = false
        for peer in peers {
            peer.find { [own] result in
                guard !isOver else { return }
                unknown -= 1
                // A name that does not resolve yet is unlikely to refer to this machine.
                let isHere = ((try? result.get()) ?? []).contains(where: \.isLoopback)
                isOver = !isHere || unknown == 0
                if isOver { found(isHere ? own[0] : nil) }
            }
        }
    }
}
