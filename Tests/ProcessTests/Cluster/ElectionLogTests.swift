import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// What nodes log about elections.
    @Suite struct ElectionLogTests {
        private static func lines(of node: NodeProcess, with text: String) -> [Substring] {
            node.log.split(separator: "\n").filter { $0.contains(text) }
        }

        @Test(.tags(.realTime)) func aNormalFirstStartLogsNoUnreachablePeers() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.nodes[0].start()
            try cluster.nodes[0].waitUntilServing()
            for node in cluster.nodes[1...] { try node.start() }
            let leader = try cluster.waitForLeader()
            try leader.waitForLine("won the election")
            #expect(Self.lines(of: cluster.nodes[0], with: "not connected") == [])
            #expect(Self.lines(of: leader, with: "leader=\(leader.nodeName)") == [])
        }

        @Test func aTransferAndAFailoverAreLoggedWithTheirCauses() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let first = try cluster.waitForLeader()
            let others = cluster.nodes.filter { $0 !== first }
            #expect(try first.client().request("POST", "/cluster/leader").status == 200)
            let second = try cluster.waitForLeader(among: others)
            try first.waitForLine("stepped down: leadership was transferred")
            try second.waitForLine("campaigning: the leader is handing over")

            let survivors = cluster.nodes.filter { $0 !== second }
            // A node can only miss a leader that it has heard from.
            for node in survivors { try node.waitForLine("following the leader leader=\(second.nodeName)") }
            second.kill()
            let third = try cluster.waitForLeader(among: survivors)
            let term = try poll(for: "the new term") { third.status()?.term }
            // The node that notices the silence does not always win.
            let silence = "the leader has gone silent leader=\(second.nodeName)"
            try poll(for: "a report of the silence") { () -> Void? in
                survivors.contains { $0.log.contains(silence) } ? () : nil
            }
            try third.waitForLine("won the election term=\(term)")
            for node in survivors where node !== third {
                try node.waitForLine("following the leader leader=\(third.nodeName) term=\(term)")
            }
        }

        /// Kills the other nodes, and waits until `leader` steps down.
        ///
        /// - Returns: false if an election deposed it first. The other nodes are then running again.
        private static func isolate(_ leader: NodeProcess, in cluster: ClusterProcess) throws -> Bool {
            guard let leading = leader.status(), leading.isLeader == true else { return false }
            let others = cluster.nodes.filter { $0 !== leader }
            for node in others { node.kill() }
            let term = try poll(for: "\(leader.nodeName) stepping down") { () -> UInt64? in
                guard let status = leader.status(), status.isLeader == false else { return nil }
                return status.term
            }
            // A node cannot begin a new term alone.
            if term == leading.term { return true }
            for node in others { try node.start() }
            return false
        }

        @Test func anOutageIsLoggedWithoutAFlood() throws {
            let cluster = ClusterProcess(flags: ["-heartbeat", "20ms", "-election-timeout", "100-200ms"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let report = "no leader has been elected"
            var before = 0
            var earlierReports = 0
            let leader = try poll(for: "a leader that loses its majority") { () throws -> NodeProcess? in
                let found = try cluster.waitForLeader()
                before = Self.lines(of: found, with: "starting an election").count
                // A slow first election is reported in the same words.
                earlierReports = Self.lines(of: found, with: report).count
                return try Self.isolate(found, in: cluster) ? found : nil
            }
            try poll(for: "a report of the outage") { () -> Void? in
                Self.lines(of: leader, with: report).count > earlierReports ? () : nil
            }
            usleep(1_000_000)
            #expect(!Self.lines(of: leader, with: "stepped down: a majority has stopped responding").isEmpty)
            #expect(Self.lines(of: leader, with: "starting an election").count - before <= 2)
            #expect(Self.lines(of: leader, with: report).count == earlierReports + 1)
        }
    }
}
