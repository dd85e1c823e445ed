import Glibc
import Logging
import NIOCore
import VikDB
import VikWire

/// Nodes in this process, with real files and TCP over loopback. Start and stop them on the main thread; any thread may
/// use them.
struct LocalCluster: Sendable {
    let nodes: [Node]

    private static let electionTimeout = Duration.seconds(30)
    private static let pollInterval: TimeAmount = .milliseconds(2)

    /// Starts the nodes and waits until all of them know a leader.
    static func start(
        count: Int, _ security: PeerSecurity, in directory: String, seed: UInt64
    ) throws -> LocalCluster {
        let addresses = try LoopbackPorts.free(count).map { port in try HostPort(host: "127.0.0.1", port: port) }
        let logger = Logger(
            label: "vikbench",
            factory: { label in
                var handler = StreamLogHandler.standardError(label: label)
                handler.logLevel = .error
                return handler
            })
        let credentials = try credentials(security)
        var nodes: [Node] = []
        do {
            for (place, address) in addresses.enumerated() {
                let root = "\(directory)/node\(place + 1)"
                var settings = NodeSettings(logDirectory: "\(root)/wal", tableDirectory: "\(root)/tables")
                settings.seed = seed &+ UInt64(place)
                if count > 1 {
                    settings.replication = NodeSettings.Replication(
                        nodeName: "node\(place + 1)", cluster: addresses, ownAddress: address)
                    settings.replication!.credentials = credentials.map { Rotating($0) }
                }
                nodes.append(try Node.start(settings, logger: logger))
            }
            let cluster = LocalCluster(nodes: nodes)
            try cluster.waitForLeader()
            return cluster
        } catch {
            for node in nodes { node.stop() }
            throw error
        }
    }

    /// All nodes have the same address, so they can share one certificate.
    private static func credentials(_ security: PeerSecurity) throws -> PeerCredentials? {
        guard security != .none else { return nil }
        let secrets = try ClusterSecret.parse(Array(ClusterSecret.randomLine().utf8))
        guard security != .secret else { return PeerCredentials(secrets) }
        let authority = CertificateAuthority()
        let own = authority.sign(names: ["127.0.0.1"], validDays: 1)
        return try PeerCredentials(
            certificate: own.certificate, key: own.key, authorities: authority.files.certificate, secrets: [])
    }

    func stop() {
        for node in nodes { node.stop() }
    }

    /// The leader with the highest term.
    var leader: Int? {
        let leaders = nodes.indices.map { (node: $0, status: nodes[$0].status) }.filter { $0.status.role == .leader }
        return leaders.max { $0.status.term < $1.status.term }?.node
    }

    /// Nil while there is no leader.
    var counters: SystemCounters? {
        guard let leader else { return nil }
        let counters = nodes[leader].counters
        let metrics = nodes[leader].metrics
        let times: [Stage: VikDB.Histogram] = [
            .queue: metrics.queueTime, .log: metrics.logTime, .replicate: metrics.replicationTime,
            .apply: metrics.applyTime, .answer: metrics.answerTime,
        ]
        return SystemCounters(
            leader: leader, leaderGroups: counters.syncedGroups, leaderEntries: counters.syncedEntries,
            leaderStages: times.mapValues {
                StageTotal(time: .nanoseconds(Int64(clamping: $0.sum)), writes: Double($0.count))
            },
            wireBytes: nodes.reduce(0) { $0 + $1.wireBytes })
    }

    private func waitForLeader() throws {
        let deadline = ContinuousClock.now + Self.electionTimeout
        while leader == nil || nodes.contains(where: { $0.status.leaderID == nil }) {
            guard ContinuousClock.now < deadline else {
                let trouble = nodes.compactMap(\.status.trouble).first.map { " (\($0))" } ?? ""
                throw BenchmarkError("the nodes did not elect a leader within 30 seconds\(trouble)")
            }
            sleepThread(for: Self.pollInterval)
        }
    }
}

/// Finds unused ports on 127.0.0.1.
enum LoopbackPorts {
    /// Linux picks the ports of outgoing connections from 32768 up, so a port below that stays free until a node binds
    /// it.
    private static let range = 20_000..<32_768
    private static let maximumAttempts = 1_000

    static func free(_ count: Int) throws -> [Int] {
        var ports: [Int] = []
        // Keep each port bound until all are found, so that none is found twice.
        var sockets: [Int32] = []
        defer { for socket in sockets { close(socket) } }
        for _ in 0..<maximumAttempts where ports.count < count {
            let port = Int.random(in: range)
            guard let socket = boundSocket(port) else { continue }
            sockets.append(socket)
            ports.append(port)
        }
        guard ports.count == count else { throw BenchmarkError("cannot find enough free ports on 127.0.0.1") }
        return ports
    }

    private static func boundSocket(_ port: Int) -> Int32? {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(port).bigEndian
        address.sin_addr = in_addr(s_addr: UInt32(0x7F00_0001).bigEndian)
        let isBound = withUnsafeBytes(of: &address) { bytes in
            bind(descriptor, bytes.assumingMemoryBound(to: sockaddr.self).baseAddress, socklen_t(bytes.count)) == 0
        }
        if isBound { return descriptor }
        close(descriptor)
        return nil
    }
}
