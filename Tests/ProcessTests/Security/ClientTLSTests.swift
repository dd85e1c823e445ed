import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Tests `-tls-cert-file`, `-tls-key-file` and `-tls-client-ca-file` with curl.
    @Suite(.needs(.curl)) struct ClientTLSTests {
        private static let authority = ["--cacert", Certificates.path("authority.pem")]

        /// Sends a request to the local node at `port`.
        private static func curl(
            _ port: Int, _ path: String, _ arguments: [String] = authority, url: String = "https://127.0.0.1"
        ) throws -> Finished {
            try Finished("/usr/bin/env", ["curl", "-sS", "--max-time", "60"] + arguments + ["\(url):\(port)\(path)"])
        }

        /// The flags of a node whose key is in `directory`.
        private static func flags(_ directory: String, certificate: String = "node.pem") -> [String] {
            TextFile.write(TextFile.read(Certificates.path("node.key")), to: directory + "/node.key")
            return ["-tls-cert-file", Certificates.path(certificate), "-tls-key-file", directory + "/node.key"]
        }

        /// Runs `body` with the port of a standalone node.
        private static func serving(
            certificate: String = "node.pem", _ flags: [String] = [], with client: [String] = authority,
            _ body: (Int) throws -> Void
        ) throws {
            try withTemporaryDirectory { directory in
                let node = NodeProcess(
                    nodeName: "node", apiPort: Ports.take(), directory: directory + "/node",
                    flags: self.flags(directory, certificate: certificate) + flags)
                defer { node.kill() }
                try node.start()
                _ = try poll(for: "a node that is ready; the log:\n\(node.log)") {
                    try node.requireRunning()
                    let probe = try curl(node.apiPort, "/readyz", ["--insecure", "--fail"] + client)
                    return probe.exit == .code(0) ? true : nil
                }
                try body(node.apiPort)
            }
        }

        /// curl's own exit statuses.
        private static let noHandshake = ChildProcess.Exit.code(35)
        private static let badCertificate = ChildProcess.Exit.code(60)

        @Test func clientsCanVerifyTheNodesCertificate() throws {
            try Self.serving { port in
                let answer = try Self.curl(port, "/livez")
                #expect(answer.exit == .code(0) && answer.output == "ok running\n", "\(answer.errors)")
                #expect(try Self.curl(port, "/livez", Self.authority + ["--tls-max", "1.2"]).exit == .code(0))
                #expect(try Self.curl(port, "/livez", ["--insecure", "--tls-max", "1.1"]).exit == Self.noHandshake)
                let stranger = ["--cacert", Certificates.path("other-authority.pem")]
                #expect(try Self.curl(port, "/livez", stranger).exit == Self.badCertificate)
                let misnamed = Self.authority + ["--resolve", "other.example:\(port):127.0.0.1"]
                let other = try Self.curl(port, "/livez", misnamed, url: "https://other.example")
                #expect(other.exit == Self.badCertificate)
                let plain = try Self.curl(port, "/livez", [], url: "http://127.0.0.1")
                #expect(plain.exit == .code(0) && plain.output.contains("use https://"), "\(plain.errors)")
            }
            try Self.serving(certificate: "expired.pem") { port in
                let answer = try Self.curl(port, "/livez")
                #expect(answer.exit == Self.badCertificate)
            }
        }

        @Test func archiverWithAPlainEndpointIsToldToUseHTTPS() throws {
            try Self.serving { port in
                let shell = CommandShell(endpoints: ["http://127.0.0.1:\(port)"])
                defer { extendLifetime(shell) }
                let archiver = try shell.start("archiver", "exec vikdb backup -follow archive")
                defer { archiver.kill() }
                try poll(for: "the node's advice") { archiver.errors.contains("use https://") ? () : nil }
            }
        }

        @Test func nodeCanRequireClientCertificates() throws {
            let client = ["--cert", Certificates.path("client.pem"), "--key", Certificates.path("client.key")]
            try Self.serving(["-tls-client-ca-file", Certificates.path("authority.pem")], with: client) { port in
                #expect(try Self.curl(port, "/livez", Self.authority + client).output == "ok running\n")
                let stranger = try Self.curl(port, "/livez")
                #expect(stranger.exit != .code(0) && stranger.output.isEmpty)
            }
        }

        /// Session tickets hold the client's certificate. With them, the first piece exceeds the socket's buffer limit.
        @Test func largeFirstResponseArrivesWholeWithAClientCertificate() throws {
            let client = ["--cert", Certificates.path("client.pem"), "--key", Certificates.path("client.key")]
            try Self.serving(["-tls-client-ca-file", Certificates.path("authority.pem")], with: client) { port in
                let value = String(repeating: "v", count: 70_000)
                let put = try Self.curl(port, "/raw/a", Self.authority + client + ["-X", "PUT", "-d", value])
                #expect(put.exit == .code(0), "\(put.errors)")
                let get = try Self.curl(port, "/raw/a", Self.authority + client)
                #expect(get.output.utf8.count == value.utf8.count, "\(get.errors)")
            }
        }

        @Test func redirectsAndTheBenchmarkStayEncrypted() throws {
            let keys = TemporaryDirectory()
            defer { extendLifetime(keys) }
            let cluster = ClusterProcess(flags: Self.flags(keys.path) + ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start() }
            func status(_ node: NodeProcess) throws -> AnswerBody? {
                let answer = try Self.curl(node.apiPort, "/cluster/status")
                return answer.exit == .code(0)
                    ? try HTTPAnswer(status: 200, body: Array(answer.output.utf8)).json() : nil
            }
            let leader = try poll(for: "a leader") {
                try cluster.nodes.first { try status($0)?.isLeader == true }
            }
            let follower = cluster.nodes.first { $0 !== leader }!
            let url = "https://127.0.0.1:\(leader.apiPort)"
            let told = try poll(for: "the leader's address") { try status(follower)?.leaderUrl }
            #expect(told == url)
            let put = ["-X", "PUT", "-H", "Content-Type: application/json", "-d", #"{"value":"eA=="}"#]
            let redirect = try Self.curl(follower.apiPort, "/kv/YQ", Self.authority + put + ["-i"])
            #expect(redirect.output.contains("Location: \(url)/kv/YQ\r\n"), "\(redirect.output)")
            #expect(try Self.curl(follower.apiPort, "/kv/YQ", Self.authority + put + ["-L"]).output.contains("true"))

            let targets = cluster.nodes.map { "https://127.0.0.1:\($0.apiPort)" }.joined(separator: ",")
            let run = try Finished(
                Program.vikbench,
                [
                    "--target", targets, "--tls-ca-file", Certificates.path("authority.pem"), "--ops", "500",
                    "--clients", "8", "--keys", "200",
                ])
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains("verified: all"))
        }

        @Test func invalidTLSFilesAreAOneLineUsageError() throws {
            try withTemporaryDirectory { directory in
                let good = Self.flags(directory)
                let readable = directory + "/readable.key"
                TextFile.write(TextFile.read(good[3]), to: readable)
                try #require(chmod(readable, 0o644) == 0)
                let otherKey = directory + "/other.key"
                TextFile.write(TextFile.read(Certificates.path("client.key")), to: otherKey)
                for (flags, mention) in [
                    (Array(good[..<2]), "must be given together"),
                    (["-tls-client-ca-file", good[1]], "needs -tls-cert-file"),
                    (["-tls-cert-file", good[3], "-tls-key-file", good[3]], "no certificate"),
                    (["-tls-cert-file", good[1], "-tls-key-file", otherKey], "another certificate"),
                    (["-tls-cert-file", good[1], "-tls-key-file", readable], "everybody can read"),
                    (["-tls-cert-file", good[1], "-tls-key-file", directory + "/none"], "No such file"),
                    (good + ["-tls-client-ca-file", good[3]], "-tls-client-ca-file"),
                ] {
                    let run = try Finished(
                        Program.vikdb,
                        flags + [
                            "-addr", "127.0.0.1:\(Ports.take())", "-wal-path", directory + "/wal", "-sstable-dir",
                            directory + "/tables",
                        ])
                    #expect(run.exit == .code(64), "\(flags)")
                    #expect(
                        run.errors.split(separator: "\n").count == 1 && run.errors.contains(mention), "\(run.errors)")
                    #expect(!run.errors.contains("PRIVATE KEY"))
                }
            }
        }
    }
}
