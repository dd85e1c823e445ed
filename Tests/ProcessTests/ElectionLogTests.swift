import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// What nodes log about elections.
    @Suite struct ElectionLogTests {
        private static func lines(of node: NodeProcess, with text: String) -> [Substring] {
            node.log.split(separator: "\n").filter { $0.contains(text) }
        }

        @Test func aNormalFirstStartLogsNoUnreachablePeers() throws {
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

            second.kill()
            let survivors = cluster.nodes.filter { $0 !== second }
            let third = try cluster.waitForLeader(among: survivors)
            let term = try #require(third.status()?.term)
            try third.waitForLine("the leader has gone silent leader=\(second.nodeName)")
            try third.waitForLine("won the election term=\(term)")
            for node in survivors where node !== third {
                try node.waitForLine("following the leader leader=\(third.nodeName) term=\(term)")
            }
        }

        @Test func anOutageIsLoggedWithoutAFlood() throws {
            let cluster = ClusterProcess(flags: ["-heartbeat", "20ms", "-election-timeout", "100-200ms"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let before = Self.lines(of: leader, with: "starting an election").count
            // A slow first election is reported in the same words.
            let report = "no leader has been elected"
            let earlierReports = Self.lines(of: leader, with: report).count
            for node in cluster.nodes where node !== leader { node.kill() }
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
