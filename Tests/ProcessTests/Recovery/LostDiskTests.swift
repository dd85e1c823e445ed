import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The hazard behind invariant 9: C is down while A and B acknowledge writes, and then B loses its disk. B must not
    /// vote as if it still had its state: not for A, and above all not for C, which never saw those writes.
    @Suite struct LostDiskTests {
        enum Trap: CaseIterable {
            /// C comes back after a while.
            case absentComesBack
            /// The same, but A is the leader and has not noticed the outage when B restarts, so it sends B its log.
            case leaderHasNotNoticed
            /// B was the leader. A dies, then C returns, and finally A.
            case survivorDies
            /// The same, but B asks A for its member id, which A withholds without a majority.
            case survivorDiesBeforeJoin

            var survivorDies: Bool { self == .survivorDies || self == .survivorDiesBeforeJoin }
        }

        @Test(arguments: Trap.allCases)
        func wipedNodeCannotFormAMajorityWhileAnotherIsDown(_ trap: Trap) throws {
            let wait = ["-request-wait", "200"]
            let cluster = ClusterProcess(flags: wait)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let filling = Filling(cluster)
            try filling.write(0, keys: 20)
            let leader = try cluster.waitForLeader()
            let followers = cluster.nodes.filter { $0 !== leader }
            let (survivor, wiped) = trap == .survivorDies ? (followers[0], leader) : (leader, followers[0])
            let absent = followers[1]
            // C misses new values, new keys and a deletion.
            absent.kill()
            try filling.write(0, keys: 10)
            try filling.write(1, keys: 20)
            try filling.delete(0, key: 19)
            let ports = try survivor.members().map { (nodeName: $0.nodeId, port: $0.port!) }
            func port(of node: NodeProcess) -> Int { ports.first { $0.nodeName == node.nodeName }!.port }
            wiped.kill()
            wiped.wipe()
            if trap != .leaderHasNotNoticed {
                _ = try poll(for: "\(survivor.nodeName) alone") {
                    survivor.readiness()?.text.contains("no leader is known") == true ? true : nil
                }
            }
            let again =
                trap != .survivorDiesBeforeJoin
                ? wiped
                : NodeProcess(
                    nodeName: wiped.nodeName, apiPort: wiped.apiPort, directory: wiped.directory,
                    flags: wait + [
                        "-node-id", wiped.nodeName, "-join", "127.0.0.1:\(port(of: survivor))", "-replication-port",
                        "\(port(of: wiped))",
                    ])
            defer { again.kill() }
            try again.start()
            try again.waitUntilServing()
            try Self.expectNothingServed(by: [survivor, again], filling)
            switch trap {
            case .absentComesBack, .survivorDies:
                try Self.expectWords(
                    of: again, "waiting to be recorded by the leader",
                    "this store is empty but the cluster has data; it does not vote until the leader has recorded it")
            case .survivorDiesBeforeJoin:
                _ = try poll(for: "a reason; its log:\n\(again.log)") {
                    again.log.contains("cannot ask a member to join") ? true : nil
                }
                try survivor.waitForLine("no majority has confirmed the membership")
            case .leaderHasNotNoticed:
                break
            }

            if trap.survivorDies { survivor.kill() }
            try absent.start()
            if trap.survivorDies {
                try absent.waitUntilServing()
                try Self.expectNothingServed(by: [absent, again], filling)
                try survivor.start()
            }
            let start = monotonicNanoseconds()
            for node in [survivor, absent, again] { try node.waitUntilReady() }
            print("\(trap): all ready \(milliseconds(secondsSince(start))) ms after the last one was back")
            try filling.write(2, keys: 20)
            try cluster.expectEqual(filling.contents, only: "fill")
        }

        /// A single-node cluster grew to three, and the founder then starts without its volume mounted. An empty store
        /// must not count as a first start while another member knows that the cluster exists.
        @Test func soleFounderWithAnEmptyDiskRejoinsInsteadOfBootstrapping() throws {
            let directory = TemporaryDirectory()
            let ports = (0..<3).map { _ in (api: Ports.take(), replication: Ports.take()) }
            let nodes = ports.enumerated().map { index, port in
                NodeProcess(
                    nodeName: "node\(index + 1)", apiPort: port.api, directory: "\(directory.path)/node\(index + 1)",
                    flags: [
                        "-node-id", "node\(index + 1)", index == 0 ? "-cluster" : "-join",
                        "127.0.0.1:\(ports[0].replication)", "-replication-port", "\(port.replication)",
                    ])
            }
            let cluster = ClusterProcess(nodes, in: directory)
            defer { extendLifetime(cluster) }
            for (node, port) in zip(nodes, ports) {
                try node.start()
                if node === nodes[0] { continue }
                try cluster.add(node, at: port.replication)
                try cluster.waitForVoter(node)
            }
            try cluster.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#)

            nodes[0].kill()
            for name in ["wal", "sstables"] {
                #expect(rename("\(nodes[0].directory)/\(name)", "\(nodes[0].directory)/mounted-\(name)") == 0)
            }
            try nodes[0].start()
            try nodes[0].waitUntilReady()
            let read = try retryingUnavailable("a read; its log:\n\(nodes[0].log)") {
                try nodes[0].client().request("GET", "/kv/YQ")
            }
            #expect(read.status == 200, "\(read.text); its log:\n\(nodes[0].log)")
            #expect(try nodes[0].members().count == 3)
        }

        private static func expectWords(of node: NodeProcess, _ readiness: String, _ logged: String) throws {
            try poll(for: "“\(readiness)” in \(node.readiness()?.text ?? "no answer")") { () -> Void? in
                node.readiness()?.text.contains(readiness) == true ? () : nil
            }
            try node.waitForLine(logged)
        }

        /// Checks that no node accepts a write or serves a read for several election timeouts.
        private static func expectNothingServed(by nodes: [NodeProcess], _ filling: Filling) throws {
            let key = filling.contents.keys.first!.base64Decoded!
            let clients = nodes.map { $0.client() }
            let start = monotonicNanoseconds()
            while secondsSince(start) < 1.2 {
                for (node, client) in zip(nodes, clients) {
                    let write = try client.request("PUT", "/kv/\("attempt".pathKey)", body: #"{"value":"eA=="}"#)
                    try #require(write.status == 503 || write.status == 307, "\(node.nodeName): \(write.text)")
                    let read = try client.request("GET", "/kv/\(key.pathKey)")
                    try #require(read.status == 503, "\(node.nodeName): \(read.text)")
                }
            }
        }
    }
}
