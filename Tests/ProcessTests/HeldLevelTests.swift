import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `-hold-level`, which keeps a downgrade to the previous release possible.
    @Suite struct HeldLevelTests {
        private static func create(_ key: String, at node: NodeProcess) throws -> Int {
            try node.client().request("PUT", "/raw/\(key)", body: "", headers: ["If-None-Match: *"]).status
        }

        /// The level is held as long as any node has the flag. Once the level has risen, the flag has no effect.
        @Test func levelRisesOnlyOnceNoNodeHoldsIt() throws {
            let directory = TemporaryDirectory()
            let ports = (0..<3).map { _ in (api: Ports.take(), replication: Ports.take()) }
            let list = ports.map { "127.0.0.1:\($0.replication)" }.joined(separator: ",")
            func cluster(holding held: Set<Int>) -> ClusterProcess {
                let nodes = ports.enumerated().map { place, port in
                    NodeProcess(
                        nodeName: "node\(place + 1)", apiPort: port.api, directory: "\(directory.path)/\(place)",
                        flags: [
                            "-node-id", "node\(place + 1)", "-cluster", list, "-replication-port",
                            "\(port.replication)",
                        ] + (held.contains(place) ? ["-hold-level", "1"] : []))
                }
                return ClusterProcess(nodes, in: directory)
            }
            for held in [[0, 1, 2], [1]] as [Set<Int>] {
                let cluster = cluster(holding: held)
                try cluster.start()
                sleep(2)
                let leader = try cluster.waitForLeader()
                #expect(try Self.create("a", at: leader) == 501)
                #expect(leader.status()?.level == 1)
                for node in cluster.nodes { node.kill() }
            }
            let free = cluster(holding: [])
            try free.start()
            try poll(for: "the next level") { try free.waitForLeader().status()?.level ?? 1 > 1 ? () : nil }
            #expect(try Self.create("a", at: free.waitForLeader()) == 200)
            for node in free.nodes { node.kill() }
            let late = cluster(holding: [2])
            late.nodes[2].wipe()
            try late.start()
            #expect(try Self.create("b", at: late.waitForLeader()) == 200)
        }
    }
}
