import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// How graceful restarts affect clients.
    @Suite struct RestartTests {
        /// Clients that write continuously, each over a keep-alive connection.
        private struct Load {
            let answers = Shared(0)
            let failures = Shared([String]())
            let end = StopFlag()
            private let clients: Workers

            /// - Parameter endsWithNode: whether a client stops when its connection is refused.
            init(at port: Int, endsWithNode: Bool = false) {
                clients = Workers(16) { [answers, failures, end] number in
                    let client = HTTPClient(port: port)
                    while !end.isSet {
                        do {
                            let answer = try client.request("PUT", "/raw/\(number)", body: "x")
                            answers.change { $0 += 1 }
                            if answer.status != 200 { failures.change { $0.append(answer.head + answer.text) } }
                        } catch HTTPClientError.notConnected where endsWithNode {
                            return
                        } catch {
                            failures.change { $0.append("\(error)") }
                        }
                    }
                }
            }

            func waitForAnswers(_ count: Int) throws {
                let before = answers.value
                try poll(for: "answers") { answers.value >= before + count ? () : nil }
            }

            func wait() throws { try clients.wait() }
        }

        /// A response announces that a keep-alive connection is closing, so no request is lost.
        @Test(.tags(.realTime)) func shutdownLosesNoRequestOnKeepAliveConnections() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            for _ in 0..<3 {
                let load = Load(at: node.process.apiPort, endsWithNode: true)
                defer { load.end.raise() }
                try load.waitForAnswers(200)
                node.process.signal(SIGTERM)
                #expect(try node.process.waitForExit() == .code(0))
                try load.wait()
                #expect(load.failures.value == [])
                try node.process.start()
                try node.waitUntilReady()
            }
        }

        @Test(.needs(.nginx)) func outageBehindAProxyExitsAsUnavailable() throws {
            let cluster = ClusterProcess()
            try cluster.start()
            let proxy = try NginxProxy(before: cluster)
            defer { extendLifetime((cluster, proxy)) }
            for node in cluster.nodes { node.kill() }
            let arguments = ["get", "a", "-timeout", "1s", "-endpoints", "127.0.0.1:\(proxy.port)"]
            let run = try poll(for: "the proxy's error") {
                let run = try Finished(Program.vikdb, arguments)
                return run.errors.contains("a proxy got no response from a node") ? run : nil
            }
            #expect(run.exit == .code(4))
        }

        /// A rolling restart is invisible to a proxy's clients, even though all are routed to the same node.
        @Test(.needs(.nginx), .tags(.realTime)) func rollingRestartFailsNoRequestBehindAProxy() throws {
            let cluster = ClusterProcess(flags: ["-forward-writes"] + ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let proxy = try NginxProxy(before: cluster)
            let load = Load(at: proxy.port)
            defer { load.end.raise() }
            for node in cluster.nodes {
                try load.waitForAnswers(200)
                node.signal(SIGTERM)
                #expect(try node.waitForExit() == .code(0))
                try load.waitForAnswers(200)
                try node.start()
                try node.waitUntilReady()
                // nginx counts fail_timeout in whole seconds, so it avoids the node for up to two.
                usleep(2_000_000)
            }
            try load.waitForAnswers(200)
            load.end.raise()
            try load.wait()
            #expect(load.failures.value == [], "\(proxy.log)")
        }
    }
}
