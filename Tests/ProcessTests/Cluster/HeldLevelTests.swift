import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `-hold-level`, which keeps a downgrade to the previous release possible.
    @Suite struct HeldLevelTests {
        /// The status of a conditional write, which level 1 lacks. It is retried while elections get in the way.
        private static func create(_ prefix: String, in cluster: ClusterProcess) throws -> Int {
            var attempt = 0
            return try poll(for: "the outcome of a conditional write") { () throws -> Int? in
                // An interrupted attempt may have created its key.
                attempt += 1
                let target = "/raw/\(prefix)\(attempt)"
                let client = try cluster.waitForLeader().client()
                let status = try client.request("PUT", target, body: "", headers: ["If-None-Match: *"]).status
                return status == 307 || status == 503 ? nil : status
            }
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
                #expect(try Self.create("a", in: cluster) == 501)
                let level: Int = try poll(for: "the level") { try cluster.waitForLeader().status()?.level }
                #expect(level == 1)
                for node in cluster.nodes { node.kill() }
            }
            let free = cluster(holding: [])
            try free.start()
            // A level that only the leader has is not committed, so an election could take it back.
            for node in free.nodes {
                try poll(for: "the next level at \(node.nodeName)") { () -> Void? in
                    let level: Int = node.status()?.level ?? 1
                    return level > 1 ? () : nil
                }
            }
            #expect(try Self.create("a", in: free) == 200)
            for node in free.nodes { node.kill() }
            let late = cluster(holding: [2])
            late.nodes[2].wipe()
            try late.start()
            #expect(try Self.create("b", in: late) == 200)
        }
    }
}
