import Logging
import NIOCore
import NIOPosix
import VikClientCommands
import VikDB
import VikNetwork
import VikNode
import VikPlatform
import VikStoreTools
import VikTransport
import VikWire

/// The stopped node that `vikdb recover` works on, and its way to the other members.
struct RecoveryTarget {
    let logDirectory: String
    let tableDirectory: String
    /// Nil if only its directories were named.
    private let flags: Flags?

    /// The members of a cluster are never dialled at this id, and reply to it as to a member that they have removed.
    private static let visitor: MemberID = .founder(address: "vikdb recover")
    /// A node updates its peers at its next tick, and sleeps through up to eight.
    private static let redialPause: TimeAmount = .milliseconds(500)

    init(_ store: StoreDirectories) throws(CommandFailure) {
        guard let log = store.log, let tables = store.tables else {
            throw CommandFailure(
                "\(store.log ?? store.tables ?? "") is only half of a store: name the log with -wal-path and the tables "
                    + "with -sstable-dir", status: 2)
        }
        logDirectory = log
        tableDirectory = tables
        flags = nil
    }

    init(config: String) throws(CommandFailure) {
        do throws(Misuse) {
            let sources = try SettingSources(commandLine: ["-config", config])
            guard let flags = try AllCommands.read(sources.arguments, sources) as? Flags, flags.main.nodeID != nil
            else {
                throw Misuse(sentence: "\(config) has no node-id; for a standalone node, use vikdb restore")
            }
            self.flags = flags
            logDirectory = flags.directories.walPath
            tableDirectory = flags.directories.sstableDir
        } catch {
            throw CommandFailure(error.sentence, status: 2)
        }
    }

    var nodeName: String? { flags?.main.nodeID }

    var configuredAddresses: [String] {
        (flags?.main.join ?? flags?.main.cluster ?? []).filter { $0 != flags?.replication.advertiseReplication }.map(
            \.description)
    }

    /// Where this node will listen if it gets a new store.
    ///
    /// - Parameter recorded: what the cluster knew of it.
    func address(_ recorded: Member?) throws(CommandFailure) -> HostPort {
        if let advertised = flags?.replication.advertiseReplication { return advertised }
        if let address = recorded.flatMap(currentAddress), flags == nil || SystemHosts.isBindable(address.host) == true
        {
            return address
        }
        throw CommandFailure(
            "the cluster did not know this node at an address of this machine: add advertise-replication = "
                + "HOST:\(flags?.main.replicationPort ?? 8081) to its settings", status: 2)
    }

    /// Where this node will listen if it keeps its store, whose record outranks `-advertise-replication`.
    ///
    /// - Returns: nil for a standalone node that has no address yet.
    func addressWithOwnStore(_ member: Member) throws(CommandFailure) -> HostPort? {
        let advertised = flags?.replication.advertiseReplication
        guard member.address != Member.loneAddress, let recorded = currentAddress(of: member) else { return advertised }
        if let advertised, advertised != recorded, SystemHosts.isBindable(recorded.host) != true {
            throw CommandFailure(
                "nothing was changed: this store records its node at \(member.address), which is not an address "
                    + "of this machine. Add new-addresses = \(member.address)=\(advertised) to its settings", status: 2)
        }
        return recorded
    }

    /// Asks all members at once.
    ///
    /// - Returns: what is at each one's address.
    func contact(_ members: [Member], of cluster: ClusterID, from address: HostPort) throws(CommandFailure)
        -> [RecoveryFacts.Peer]
    {
        let options = try transportOptions()
        var system = SystemRandomNumberGenerator()
        let identity = MemberIdentity(
            id: Self.visitor, store: StoreID(using: &system), nodeName: "vikdb-recover", address: address,
            apiAddress: APIAddress(address.description))
        let outcomes = members.map { member in
            let hello = identity.hello(to: member.id, on: .control, LocalHello(clusterID: cluster, state: .empty))
            return currentAddress(of: member).map { Self.send(hello, to: $0, options) }
        }
        return outcomes.map { outcome in
            switch try? outcome?.wait() {
            case .reply(let hello): RecoveryFacts.Peer(hello, to: cluster)
            case .silent(let cause): .silent(cause)
            case .rejected(let cause): .unknown(cause)
            case nil: .unknown("its address is invalid")
            }
        }
    }

