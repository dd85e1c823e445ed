import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// `vikdb certs` after its first run.
    @Suite(.needs(.curl, .openssl)) struct CertificateRenewalTests {
        @Test(arguments: ["-renew a", "-renew-authority"])
        func renewalInsideTheAuthoritysDirectoryChangesNothing(arguments: String) throws {
            let shell = CommandShell()
            let run = try shell.run("vikdb certs a && cd certs && vikdb certs \(arguments)")
            #expect(run.exit == .code(1) && run.errors.contains("use it with -dir ."), "\(run.errors)")
            #expect(try shell.run("ls certs").output == "a.key\na.pem\nca.key\nca.pem\n")
            let advised = try shell.run("cd certs && vikdb certs \(arguments) -dir .")
            #expect(advised.exit == .code(0) && advised.errors.isEmpty, "\(advised.errors)")
        }

        @Test(arguments: [
            ("vikdb certs a", false), ("vikdb certs -renew a", true),
            ("vikdb certs a && cd certs && vikdb certs b", true),
        ])
        func newAuthorityGetsAWarningIfAnOlderOneWasProbablyMeant(script: String, warns: Bool) throws {
            let run = try CommandShell().run(script)
            #expect(run.exit == .code(0))
            #expect(run.errors.contains("a NEW CA was created") == warns, "\(run.errors)")
            #expect(warns || run.output.contains("created a new CA"))
        }

        @Test func renewalBesideOneAuthorityWarnsThatItUsesAnother() throws {
            let shell = CommandShell()
            try shell.run("vikdb certs a && cd certs && vikdb certs a")
            let run = try shell.run("cd certs && vikdb certs -renew a")
            #expect(run.exit == .code(0) && run.errors.contains("use that with -dir ."), "\(run.errors)")
            let advised = try shell.run("cd certs && vikdb certs -renew a -dir .")
            #expect(advised.exit == .code(0) && advised.errors.isEmpty, "\(advised.errors)")
        }

        @Test func renewalKeepsEachEarlierNameOnceUntilTheCertificateIsDeleted() throws {
            let shell = CommandShell()
            func names(after script: String) throws -> String {
                let print = "openssl x509 -in certs/10.0.0.1.pem -noout -ext subjectAltName | tail -n 1 | xargs"
                return try shell.run("(\(script)) >&2 && \(print)").output
            }
            try shell.run("vikdb certs 10.0.0.1,db1.example,fd00::1")
            #expect(
                try names(after: "vikdb certs -renew 10.0.0.1")
                    == "IP Address:10.0.0.1, DNS:db1.example, IP Address:FD00:0:0:0:0:0:0:1\n")
            #expect(
                try names(after: "vikdb certs -renew 10.0.0.1,fd00:0::1,DB1.example,new")
                    == "IP Address:10.0.0.1, IP Address:FD00:0:0:0:0:0:0:1, DNS:DB1.example, DNS:new\n")
            #expect(try names(after: "rm certs/10.0.0.1.pem; vikdb certs -renew 10.0.0.1") == "IP Address:10.0.0.1\n")
        }

        private static func issue(_ key: String, in shell: CommandShell) throws {
            let made = try shell.run(
                """
                umask 077; vikdb certs localhost && cd certs && openssl req -x509 -newkey \(key) -nodes -subj /CN=node \
                  -CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE \
                  -keyout localhost.key -out localhost.pem
                """)
            try #require(made.exit == .code(0), "\(made.errors)")
        }

        private static let files = "-tls-cert-file certs/localhost.pem -tls-key-file certs/localhost.key"

        @Test(arguments: ["ed25519", "ec -pkeyopt ec_paramgen_curve:P-521"])
        func nodesAndCommandsVerifyEveryKeyThatANodeAccepts(key: String) throws {
            let shell = CommandShell()
            try Self.issue(key, in: shell)
            let ports = (0..<4).map { _ in Ports.take() }
            let nodes = try [0, 1].map { number in
                try shell.start(
                    "node\(number)",
                    """
                    exec vikdb -node-id node\(number) -data-dir node\(number) -addr localhost:\(ports[number]) \(Self.files) \
                      -cluster localhost:\(ports[2]),localhost:\(ports[3]) -advertise-replication localhost:\(ports[2 + number]) \
                      -peer-cert-file certs/localhost.pem -peer-key-file certs/localhost.key -peer-ca-file certs/ca.pem
                    """)
            }
            defer { for node in nodes { node.kill() } }
            let put = try shell.run(
                "vikdb put k v -endpoints localhost:\(ports[0]) -tls-ca-file certs/ca.pem -timeout 60")
            #expect(put.exit == .code(0), "\(put.errors) \(nodes[0].errors)")
        }

        @Test(arguments: ["ed25519", "ec -pkeyopt ec_paramgen_curve:P-521"])
        func swiftClientVerifiesEveryKeyThatANodeAccepts(key: String) async throws {
            let shell = CommandShell()
            try Self.issue(key, in: shell)
            let port = Ports.take()
            let node = try shell.start("node", "exec vikdb -data-dir node -addr localhost:\(port) \(Self.files)")
            defer { node.kill() }
            let directory = try shell.run("pwd").output.dropLast()
            let tls = try VikClient.TLS(caFile: directory + "/certs/ca.pem")
            let db = VikClient(["https://localhost:\(port)"], timeout: .seconds(60), configuration: .init(tls: tls))
            #expect(try await db.put("k", "v") > 0)
        }

        @Test(arguments: ["ec -pkeyopt ec_paramgen_curve:P-224", "rsa:512"])
        func nodeRejectsAKeyWithWhichNoHandshakeSucceeds(key: String) throws {
            let shell = CommandShell()
            try Self.issue(key, in: shell)
            let run = try shell.run("timeout 60 vikdb -addr localhost:\(Ports.take()) \(Self.files)")
            #expect(run.errors.contains("certs/localhost.key"), "\(run.errors)")
        }

        @Test(arguments: ["certs db_1.example", "setup create prod db_1.example"])
        func nameThatNoClientCouldMatchGetsNoCertificate(command: String) throws {
            let shell = CommandShell()
            let run = try shell.run("vikdb \(command)")
            #expect(run.exit == .code(64) && run.errors.contains("no client could match"), "\(run.errors)")
        }

        @Test func nodeWithoutACAFileWarnsBeforeItsAuthorityExpires() throws {
            let shell = CommandShell()
            let made = try shell.run(
                """
                umask 077; mkdir certs
                openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=short -days 20 \
                  -keyout certs/ca.key -out certs/ca.pem && vikdb certs localhost
                """)
            try #require(made.exit == .code(0), "\(made.errors)")
            let port = Ports.take()
            let files = "-tls-cert-file certs/localhost.pem -tls-key-file certs/localhost.key"
            let node = try shell.start("node", "exec vikdb -addr localhost:\(port) \(files)")
            defer { node.kill() }
            try poll(for: "the warning") { node.errors.contains("an authority expires soon authority=") ? () : nil }
            try poll(for: "the metric") {
                let metrics = try shell.run("curl -sS --cacert certs/ca.pem https://localhost:\(port)/metrics").output
                return metrics.contains(#"vikdb_authority_expiry_timestamp_seconds{use="api"} "#) ? () : nil
            }
        }
    }
}
