import Logging
import NIOCore
import NIOPosix
import VikClientCommands
import VikDB
import VikNetwork
import VikNode
import VikPlatform
import VikRecovery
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

    /// Where this node will listen.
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

    /// Asks all members at once.
    ///
    /// - Returns: what is at each one's address.
    func contact(_ members: [Member], of cluster: ClusterID, from address: HostPort) throws(CommandFailure)
        -> [RecoveryFacts.Peer]
    {
        var options = TransportOptions(seed: .random(in: .min ... .max))
        do throws(StartError) {
            options.credentials = try flags?.peerCredentials()
        } catch {
            throw CommandFailure("\(error)", status: 2)
        }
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
            return HelloProbe.send(hello, to: peer, on: eventLoop, options: options)
        }
    }
}
