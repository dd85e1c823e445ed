import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `-hold-level`, which keeps a downgrade to the previous release possible.
    @Suite struct HeldLevelTests {
        private static func level(of cluster: ClusterProcess) throws -> Int {
            try poll(for: "the level") { try cluster.waitForLeader().status()?.level }
        }

        @Test func clusterFoundedWithoutAMemberServesLocks() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            let absent = try #require(cluster.replicationAddresses.split(separator: ",").last)
            let present = Array(cluster.nodes.prefix(2))
            for node in present { try node.start(Program.vikdb, adding: ["-bootstrap-without", String(absent)]) }
            for node in present { try node.waitUntilReady() }

            let run = try Finished(
                Program.vikdb, ["lock", "-endpoints", "127.0.0.1:\(present[0].apiPort)", "job", "--", "true"])
            #expect(run.exit == .code(0), "\(run.errors)")
        }

        @Test func levelBelowTheOldestCannotBeHeld() throws {
            let run = try Finished(Program.vikdb, ["-hold-level", "11"])
            #expect(run.exit == .code(64) && run.errors.contains("from 12"), "\(run.errors)")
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
                        ] + (held.contains(place) ? ["-hold-level", "12"] : []))
                }
                return ClusterProcess(nodes, in: directory)
            }
            for held in [[0, 1, 2], [1]] as [Set<Int>] {
                let cluster = cluster(holding: held)
                try cluster.start()
                sleep(2)
                #expect(try Self.level(of: cluster) == 12)
                for node in cluster.nodes { node.kill() }
            }
            let free = cluster(holding: [])
            try free.start()
            // A level that only the leader has is not committed, so an election could take it back.
            for node in free.nodes {
                try poll(for: "the next level at \(node.nodeName)") { () -> Void? in
                    let level: Int = node.status()?.level ?? 1
                    return level > 12 ? () : nil
                }
            }
            for node in free.nodes { node.kill() }
            let late = cluster(holding: [2])
            late.nodes[2].wipe()
            try late.start()
            try late.nodes[2].waitUntilReady()
            #expect(try Self.level(of: late) > 12)
        }
    }
}
