import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Writes under `/raw/`, which followers forward to the leader.
    @Suite struct ForwardedWriteTests {
        /// A request with a streamed body, which the client could not resend after a redirect.
        private static func stream(_ target: String, _ chunks: Int, of size: Int) -> String {
            let chunk = String(size, radix: 16) + "\r\n" + String(repeating: "x", count: size) + "\r\n"
            return "PUT \(target) HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
                + String(repeating: chunk, count: chunks) + "0\r\n\r\n"
        }

        /// Repeats a request for as long as an election makes it fail. Each attempt has a new connection.
        private static func request(
            _ method: String, _ target: String, body: String? = nil, at node: NodeProcess
        ) throws -> HTTPAnswer {
            try retryingUnavailable("\(method) \(target) at \(node.nodeName)") {
                try node.client().request(method, target, body: body)
            }
        }

        @Test func streamedWriteSucceedsAtAnyNode() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes {
                let client = TestClient(port: node.apiPort)
                client.send(Self.stream("/raw/\(node.nodeName)", 100, of: 10_000))
                let answer = try #require(client.response())
                #expect(answer.status == 200, "\(answer.text)")
                for other in cluster.nodes {
                    #expect(try other.client().request("GET", "/raw/\(node.nodeName)").body.count == 1_000_000)
                }
                #expect(try node.client().request("DELETE", "/raw/\(node.nodeName)").status == 200)
            }
        }

        /// Together the values exceed a follower's forwarding limit, so some are queued.
        @Test func followerForwardsManyLargeValuesWithoutRejectingAny() throws {
            // The last write waits until three nodes have synced 40 MiB each.
            let cluster = ClusterProcess(flags: ["-request-wait", "45s"] + ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let follower = try #require(cluster.nodes.first { $0 !== leader })
            let value = String(repeating: "x", count: 1 << 20)
            let statuses = Shared([Int]())
            let clients = Workers(40) { number in
                let answer = try? follower.client(timeout: 55).request("PUT", "/raw/\(number)", body: value)
                statuses.change { $0.append(answer?.status ?? 0) }
            }
            try clients.wait()
            #expect(statuses.value == [Int](repeating: 200, count: 40))
        }

        /// Clients give up on a frozen follower and write elsewhere. When it resumes, it must drop their stale
        /// requests.
        @Test func resumedFollowerDropsWritesThatClientsAbandoned() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let follower = try #require(cluster.nodes.first { $0 !== leader })
            var clients = (0..<16).map { _ in TestClient(port: follower.apiPort) }
            for client in clients { #expect(client.request("GET", "/livez")?.status == 200) }
            follower.signal(SIGSTOP)
            let state = "/proc/\(try #require(follower.processID))/stat"
            try poll(for: "a frozen node") { TextFile.read(state).contains(") T ") ? () : nil }
            for client in clients {
                client.send("PUT /raw/key HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nold")
            }
            clients = []
            #expect(try Self.request("PUT", "/raw/key", body: "new", at: leader).status == 200)
            usleep(1_000_000)
            follower.signal(SIGCONT)
            // Each HTTP thread reads its buffered requests before it responds to these.
            for _ in 0..<16 {
                #expect(try Self.request("PUT", "/raw/other", body: "x", at: follower).status == 200)
            }
            #expect(try Self.request("GET", "/raw/key", at: leader).text == "new")
        }
    }
}
