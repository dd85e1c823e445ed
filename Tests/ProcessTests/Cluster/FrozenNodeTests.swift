import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Requests that a frozen node finds in its buffers when it resumes.
    @Suite struct FrozenNodeTests {
        /// An import that connects before the node is frozen. It reads its lines from a pipe.
        private struct Import {
            let name: String
            let run: ChildProcess
            private let input: Int32

            init(_ name: String, to endpoints: String, in directory: String) throws {
                self.name = name
                let pipe = "\(directory)/\(name)"
                try #require(mkfifo(pipe, 0o600) == 0)
                run = try ChildProcess(
                    Program.vikdb, ["import", pipe, "-max-batch-pairs", "1", "-endpoints", endpoints], logs: pipe)
                input = open(pipe, O_WRONLY | O_CLOEXEC)
                try #require(input >= 0)
            }

            /// One of the import's two keys.
            func key(_ number: Int) -> String { "\(name)/\(number)" }

            func send(_ number: Int) throws {
                let line = #"{"key":"\#(key(number).base64)","value":"\#("old".base64)"}"# + "\n"
                try #require(write(input, line, line.utf8.count) == line.utf8.count)
            }

            func end() throws {
                close(input)
                #expect(try run.wait() == .code(0), "\(run.errors)")
            }
        }

        /// Imports finish without the frozen node, and later writes must not be overwritten. Whether the node would
        /// forward a stale request depends on timing, so several imports run.
        @Test(arguments: ["follower", "leader"]) func noImportOverwritesNewerValues(frozen role: String) throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let frozen = try #require(cluster.nodes.first { ($0 === leader) == (role == "leader") })
            let other = try #require(cluster.nodes.first { $0 !== frozen && (role == "leader" || $0 === leader) })
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }

            let endpoints = "127.0.0.1:\(frozen.apiPort),127.0.0.1:\(other.apiPort)"
            let imports = try (0..<6).map { try Import("import\($0)", to: endpoints, in: directory.path) }
            for one in imports { try one.send(0) }
            for one in imports {
                try poll(for: "the first key; \(one.run.errors)") {
                    try Self.value(of: one.key(0), at: other) == "old" ? () : nil
                }
            }
            frozen.signal(SIGSTOP)
            for one in imports { try one.send(1) }
            for one in imports { try one.end() }

            for one in imports { try Self.put("new", under: one.key(1), at: other) }
            frozen.signal(SIGCONT)
            // The node handles its buffered requests before this write.
            try frozen.waitUntilReady()
            try Self.put("new", under: "last", at: frozen)
            for one in imports {
                // An election may make a read fail.
                let value = try poll(for: "the value of \(one.key(1))") { try Self.value(of: one.key(1), at: other) }
                #expect(value == "new")
            }
        }

        private static func put(_ value: String, under key: String, at node: NodeProcess) throws {
            try poll(for: "a write at \(node.nodeName)") {
                let answer = try node.client().request(
                    "PUT", "/kv/\(key.pathKey)?forward=true", body: #"{"value":"\#(value.base64)"}"#)
                return answer.status == 200 ? () : nil
            }
        }

        private static func value(of key: String, at node: NodeProcess) throws -> String? {
            try node.client().request("GET", "/kv/\(key.pathKey)").json().value?.base64Decoded
        }

        /// Whether the gateway or the node's loop resumes first is up to the kernel, so several nodes are frozen.
        @Test func resumedNodeDoesNotTakeItsPauseForAHang() throws {
            let nodes = try (0..<8).map { _ in try SingleNode() }
            defer { extendLifetime(nodes) }
            let clients = nodes.map { TestClient(port: $0.process.apiPort) }
            for client in clients { #expect(client.request("PUT", "/raw/a", "1")?.status == 200) }
            for node in nodes { node.process.signal(SIGSTOP) }
            usleep(2_500_000)
            for (node, client) in zip(nodes, clients) {
                client.send("PUT /raw/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n2")
                node.process.signal(SIGCONT)
                let response = try #require(client.response())
                #expect(response.status == 200, "\(response.text)")
            }
        }
    }
}
