import Glibc
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// What nodes, commands and the Swift client say about a wrong certificate, CA or scheme.
    @Suite struct TLSMistakeTests {
        private static let warning = "warning -tls-cert-file does not name this node's host"

        /// A node, and a directory with its CA, the certificate `127.0.0.1` and another node's, `192.0.2.1`.
        private final class SecureNode {
            let shell = CommandShell()
            let port = Ports.take()
            private(set) var process: ChildProcess!

            init(certificate: String = "127.0.0.1", host: String = "127.0.0.1", flags: String = "") throws {
                try shell.run("vikdb certs 127.0.0.1 192.0.2.1,db1.example; vikdb certs -dir other client")
                try install(certificate)
                let files = "-tls-cert-file node.pem -tls-key-file node.key"
                process = try shell.start("node", "exec vikdb -addr \(host):\(port) \(files) \(flags)")
                try waitForLog("API listening")
            }

            var url: String { "https://127.0.0.1:\(port)" }

            func install(_ name: String) throws {
                try shell.run("cp certs/\(name).pem node.pem; cp certs/\(name).key node.key")
            }

            func waitForLog(_ text: String) throws {
                try poll(for: "“\(text)” in \(process.errors)") { process.errors.contains(text) ? () : nil }
            }

            /// The whole log.
            func stop() throws -> String {
                process.signal(SIGTERM)
                _ = try process.wait()
                return process.errors
            }

            /// On a busy machine a command may time out before its first handshake, so it is repeated.
            func expect(_ command: String, toSay text: String) throws {
                var said = ""
                try poll(for: "“\(text)” from \(command), not \(said)") {
                    let run = try shell.run(command + " -timeout 0")
                    said = run.output + run.errors
                    return run.exit != .code(0) && said.contains(text) ? () : nil
                }
            }
        }

        @Test func anotherNodesCertificateIsReportedByTheNodeAndItsClients() async throws {
            let node = try SecureNode(certificate: "192.0.2.1")
            defer { extendLifetime(node) }
            try node.waitForLog(Self.warning)
            #expect(node.process.errors.contains(#"host=127.0.0.1 names="192.0.2.1, db1.example""#))
            let mismatch = "the node's certificate is for 192.0.2.1, db1.example, not for "
            for host in ["127.0.0.1", "localhost"] {
                let url = "https://\(host):\(node.port)"
                try node.expect(
                    "vikdb get a -endpoints \(url) -tls-ca-file certs/ca.pem",
                    toSay: "\(mismatch)\(host): check -endpoints")
                let tls = try VikClient.TLS(caFile: node.shell.path("certs/ca.pem"))
                let db = VikClient([url], timeout: .milliseconds(300), configuration: .init(tls: tls))
                try await eventually("an error with both names") {
                    let error = await #expect(throws: VikError.self) { try await db.get("a") }
                    return error?.message.hasSuffix(mismatch + host) == true
                }
            }
        }

        @Test func onlyTheReloadOfAWrongCertificateIsWarnedOf() throws {
            let node = try SecureNode()
            for (reloads, name) in zip(1..., ["192.0.2.1", "127.0.0.1"]) {
                try node.install(name)
                node.process.signal(SIGHUP)
                try poll(for: "reload \(reloads)") {
                    node.process.errors.ranges(of: "reloaded a file file=node.pem").count == reloads ? () : nil
                }
            }
            let log = try node.stop()
            #expect(log.ranges(of: Self.warning).count == 1, "\(log)")
        }

        @Test(arguments: [
            ("", "", false), ("127.0.0.1", "-advertise-addr db1.example:1", false),
            ("", "-advertise-addr db2.example:1", true),
        ])
        func onlyAnAnnouncedHostMustBeInTheCertificate(host: String, flags: String, warns: Bool) throws {
            let log = try SecureNode(certificate: "192.0.2.1", host: host, flags: flags).stop()
            #expect(log.contains(Self.warning) == warns, "\(log)")
        }

        @Test(arguments: ["status", "put a b", "watch a", "backup file"])
        func commandsNameTheFlagForAMissingCAOrAWrongScheme(command: String) throws {
            let node = try SecureNode()
            try node.expect("vikdb \(command) -endpoints \(node.url)", toSay: "set -tls-ca-file or VIKDB_TLS_CA_FILE")
            try node.expect(
                "vikdb \(command) -endpoints http://127.0.0.1:\(node.port)",
                toSay: "this port speaks HTTPS: use https:// in -endpoints")
        }

        @Test func commandsNameTheFlagForAWrongCAOrClientCertificate() throws {
            let node = try SecureNode(flags: "-tls-client-ca-file certs/ca.pem")
            let status = "vikdb status -endpoints \(node.url) -tls-ca-file"
            try node.expect("\(status) other/ca.pem", toSay: "the certificate of CN=127.0.0.1 is signed by CN=VikDB")
            try node.expect("\(status) other/ca.pem", toSay: "which is not trusted: check -tls-ca-file other/ca.pem")
            try node.expect("\(status) certs/ca.pem", toSay: "requires a client certificate: set -tls-cert-file")
            try node.expect(
                "\(status) certs/ca.pem -tls-cert-file other/client.pem -tls-key-file other/client.key",
                toSay: "the node rejected -tls-cert-file other/client.pem")

            let plain = try SingleNode()
            defer { extendLifetime(plain) }
            try node.expect(
                "vikdb status -endpoints https://127.0.0.1:\(plain.process.apiPort) -tls-ca-file certs/ca.pem",
                toSay: "does not speak HTTPS: use http:// in -endpoints")
        }

        @Test func runningCommandPicksUpANewCAAndClientCertificate() throws {
            let node = try SecureNode(flags: "-tls-client-ca-file certs/ca.pem")
            try node.shell.run("cp other/ca.pem other/client.pem other/client.key .")
            let files = "-tls-ca-file ca.pem -tls-cert-file client.pem -tls-key-file client.key"
            let process = try node.shell.start("a", "exec vikdb register web a -endpoints \(node.url) \(files)")
            try poll(for: "a failure") { process.errors.contains("; retrying") ? () : nil }
            try node.shell.run("cp certs/ca.pem .; cp node.pem client.pem")
            try poll(for: "a warning") { process.errors.contains("the old ones stay in use") ? () : nil }
            try node.shell.run("cp node.key client.key")
            try poll(for: "the key; \(process.errors)") { process.errors.contains("registered web") ? () : nil }
        }

        @Test(.needs(.namespaces))
        func machineWithoutCACertificatesIsNamedAsTheCause() throws {
            let status = "vikdb status -endpoints https://127.0.0.1:\(Ports.take())"
            let run = try CommandShell().run("unshare --mount sh -c 'mount -t tmpfs none /etc/ssl && \(status)'")
            #expect(run.exit == .code(64))
            #expect(run.errors.contains("this machine has no CA certificates: set -tls-ca-file"), "\(run.errors)")
        }
    }
}
