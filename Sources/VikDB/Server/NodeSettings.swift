import NIOCore
import VikGateway
import VikNetwork
import VikNode
import VikPlatform
import VikStorage
import VikTransport
import VikWire

/// Everything that a node is started with.
package struct NodeSettings: Sendable {
    /// ``RaftOptions/usedStoreTimeout`` in longest election timeouts.
    package static let usedStorePatience = 100

    /// Nil for a single node, which has no replication port.
    package var replication: Replication?
    /// `-addr`; nil without the HTTP API, as in benchmarks.
    package var apiListen: HostPort?
    /// `-admin-addr`: the only listener for membership and leader changes. If nil, `-addr` accepts them, but only from
    /// this machine.
    package var adminListen: HostPort?
    /// `-advertise-addr`
    package var apiAdvertised: HostPort?
    /// Applies to both listeners, which then serve only HTTPS.
    package var apiCredentials: Rotating<APICredentials>?
    /// From `-root-token-file`; it holds nil while the file is empty.
    package var rootToken: Rotating<Token?>?
    /// Whether the node runs in a container with a network of its own.
    package var isInContainer: Bool = false
    /// `-audit-log` and `-audit-writes`
    package var auditLog: String?
    package var auditsWrites = false
    package var logDirectory: String
    package var tableDirectory: String
    package var log = LogOptions()
    package var engine = EngineOptions()
    package var node = NodeOptions()
    /// The clock by which keys and leases expire. Tests replace it.
    package var expiryClock: @Sendable () -> MonotonicInstant = { MonotonicClock.now }
    /// Shows whether ``wallClock`` was set.
    package var steadyClock: @Sendable () -> MonotonicInstant = { MonotonicClock.nowIncludingSuspension }
    /// The time of day that history shows; nil to log no times.
    package var wallClock: (@Sendable () -> UnixTime)? = { WallClock.now }
    /// Tests stretch it, to tell what happens at once from what waits for a tick.
    package var tickLength = TimeAmount.milliseconds(Int64(NodeClock.tickMilliseconds))
    package var gateway = GatewayOptions()
    package var httpThreads = 1
    /// For election timeouts and back-off; nil: random.
    package var seed: UInt64?

    package struct Replication: Sendable {
        /// `-node-id`
        package var nodeName: String
        package var start: Start
        /// From `-cluster-secret-file`. If nil, anyone who can reach the replication port is trusted.
        package var credentials: Rotating<PeerCredentials>?
        /// `-accept-plain-peers`
        package var acceptsPlainPeers: Bool = false
        /// `-new-addresses`
        package var addressChanges = AddressChanges()

        package init(nodeName: String, start: Start) {
            self.nodeName = nodeName
            self.start = start
        }

        package init(nodeName: String, cluster: [HostPort], ownAddress: HostPort) {
            self.init(
                nodeName: nodeName,
                start: .bootstrap(Founders(cluster: cluster, port: ownAddress.port, advertised: ownAddress)))
        }
    }

    /// How an empty store enters a cluster. After that, the stored configuration takes precedence (invariant 8).
    package enum Start: Sendable {
        case bootstrap(Founders)
        case joining(Join)
    }

    package struct Founders: Sendable {
        /// `-cluster`, including this node's entry.
        package var cluster: [HostPort]
        /// `-replication-port`
        package var port: Int
        /// `-advertise-replication`
        package var advertised: HostPort?
        package var bootstrapWithout: [HostPort] = []

        package init(cluster: [HostPort], port: Int, advertised: HostPort? = nil) {
            self.cluster = cluster
            self.port = port
            self.advertised = advertised
        }
    }

    package struct Join: Sendable {
        /// `-join`: any members of the cluster.
        package var members: [HostPort]
        /// `-replication-port` and `-advertise-replication`, for the log line with the command that adds this node.
        package var port: Int
        package var advertised: HostPort?
        /// For a node that may found its cluster, because it has a ``FoundersFile``.
        package var bootstrapWithout: [HostPort] = []

        package init(members: [HostPort], port: Int, advertised: HostPort? = nil) {
            self.members = members
            self.port = port
            self.advertised = advertised
        }
    }

    /// `-replication-port`, if `-advertise-replication` names this address.
    func replicationPort(advertisedAs address: HostPort?) -> Int? {
        switch replication?.start {
        case .bootstrap(let founders) where founders.advertised == address: founders.port
        case .joining(let join) where join.advertised == address: join.port
        default: nil
        }
    }

    /// Whether the listener at this address gets ``GatewayOptions/mayBeLocal``.
    package func mayBeLocal(at listener: HostPort?) -> Bool {
        reasonToServeOthers(at: listener) == nil && apiCredentials?.current.requiresClientCertificates != true
    }

    /// Why that listener serves other machines even if they have no credentials; nil if it does not.
    package func reasonToServeOthers(at listener: HostPort?) -> String? {
        var addresses: [HostPort?] = [listener, apiListen, apiAdvertised]
        switch replication?.start {
        case .bootstrap(let founders): addresses += founders.cluster + [founders.advertised].compactMap(\.self)
        case .joining(let join): addresses += join.members + [join.advertised].compactMap(\.self)
        case nil: break
        }
        if let named = addresses.compactMap(\.self).first(where: { !$0.host.isEmpty && !$0.isLoopback }) {
            return "its flags name the address \(named)"
        }
        return isInContainer ? "it runs in a container with a network of its own" : nil
    }

    /// Longer than a request may wait in the node, first for a leader and then for a majority.
    var answerTimeout: TimeAmount { commitTimeout + Self.answerMargin }

    /// How long a write may wait for a leader and then for its commit.
    var commitTimeout: TimeAmount {
        .milliseconds(Int64((node.leaderWait + node.requestWait).milliseconds))
    }

    private static let answerMargin = TimeAmount.seconds(2)

    package init(logDirectory: String, tableDirectory: String) {
        self.logDirectory = logDirectory
        self.tableDirectory = tableDirectory
        engine.history = HistoryOptions()
    }
}

extension NodeSettings {
    /// More HTTP loops than this would only wait for the node's single loop.
    private static let maxDefaultHTTPThreads = 4
    /// The other cores are for the node's loop, its lanes and the kernel.
    private static let coresPerHTTPThread = 2

    /// Chooses the number of HTTP threads for this many cores, and divides the memory limits of one thread among them.
    package mutating func deriveHTTPThreads(cores: Int) {
        let affordable = min(gateway.maxCollectedBytes, gateway.maxUnsentBytes) / GatewayOptions.minMemory
        httpThreads = max(1, min(cores / Self.coresPerHTTPThread, Self.maxDefaultHTTPThreads, affordable))
        gateway.sharingLoops = httpThreads
        gateway.maxCollectedBytes /= httpThreads
        gateway.maxUnsentBytes /= httpThreads
    }
}
