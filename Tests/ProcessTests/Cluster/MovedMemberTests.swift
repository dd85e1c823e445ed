import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The procedures of docs/members.md for one machine that has a new address, in a cluster with HTTPS.
    @Suite(.needs(.ip, .virtualNetwork))
    struct MovedMemberTests {
        /// Three nodes on machines 0 to 2, which hold the key `a`. The third has stopped, and machine 3 is free.
        private final class Cluster {
            let network: NetworkNamespaces
            let shell: CommandShell
            private(set) var nodes: [ChildProcess] = []

            init() throws {
                let network = try NetworkNamespaces(4)
                self.network = network
                shell = CommandShell(endpoints: (0..<2).map { "https://\(network.address($0)):8080" })
                try succeed(
                    "umask 077; echo root.$(vikdb secret) > root.token; vikdb secret > secret; vikdb certs "
                        + (0..<3).map(network.address).joined(separator: " "))
                nodes = try (0..<3).map { try start(node: $0, on: $0, founders) }
                try succeed("vikdb put a b -timeout 60")
                try waitUntilReady(machine: 2)
                try succeed("vikdb health -links -timeout 10")
                try stop(nodes[2])
            }

            var founders: String { "-cluster " + (0..<3).map(address).joined(separator: ",") }
            func address(_ machine: Int) -> String { "\(network.address(machine)):8081" }

            func start(node: Int, on machine: Int, certificate: Int? = nil, directory: String? = nil, _ flags: String)
                throws -> ChildProcess
            {
                let files = "certs/\(network.address(certificate ?? machine))"
                return try shell.start(
                    "run\(UInt64.random(in: 0 ... .max))",
                    """
                    exec \(try network.prefix(machine).joined(separator: " ")) vikdb -node-id node\(node + 1) \
                      -data-dir \(directory ?? "node\(node + 1)") -root-token-file root.token \
                      -cluster-secret-file secret \
                      -tls-cert-file \(files).pem -tls-key-file \(files).key \(flags)
                    """)
            }

            func stop(_ node: ChildProcess) throws {
                node.signal(SIGTERM)
                #expect(try node.wait() == .code(0), "\(node.errors)")
            }

            func succeed(_ script: String) throws {
                let settings = "export VIKDB_TLS_CA_FILE=certs/ca.pem VIKDB_TOKEN_FILE=root.token; "
                var errors = ""
                // A change of members is rejected during an election.
                try poll(for: "\(script): \(errors)") {
                    let run = try shell.run(settings + script)
                    errors = run.errors
                    return run.exit == .code(0) ? () : nil
                }
            }

            func waitUntilReady(machine: Int) throws {
                try succeed("vikdb health -timeout 10 -endpoints https://\(network.address(machine)):8080")
            }

            /// Without the first node, a read needs the moved node's vote.
            func expectMovedNodeToVote() throws {
                try waitUntilReady(machine: 3)
                try stop(nodes[0])
                try succeed("vikdb get a -endpoints https://\(network.address(3)):8080 | grep -qx b")
            }
        }

        @Test func movedNodeRejoinsAloneAsItsErrorAdvises() throws {
            let cluster = try Cluster()
            let host = cluster.network.address(3)
            let lost = try cluster.start(node: 2, on: 3, certificate: 2, cluster.founders)
            #expect(try lost.wait() == .code(1))
            let advice = lost.errors.replacing("NEW-HOST", with: host)
            let add = try #require(advice.firstMatch(of: /"(vikdb add .*?)"/), "\(advice)").1
            let flag = try #require(advice.firstMatch(of: /this node with (-new-addresses [^;]+);/), "\(advice)").1

            try cluster.succeed(String(add))
            let moved = try cluster.start(node: 2, on: 3, certificate: 2, "\(cluster.founders) \(flag)")
            try poll(for: "the change in \(moved.errors)") {
                moved.errors.contains("-new-addresses can be removed") ? () : nil
            }
            try cluster.stop(moved)
            #expect(moved.errors.contains("host=\(host) names=\(cluster.network.address(2))\n"), "\(moved.errors)")

            try cluster.succeed("vikdb certs \(host)")
            let settled = try cluster.start(node: 2, on: 3, cluster.founders)
            try cluster.expectMovedNodeToVote()
            #expect(!settled.errors.contains("does not name"), "\(settled.errors)")
        }

        @Test func cloneIsRefusedUntilItsAddressIsAdded() throws {
            let cluster = try Cluster()
            let change = "-new-addresses \(cluster.address(2))=\(cluster.address(3))"
            try cluster.succeed("cp -a node3 node3.original; vikdb put c d; vikdb certs \(cluster.network.address(3))")
            let clone = try cluster.start(node: 2, on: 3, "\(cluster.founders) \(change)")
            let refusal = "node3 is recorded at \(cluster.address(2)), and announces \(cluster.address(3))"
            try poll(for: "the refusal by both peers") {
                cluster.nodes.prefix(2).allSatisfy { $0.errors.contains(refusal) } ? () : nil
            }
            try cluster.stop(clone)

            // The clone has acknowledged nothing, so the original is not quarantined.
            try cluster.succeed("rm -r node3; mv node3.original node3")
            let original = try cluster.start(node: 2, on: 2, cluster.founders)
            try cluster.waitUntilReady(machine: 2)
            try cluster.stop(original)

            let moved = try cluster.start(node: 2, on: 3, "\(cluster.founders) \(change)")
            defer { moved.kill() }
            try cluster.succeed(String(try #require(cluster.nodes[0].errors.firstMatch(of: /"(vikdb add .*?)"/)).1))
            try cluster.expectMovedNodeToVote()
        }

        @Test func cloneIsRejectedWhileTheOriginalIsConnected() throws {
            let cluster = try Cluster()
            let hosts = [2, 3].map(cluster.network.address)
            try cluster.succeed("cp -a node3 clone; vikdb put c d; vikdb certs \(hosts[1])")
            func waitForLine(_ text: String) throws -> Substring {
                try poll(for: text) { cluster.nodes[0].errors.split(separator: "\n").first { $0.contains(text) } }
            }
            let change = "-new-addresses \(cluster.address(2))=\(cluster.address(3))"
            let clone = try cluster.start(node: 2, on: 3, directory: "clone", "\(cluster.founders) \(change)")
            defer { clone.kill() }
            let warning = try waitForLine("and announces \(cluster.address(3))")
            #expect(warning.contains("from=\(hosts[1])"), "\(warning)")

            let original = try cluster.start(node: 2, on: 2, cluster.founders)
            defer { original.kill() }
            try cluster.waitUntilReady(machine: 2)
            try cluster.stop(cluster.nodes[1])
            try cluster.succeed("vikdb put e f")
        }

        @Test func nodeThatIsMovedToAnotherMachineSaysHowToGoOn() throws {
            let cluster = try Cluster()
            try cluster.succeed("vikdb add node3 \(cluster.address(3)); vikdb certs \(cluster.network.address(3))")
            let former = try cluster.start(node: 2, on: 2, cluster.founders)
            let flag = try poll(for: "the advice in \(former.errors)") {
                former.errors.firstMatch(of: /leads, with (-new-addresses \S+)\. To keep/)?.1
            }
            try cluster.stop(former)
            let moved = try cluster.start(node: 2, on: 3, "\(cluster.founders) \(flag)")
            defer { moved.kill() }
            try cluster.expectMovedNodeToVote()
        }

        @Test func memberWithALostDiskAndANewAddressRejoinsWithJoin() throws {
            let cluster = try Cluster()
            try cluster.succeed("rm -r node3; vikdb certs \(cluster.network.address(3))")
            try cluster.succeed("vikdb add node3 \(cluster.address(3))")
            let lost = try cluster.start(node: 2, on: 3, cluster.founders)
            #expect(try lost.wait() == .code(64))
            #expect(lost.errors.contains("start it with -join instead of -cluster"), "\(lost.errors)")

            let replaced = try cluster.start(node: 2, on: 3, "-join \(cluster.address(0)),\(cluster.address(1))")
            defer { replaced.kill() }
            try cluster.expectMovedNodeToVote()
        }
    }
}
