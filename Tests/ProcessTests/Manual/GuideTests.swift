import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Runs the guide command by command, in a directory with a link to `vikdb`. As the guide notes, two things differ:
    /// the ports, because several tests may share a machine, and the target of direct writes to the leader, because
    /// node 1 may not be the leader. The nodes also get a longer election timeout, because the guide's commands assume
    /// one leader throughout.
    @Suite(.needs(.curl)) struct GuideTests {
        private static let timing: String = ClusterProcess.stableLeaderFlags.joined(separator: " ")

        @Test func everyCommandDoesWhatTheGuideSays() throws {
            let ports = Ports.take(6)
            let commands = GuideCommands(ports: ports)
            try #require(commands.starts.count == 3)
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            #expect(symlink(Program.vikdb, directory.path + "/vikdb") == 0)
            let nodes = try commands.starts.enumerated().map { index, command in
                try ChildProcess(
                    "/bin/sh", ["-c", "cd \(directory.path) && exec \(command) \(Self.timing)"],
                    logs: "\(directory.path)/node\(index + 1)")
            }
            defer { for node in nodes { node.kill() } }
            for port in [ports[0], ports[2], ports[4]] {
                try poll(for: "a ready node at \(port); node 1 logged:\n\(nodes[0].errors)") { () -> Void? in
                    let readiness = try? HTTPClient(port: port).request("GET", "/readyz")
                    return readiness?.status == 200 ? () : nil
                }
            }
            let leader = try poll(for: "a leader; node 1 logged:\n\(nodes[0].errors)") {
                [ports[0], ports[2], ports[4]].first { port in
                    (try? HTTPClient(port: port).request("GET", "/cluster/status").json())?.isLeader == true
                }
            }
            for (index, node) in nodes.enumerated() {
                try poll(for: "the announcement; the log:\n\(node.errors)") { () -> Void? in
                    node.errors.contains("Cluster mode enabled") ? () : nil
                }
                #expect(node.errors.contains("localhost:\(ports[2 * index + 1])"))
            }

            // Configure curl's output without changing the commands.
            TextFile.write(
                #"""
                silent
                show-error
                write-out = "\n%{http_code}"
                """#, to: directory.path + "/.curlrc")
            #expect(commands.curls.count { commands.isForTheLeader($0) } == 3)
            var seen: Set<String> = []
            for command in commands.curls {
                let (status, body) = try run(commands.aimed(command, atLeader: leader), in: directory.path)
                switch command {
                case _ where command.contains("-X PUT"):
                    seen.insert("put")
                    #expect(status == 200 && body.success == true, "\(command)")
                    #expect(body.message == "key stored successfully")
                    #expect(body.version ?? 0 > 0)
                case _ where command.contains("-X DELETE"):
                    seen.insert("delete")
                    #expect(status == 200 && body.message == "key deleted successfully", "\(command)")
                case _ where command.contains("/kv/batch"):
                    seen.insert("batch")
                    #expect(status == 200 && body.success == true && body.count == 2, "\(command)")
                case _ where command.contains("/kv/range"):
                    seen.insert("range")
                    #expect(status == 200, "\(command)")
                    #expect(body.items == [AnswerBody.Item(key: "a2V5Mg==", value: "dmFsdWUy")])
                case _ where command.contains("/cluster/status"):
                    seen.insert("status")
                    #expect(status == 200 && body.replication == true && body.term ?? 0 > 0, "\(command)")
                    #expect(body.nodeId == "node1")
                    #expect(body.isLeader == (leader == ports[0]))
                case _ where command.contains("/health"):
                    seen.insert("health")
                    #expect(status == 200 && body.status == "healthy", "\(command)")
                    #expect(body.role == (leader == ports[0] ? "leader" : "follower"))
                    #expect(body.memtableSize != nil && body.walSize != nil && body.sstableCount != nil)
                default:
                    // The guide reads a key that it deleted earlier.
                    seen.insert("get")
                    #expect(status == 404 && body.error == "key not found", "\(command)")
                }
            }
            #expect(seen == ["put", "delete", "batch", "range", "status", "health", "get"])

            // Every node has the value from the guide's first PUT.
            for port in [ports[0], ports[2], ports[4]] {
                let answer = try HTTPClient(port: port).request("GET", "/kv/bXkta2V5").json()
                #expect(answer.value == "bXktdmFsdWU=")
            }
            try redirects(from: [ports[0], ports[2], ports[4]].filter { $0 != leader }, to: leader)

            for node in nodes { node.signal(SIGINT) }
            for node in nodes { #expect(try node.wait() == .code(0)) }
        }

        /// The same commands, with a secret and certificates on the nodes and `https` instead of `http`.
        @Test func everyCommandWorksEncrypted() throws {
            let ports = Ports.take(6)
            let commands = GuideCommands(ports: ports)
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            #expect(symlink(Program.vikdb, directory.path + "/vikdb") == 0)
            let files = "umask 077; ./vikdb secret > secret; ./vikdb certs localhost"
            let made = try Finished("/bin/sh", ["-c", "cd \(directory.path) && { \(files); }"])
            try #require(made.exit == .code(0), "\(made.errors)")
            let flags =
                "-cluster-secret-file secret -tls-cert-file certs/localhost.pem -tls-key-file certs/localhost.key"
            let nodes = try commands.starts.enumerated().map { index, command in
                try ChildProcess(
                    "/bin/sh", ["-c", "cd \(directory.path) && exec \(command) \(flags) \(Self.timing)"],
                    logs: "\(directory.path)/node\(index + 1)")
            }
            defer { for node in nodes { node.kill() } }
            TextFile.write(
                #"""
                silent
                show-error
                write-out = "\n%{http_code}"
                cacert = "\#(directory.path)/certs/ca.pem"
                """#, to: directory.path + "/.curlrc")
            for port in [ports[0], ports[2], ports[4]] {
                try poll(for: "a ready node at \(port); node 1 logged:\n\(nodes[0].errors)") { () throws -> Void? in
                    let asked = try finish("curl --fail https://localhost:\(port)/readyz", in: directory.path)
                    return asked.exit == .code(0) ? () : nil
                }
            }
            let leader = try poll(for: "a leader; node 1 logged:\n\(nodes[0].errors)") {
                try [ports[0], ports[2], ports[4]].first { port in
                    let status = "curl https://localhost:\(port)/cluster/status"
                    let asked = try finish(status, in: directory.path)
                    return try asked.exit == .code(0) && answer(in: asked).1.isLeader == true
                }
            }
            for command in commands.curls {
                let secure = commands.aimed(command, atLeader: leader).replacing("http://", with: "https://")
                let (status, _) = try run(secure, in: directory.path)
                // The guide reads a key that it deleted earlier.
                #expect(status == 200 || status == 404 && !command.contains(" -X "), "\(secure)")
            }
        }

        /// A follower redirects writes with 307 to the same path and query on the leader.
        private func redirects(from followers: [Int], to leader: Int) throws {
            for port in followers {
                let client = HTTPClient(port: port)
                for (method, target) in [("PUT", "/kv/bXkta2V5"), ("DELETE", "/kv/%62Xkta2V5"), ("POST", "/kv/batch")] {
                    let answer = try client.request(method, target, body: method == "DELETE" ? nil : "{}")
                    #expect(answer.status == 307)
                    #expect(answer.headers["location"] == "http://localhost:\(leader)\(target)")
                    #expect(try answer.json().error == "not the leader, redirecting to leader")
                }
            }
        }

        private func run(_ command: String, in directory: String) throws -> (status: Int, AnswerBody) {
            let finished = try finish(command, in: directory)
            #expect(finished.exit == .code(0), "\(finished.errors)")
            return try answer(in: finished)
        }

        private func finish(_ command: String, in directory: String) throws -> Finished {
            try Finished("/usr/bin/env", ["CURL_HOME=\(directory)", "/bin/sh", "-c", command])
        }

        private func answer(in finished: Finished) throws -> (status: Int, AnswerBody) {
            let lines = finished.output.split(separator: "\n")
            let status = try #require(lines.last.flatMap { Int($0) }, "\(finished.output)")
            let body = Array(lines.dropLast().joined(separator: "\n").utf8)
            return (status, try HTTPAnswer(status: status, headers: [:], body: body).json())
        }
    }
}
