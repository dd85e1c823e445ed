import Testing
import VikTestSupport

extension ProcessTests {
    /// What users type stays out of errors if it may be secret, and stays text wherever it is repeated.
    @Suite struct DisclosureTests {
        private static let secrets = [
            "-----BEGIN KEY-----\nhunter2", "/hunter2+Q==", "ops.hunter2", "-hunter", "$hunter2",
        ]

        @Test(arguments: [
            #"put k "$S" more"#, #"put k v "$S""#, #"put k -ttl "$S" v"#, #"put k -ttl="$S" v"#, #"put k -file="$S""#,
            #"put k v -keep-ttl="$S""#, #"increment k -by="$S""#, #"get k -endpoints="$S""#, #"get k -token-file="$S""#,
            #"get k -endpoints https://localhost:1 -tls-cert-file="$S" -tls-key-file="$S""#, #"txn -- "$S""#,
            #"token create a -allow admin -secret-file="$S""#, #"setup install -into d -- "$S""#, #""x$S""#,
            #"-node-id a -cluster localhost:1 -cluster-secret-file="$S""#, #"-config="$S""#, #"-config secret"#,
            #"-tls-cert-file secret -tls-key-file="$S""#, #"-root-token-file="$S" -addr 192.0.2.1:1"#,
        ])
        func errorDoesNotRepeatASecret(arguments: String) throws {
            let shell = CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"])
            for secret in Self.secrets where secret != "-hunter" || !arguments.hasPrefix("\"") {
                let run = try shell.run(
                    "umask 077; echo hunter2Q== > secret; S=\(secret.shellQuoted); vikdb \(arguments)")
                #expect(run.exit != .code(0) && !run.errors.isEmpty && !run.errors.contains("hunter"), "\(run.errors)")
            }
        }

        @Test(arguments: ["-config", "-data-dir /dev/null/", "-cluster", "dump", "check -data-dir", "restore", "certs"])
        func errorPrintsNoEscapeSequence(arguments: String) throws {
            let separator = arguments.hasSuffix("/") ? "" : " "
            let run = try CommandShell().run("vikdb \(arguments)\(separator)\"$(printf './\\033[2J')\"")
            #expect(run.exit != .code(0) && !run.errors.utf8.contains(0x1B), "\(run.errors.debugDescription)")
        }

        @Test func endpointWithoutASchemeUsesHTTPSIfACAIsSet() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            let address = "localhost:\(node.process.apiPort)"
            try shell.run("vikdb certs localhost")
            let put = "VIKDB_TLS_CA_FILE=certs/ca.pem vikdb put k v -timeout 0 -endpoints "
            #expect(try shell.run(put + address).errors.contains("https://" + address))
            #expect(try shell.run("vikdb get k").exit == .code(1))
            #expect(try shell.run(put + "http://" + address).exit == .code(0))
        }
    }
}
