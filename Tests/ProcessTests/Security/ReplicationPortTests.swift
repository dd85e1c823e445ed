import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Invariant 63.
    @Suite(.needs(.ip, .virtualNetwork)) struct ReplicationPortTests {
        private let network: NetworkNamespaces
        private let shell: CommandShell

        init() throws {
            network = try NetworkNamespaces(1)
            shell = CommandShell(endpoints: ["127.0.0.1:8080"])
            let run = try shell.run(
                "umask 077; vikdb secret > secret; echo root.$(vikdb secret) > root; vikdb certs localhost")
            try #require(run.exit == .code(0), "\(run.errors)")
        }

        /// Runs a node until it has started, then the commands, and then kills it.
        ///
        /// - Returns: why the node did not start; nil if it did.
        private func refusal(_ flags: String, host: String? = nil, then commands: String = ":") throws -> String? {
            let inside = try network.prefix(0).joined(separator: " ")
            let node = try shell.start(
                "run\(UInt64.random(in: 0 ... .max))",
                "exec \(inside) vikdb -node-id a -cluster \(host ?? network.address(0)):8081 \(flags)")
            defer { node.kill() }
            let isRefused = try poll(for: "the start in \(node.errors)") {
                node.errors.contains("API listening")
                    ? false : node.errors.contains("could read and write") ? true : nil
            }
            if isRefused {
                #expect(try node.wait() == .code(64))
                return node.errors
            }
            let run = try shell.run("\(inside) sh -ec '\(commands)'")
            #expect(run.exit == .code(0), "\(run.errors)")
            return nil
        }

        @Test(arguments: [
            "-addr 127.0.0.1:8080", "-root-token-file root",
            "-tls-cert-file certs/localhost.pem -tls-key-file certs/localhost.key -tls-client-ca-file certs/ca.pem",
        ])
        func restrictedNodeNeedsASecretUnlessItsPeersAreOnLoopback(flags: String) throws {
            #expect(try refusal(flags)?.contains("vikdb secret > cluster.secret") == true)
            #expect(try refusal(flags + " -cluster-secret-file secret -accept-plain-peers any") == nil)
            #expect(try refusal(flags + " -data-dir local", host: "127.0.0.1") == nil)
        }

        /// No change of the mode has reached the tables when the node is killed.
        @Test func newestModeInTheLogDecides() throws {
            let secured = "-root-token-file root -cluster-secret-file secret"
            let mode = "vikdb token mode -timeout 60 -token-file root"
            #expect(try refusal("", then: "vikdb put a b -timeout 60") == nil)
            #expect(try refusal("-root-token-file root") == nil)
            #expect(try refusal(secured, then: "\(mode) enforce") == nil)
            #expect(try refusal("")?.contains("would enforce access tokens") == true)
            #expect(try refusal(secured, then: "\(mode) off") == nil)
            #expect(try refusal("") == nil)
        }
    }
}
