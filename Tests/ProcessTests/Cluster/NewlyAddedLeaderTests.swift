import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Nodes with an empty log, whose leader is newer than any member they know about.
    @Suite struct NewlyAddedLeaderTests {
        private final class Stage {
            let directory = TemporaryDirectory()
            private(set) var nodes: [NodeProcess] = []
            private(set) var ports: [Int] = []
            let founders: [Int]

            init(founders count: Int) {
                founders = Ports.take(count)
                for number in 1...count { _ = node(number, ["-cluster", list], port: founders[number - 1]) }
            }

            var list: String { founders.map { "127.0.0.1:\($0)" }.joined(separator: ",") }

            func node(_ number: Int, _ flags: [String], port: Int = Ports.take()) -> NodeProcess {
                let node = NodeProcess(
                    nodeName: "node\(number)", apiPort: Ports.take(), directory: "\(directory.path)/node\(number)",
                    flags: ["-node-id", "node\(number)", "-replication-port", "\(port)"] + flags
                        + ClusterProcess.stableLeaderFlags)
                nodes.append(node)
                ports.append(port)
                return node
            }

            var cluster: ClusterProcess { ClusterProcess(nodes, in: directory) }

            /// Starts node 1, the only voter, and adds nodes 2 and 3. Node 2 is running and can give node 3 its id.
            func add(_ second: NodeProcess, _ joiner: NodeProcess, to cluster: ClusterProcess) throws {
                let first = nodes[0]
                try first.start()
                try cluster.add(second, at: ports[1], asVoter: false)
                try second.start()
                try second.waitUntilReady()
                try cluster.add(joiner, at: ports[2], asVoter: false)
                let added = try #require(first.status()?.lastIndex)
                _ = try poll(for: "\(joiner.nodeName) committed as far as \(second.nodeName) knows") {
                    second.status()?.commitIndex == added ? true : nil
                }
            }

            /// Adds and starts node 4, which then leads and writes.
            func letLead(_ late: NodeProcess, in cluster: ClusterProcess) throws {
                try cluster.add(late, at: ports[3])
                try late.start()
                try cluster.waitForVoter(late)
                try cluster.moveOffice(to: late)
                let written = try late.client().request("PUT", "/kv/YQ", body: #"{"value":"eA=="}"#)
                try #require(written.status == 200)
            }
        }

        /// The node asks for its member id, then hears nothing until a member added later becomes the leader.
        @Test func joiningNodeFollowsALeaderAddedAfterItsJoinRequest() throws {
            let stage = Stage(founders: 1)
            let second = stage.node(2, ["-join", stage.list])
            let joiner = stage.node(3, ["-join", "127.0.0.1:\(stage.ports[1])"])
            let late = stage.node(4, ["-join", stage.list])
            let cluster = stage.cluster
            defer { extendLifetime(cluster) }
            try stage.add(second, joiner, to: cluster)
            try joiner.start()
            // Pause it once it has its id but before it listens, so that no peer has contacted it yet.
            _ = try poll(everyMilliseconds: 1, for: "an answer; its log:\n\(joiner.log)") {
                joiner.log.contains("the cluster knows this node") ? true : nil
            }
            joiner.signal(SIGSTOP)

            try stage.letLead(late, in: cluster)
            joiner.signal(SIGCONT)
            try Self.expectJoined(joiner, following: late)
        }

        /// The founder has lost its disk, and the leader is not in its -cluster.
        @Test func wipedFounderFollowsALeaderThatWasAddedLater() throws {
            let stage = Stage(founders: 3)
            let late = stage.node(4, ["-join", stage.list])
            let cluster = stage.cluster
            defer { extendLifetime(cluster) }
            for node in cluster.nodes[..<3] { try node.start() }
            try stage.letLead(late, in: cluster)
            let lost = cluster.nodes[2]
            lost.kill()
            lost.wipe()
            try lost.start()
            try Self.expectJoined(lost, following: late)
        }

        /// A node is removed and re-added under a new id while its -join target is down. That member must not give it
        /// the old id.
        @Test func staleMemberDoesNotGiveAJoiningNodeItsOldID() throws {
            let stage = Stage(founders: 1)
            let second = stage.node(2, ["-join", stage.list])
            let joiner = stage.node(3, ["-join", "127.0.0.1:\(stage.ports[1])"])
            let cluster = stage.cluster
            defer { extendLifetime(cluster) }
            try stage.add(second, joiner, to: cluster)
            let first = cluster.nodes[0]
            second.kill()
            #expect(try cluster.remove(joiner, at: first).status == 200)
            try cluster.add(joiner, at: stage.ports[2], asVoter: false)
            first.signal(SIGSTOP)
            try second.start()
            try second.waitUntilServing()
            try joiner.start()
            _ = try poll(for: "no answer; its log:\n\(joiner.log)") {
                joiner.log.contains("cannot ask a member to join") ? true : nil
            }
            first.signal(SIGCONT)
            try joiner.waitUntilReady()
        }

        private static func expectJoined(_ node: NodeProcess, following leader: NodeProcess) throws {
            let start = monotonicNanoseconds()
            try node.waitUntilReady()
            print("\(node.nodeName) follows \(leader.nodeName) after \(milliseconds(secondsSince(start))) ms")
            #expect(leader.status()?.isLeader == true)
            #expect(try node.client().request("GET", "/kv/YQ").json().value == "eA==")
            #expect(node.status()?.lastIndex == leader.status()?.lastIndex)
        }
    }
}