    /// The nodes that dial this one within a few seconds.
    func diallers(of recorded: Member?) throws(CommandFailure) -> [RecoveryFacts.Dialler] {
        let isStandalone = recorded == nil && flags == nil
        guard !isStandalone else { return [] }
        StandardError.writeProgress("vikdb recover: listening for other members")
        defer { StandardError.clearProgress() }
        let diallers = try listen(at: address(recorded))
        if let host = diallers.unidentifiedHost {
            throw CommandFailure(
                "nothing was changed: \(host) dials this node and may have newer data, but the handshake fails. For the "
                    + "node's secret and certificates, use -config with all its settings, or with /dev/null if they "
                    + "are in VIKDB_FLAG_ variables")
        }
        return diallers.hellos.values.map { hello in
            let member = Member(id: hello.member, store: hello.store, address: hello.address, nodeName: hello.nodeName)
            return RecoveryFacts.Dialler(member, cluster: hello.state == .entries ? hello.clusterID : nil)
        }
    }

    private func listen(at address: HostPort) throws(CommandFailure) -> HelloCollector.Diallers {
        let options = try transportOptions()
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let isForwarded = flags != nil && SystemHosts.isBindable(address.host) != true
        let port = (isForwarded ? flags?.main.replicationPort : nil) ?? address.port
        // A machine may resolve its own name differently from the others.
        let wildcards: [String] = isForwarded || !address.isNumeric ? ["::", "0.0.0.0"] : []
        // The longest pause between two dials. One address of a name may also time out.
        let time =
            options.maxRetryDelay + options.lookUpTimeout + (address.isNumeric ? .zero : options.handshakeTimeout)
        for host in wildcards + [address.host] {
            guard let socket = try? SocketAddress.makeAddressResolvingHost(host, port: port) else { continue }
            let result = eventLoop.flatSubmit {
                HelloCollector.collect(at: socket, for: time, on: eventLoop, options: options)
            }
            if let diallers = try? result.wait() { return diallers }
        }
        throw CommandFailure(
            "cannot listen for other members at \(address): free that port or, if the node has moved, use -config",
            status: 2)
    }

    private func transportOptions() throws(CommandFailure) -> TransportOptions {
        var options = TransportOptions(seed: .random(in: .min ... .max))
        options.acceptsPlainPeers = flags?.security.acceptsPlainPeers == true
        do throws(StartError) {
            options.credentials = try flags?.peerCredentials()
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
        return options
    }

    private func currentAddress(of member: Member) -> HostPort? {
        let moved = flags?.replication.newAddresses?.applied(to: [member]).first ?? member
        return try? HostPort.parse(moved.address)
    }

    private static func send(_ hello: Hello, to address: HostPort, _ options: TransportOptions)
        -> EventLoopFuture<HelloProbe.Outcome>
    {
        let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
        return eventLoop.flatSubmit {
            let resolver = NameResolver(eventLoop: eventLoop, lookUp: options.lookUp)
            let logger = Logger(label: "recover") { _ in SwiftLogNoOpLogHandler() }
            let peer = PeerAddress(address, resolver: resolver, eventLoop: eventLoop, options: options, logger: logger)
            let first = HelloProbe.send(hello, to: peer, on: eventLoop, options: options)
            // A node whose log is behind takes an unknown dialler for a new member, and replies only to its next dial.
            return first.assumeIsolated().flatMap { outcome in
                guard case .rejected = outcome else { return first }
                return eventLoop.scheduleTask(in: redialPause) {}.futureResult.assumeIsolated().flatMap {
                    HelloProbe.send(hello, to: peer, on: eventLoop, options: options)
                }.nonisolated()
            }.nonisolated()
        }
    }
}
