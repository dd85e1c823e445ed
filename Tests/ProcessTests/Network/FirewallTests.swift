import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// What the commands report when a firewall blocks one node's connections to another.
    @Suite(.needs(.ip, .nft, .virtualNetwork, .packetFilter))
    struct FirewallTests {
        private static let replicationPort = 8081
        /// The manual's promise. An idle link takes about half of it.
        private static let reportingLimit: Double = 30

        private static func startCluster(in network: NetworkNamespaces) throws -> ClusterProcess {
            let directory = TemporaryDirectory()
            let list = (0..<3).map { "\(network.address($0)):\(replicationPort)" }.joined(separator: ",")
            let cluster = ClusterProcess(
                try (0..<3).map { number in
                    NodeProcess(
                        nodeName: "node\(number + 1)", host: network.address(number), apiPort: 8080,
                        directory: "\(directory.path)/node\(number + 1)", prefix: try network.prefix(number),
                        flags: ["-node-id", "node\(number + 1)", "-cluster", list])
                }, in: directory)
            try cluster.start()
            try requireWorkingLinks(cluster)
            return cluster
        }

        private static func requireWorkingLinks(_ cluster: ClusterProcess) throws {
            let health = try Finished(["health", "-links", "-timeout", "50s"], at: cluster.nodes)
            try #require(health.exit == .code(0) && health.errors == "", "\(health.errors)")
        }

        private static func warning(from sender: Int, to receiver: Int, in network: NetworkNamespaces) -> String {
            "node\(sender + 1) cannot reach node\(receiver + 1) at \(network.address(receiver)):\(replicationPort) "
                + "(timeout; the other direction works, so check the firewall, "
                + "and that the receiver listens at that address). "
                + "Losing node\(4 - sender - receiver) would stop the cluster.\n"
        }

        /// All nodes are endpoints, so no status is relayed, and links between followers stay idle.
        @Test func eachBlockedDirectionIsReportedInTime() throws {
            let network = try NetworkNamespaces(3)
            defer { extendLifetime(network) }
            let cluster = try Self.startCluster(in: network)
            defer { extendLifetime(cluster) }
            for (sender, receiver) in [(0, 1), (1, 2), (2, 0), (1, 0), (0, 2), (2, 1)] {
                // The previous link recovers while this one times out.
                try network.block(port: Self.replicationPort, of: receiver, from: sender)
                let warning = "vikdb health: " + Self.warning(from: sender, to: receiver, in: network)
                try Finished.wait(for: warning, from: ["health"], at: cluster.nodes, within: Self.reportingLimit)
                let series = #"vikdb_peer_connected{node_id="node\#(receiver + 1)",direction="outgoing"} 0"#
                try poll(for: series) {
                    try cluster.nodes[sender].client().request("GET", "/metrics").text.contains(series) ? () : nil
                }
                try network.openFirewall(of: receiver)
            }
            try Self.requireWorkingLinks(cluster)
        }

        @Test func leaderWhosePathLosesLargePacketsIsReplaced() throws {
            let network = try NetworkNamespaces(3)
            defer { extendLifetime(network) }
            let cluster = try Self.startCluster(in: network)
            defer { extendLifetime(cluster) }
            let leader = try cluster.waitForLeader()
            try network.loseLargePackets(from: try #require(cluster.nodes.firstIndex { $0 === leader }))
            let large = try Finished(
                ["put", "large", String(repeating: "x", count: 6_000), "-timeout", "1s"], at: [leader])
            #expect(large.exit != .code(0))

            try leader.waitForLine("stepped down: its entries do not reach a majority")
            let small = try Finished(["put", "small", "x", "-timeout", "50s"], at: cluster.nodes)
            #expect(small.exit == .code(0), "\(small.errors)")
        }

        @Test func statefulFirewallShowsAtTheNextConnection() throws {
            let network = try NetworkNamespaces(3)
            defer { extendLifetime(network) }
            try network.makeFirewallStateful(of: 1)
            let cluster = try Self.startCluster(in: network)
            defer { extendLifetime(cluster) }
            let sender = cluster.nodes[2]
            let receiver = cluster.nodes[1]
            try network.block(port: Self.replicationPort, of: 1, from: 2)
            // The sender's status crosses the link, which proves that its connections still work.
            try poll(for: "a relayed status") {
                try receiver.client().request("GET", "/cluster/members/node3/status").status == 200 ? () : nil
            }
            try Self.requireWorkingLinks(cluster)

            sender.kill()
            try sender.start()
            let warning = "vikdb status: " + Self.warning(from: 2, to: 1, in: network)
            try Finished.wait(for: warning, from: ["status"], at: [cluster.nodes[0]])
            #expect(try Finished(["health", "-links"], at: [cluster.nodes[0]]).exit == .code(4))
        }
    }
}
