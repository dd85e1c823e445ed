import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Three nodes with separate addresses lose routes to each other, as they might through fencing, a firewall or a
    /// routing daemon.
    @Suite(.needs(.ip, .virtualNetwork))
    struct NetworkRouteLossTests {
        enum Direction: String, CaseIterable {
            case into, outOf, both
        }

        struct Case: CustomTestStringConvertible {
            let loss: NetworkNamespaces.Loss
            let direction: Direction
            /// Whether the leader is affected rather than a follower.
            let hitsLeader: Bool

            var testDescription: String {
                "\(loss.rawValue), \(direction.rawValue), \(hitsLeader ? "leader" : "follower")"
            }
        }

        /// How long a route is down. The default is long enough for a busy connection to time out, and 20 exceeds every
        /// timeout.
        static let seconds = Repetitions.count("VIK_ROUTE_SECONDS", default: 7)
        /// All combinations run if `VIK_ROUTE_SECONDS` is set.
        static let cases: [Case] =
            getenv("VIK_ROUTE_SECONDS") == nil
            ? [
                Case(loss: .blackhole, direction: .both, hitsLeader: true),
                Case(loss: .silence, direction: .into, hitsLeader: false),
            ]
            : NetworkNamespaces.Loss.allCases.flatMap { loss in
                Direction.allCases.flatMap { direction in
                    [true, false].map { Case(loss: loss, direction: direction, hitsLeader: $0) }
                }
            }

        @Test(arguments: cases) func clusterStaysAvailableAndLinearizableWhenARouteIsLost(_ lost: Case) throws {
            let network = try NetworkNamespaces(3)
            defer { extendLifetime(network) }
            if lost.hitsLeader { for number in 0..<3 { try network.makeImpatient(number) } }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let list = (0..<3).map { "\(network.address($0)):8081" }.joined(separator: ",")
            let cluster = ClusterProcess(
                try (0..<3).map { number in
                    Self.node(number, of: network, in: directory, list, prefix: try network.prefix(number))
                }, in: directory)
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 15)
            usleep(500_000)
            let leader = try cluster.waitForLeader()
            let victim = cluster.nodes.firstIndex { ($0 === leader) == lost.hitsLeader }!
            let ways = Self.ways(lost.direction, victim).map { (from: $0.from, to: network.address($0.to)) }

            let start = monotonicNanoseconds()
            for way in ways { try network.lose(lost.loss, from: way.from, to: way.to) }
            var takeovers = Takeovers()
            let others = cluster.nodes.indices.filter { $0 != victim }.map { cluster.nodes[$0] }
            // If only one direction is lost, the victim may keep or regain leadership.
            try takeovers.waitForWrite(at: lost.direction == .both ? others : cluster.nodes, "meanwhile")
            while secondsSince(start) < Double(Self.seconds) {
                for node in cluster.nodes { try node.requireRunning() }
                usleep(100_000)
            }
            try takeovers.waitForWrite(at: lost.direction == .both ? others : cluster.nodes, "at the end")
            for way in ways { try network.mend(lost.loss, from: way.from, to: way.to) }

            for node in cluster.nodes {
                try node.requireRunning()
                try node.waitUntilReady()
            }
            let history = try load.finish()
            for node in cluster.nodes { try node.requireRunning() }
            print("\(lost.testDescription) for \(Self.seconds) s: accepted writes \(takeovers.text)")
            try judge(history)
        }

        /// DNS lookups for a dead member hang. That must delay only the links to that member.
        @Test func hungDNSLookupOfADeadMemberDelaysNoOtherNode() throws {
            let network = try NetworkNamespaces(2)
            defer { extendLifetime(network) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let list = "\(network.address(0)):8081,\(network.address(1)):8081,dead.vikdb.test:8081"
            let cluster = ClusterProcess(
                try (0..<2).map { number in
                    Self.node(
                        number, of: network, in: directory, list,
                        prefix: try network.prefixWithoutNames(number, in: directory.path),
                        flags: ["-bootstrap-without", "dead.vikdb.test:8081"])
                }, in: directory)
            defer { extendLifetime(cluster) }
            // Each lookup takes a minute, so a step that waits for one exceeds this limit.
            let limit: Double = 40
            for node in cluster.nodes { try node.start() }
            _ = try cluster.waitForLeader(within: limit)
            for node in cluster.nodes {
                node.kill()
                try node.start()
                let other = cluster.nodes.first { $0 !== node }!
                var takeovers = Takeovers()
                let start = monotonicNanoseconds()
                try takeovers.waitForWrite(at: [node, other], "again")
                #expect(secondsSince(start) < limit)
                try node.waitUntilReady(within: limit)
            }
            // Nodes shut down even while lookups hang.
            for node in cluster.nodes {
                node.signal(SIGTERM)
                #expect(try node.waitForExit(within: limit) == .code(0))
            }
        }

        /// Banning a client's address can create such a route.
        @Test func nodeSurvivesANullRouteToAClient() throws {
            let network = try NetworkNamespaces(1)
            defer { extendLifetime(network) }
            try network.makeImpatient(0)
            let cluster = try Self.nodeAlone(on: network)
            defer { extendLifetime(cluster) }
            let node = cluster.nodes[0]
            let status = Shared<Int?>(nil)
            let asking = Workers(1) { _ in
                let client = node.client(timeout: 20)
                guard (try? client.request("GET", "/health")) != nil else { return }
                // The node responds while packets are being dropped, but before the route is removed.
                usleep(150_000)
                let answer = try? client.request("GET", "/health")
                status.change { $0 = answer?.status }
            }
            usleep(50_000)
            try network.lose(.blackhole, from: 0, to: network.ownAddress)
            usleep(4_000_000)
            try node.requireRunning()
            try network.mend(.blackhole, from: 0, to: network.ownAddress)
            try asking.wait()
            try node.requireRunning()
            #expect(status.value == 200, "the answer comes through in the end")
            #expect(node.status() != nil)
        }

        /// A benchmark and its clients wait out a temporary loss of the route to the cluster.
        @Test func benchmarkSurvivesATemporaryNullRoute() throws {
            let network = try NetworkNamespaces(2)
            defer { extendLifetime(network) }
            try network.makeImpatient(1)
            let cluster = try Self.nodeAlone(on: network)
            defer { extendLifetime(cluster) }
            let node = cluster.nodes[0]
            let prefix = try network.prefix(1)
            let benchmark = try ChildProcess(
                prefix[0],
                Array(prefix.dropFirst()) + [
                    Program.vikbench, "--target", "http://\(network.address(0)):8080", "--ops", "4000", "--rate", "500",
                    "--clients", "8", "--keys", "100",
                ], logs: node.directory + "/benchmark")
            defer { benchmark.kill() }
            usleep(2_000_000)
            try network.lose(.blackhole, from: 1, to: network.address(0))
            usleep(4_000_000)
            try network.mend(.blackhole, from: 1, to: network.address(0))
            #expect(
                try benchmark.wait() == .code(0), "\(TextFile.read(node.directory + "/benchmark.err"))")
        }

        /// A single node, on machine 0.
        private static func nodeAlone(on network: NetworkNamespaces) throws -> ClusterProcess {
            let directory = TemporaryDirectory()
            let node = NodeProcess(
                nodeName: "node1", host: network.address(0), apiPort: 8080, directory: directory.path + "/node1",
                prefix: try network.prefix(0), flags: ["-addr", ":8080"])
            let cluster = ClusterProcess([node], in: directory)
            try node.start()
            try node.waitUntilReady()
            return cluster
        }

        private static func node(
            _ number: Int, of network: NetworkNamespaces, in directory: TemporaryDirectory, _ list: String,
            prefix: [String], flags: [String] = []
        ) -> NodeProcess {
            NodeProcess(
                nodeName: "node\(number + 1)", host: network.address(number), apiPort: 8080,
                directory: "\(directory.path)/node\(number + 1)", prefix: prefix,
                flags: ["-addr", ":8080", "-node-id", "node\(number + 1)", "-cluster", list] + flags)
        }

        private static func ways(_ direction: Direction, _ victim: Int) -> [(from: Int, to: Int)] {
            let others = (0..<3).filter { $0 != victim }
            let into = others.map { (from: $0, to: victim) }
            let outOf = others.map { (from: victim, to: $0) }
            return switch direction {
            case .into: into
            case .outOf: outOf
            case .both: into + outOf
            }
        }
    }
}
