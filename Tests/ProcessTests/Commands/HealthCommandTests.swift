import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The warnings of `vikdb health` and `vikdb status`, and what they mean for the exit status.
    @Suite struct HealthCommandTests {
        private static let wrongSecret = "(wrong secret; give all nodes the same -cluster-secret-file)"

        /// Starts each node with its own secret file. A node proves the first secret, and accepts any.
        private static func start(_ cluster: ClusterProcess, withSecrets secrets: [[Int]]) throws {
            let lines = try (0..<2).map { _ in try Finished(Program.vikdb, ["secret"]).output }
            for (node, numbers) in zip(cluster.nodes, secrets) {
                let file = node.directory + ".secret"
                TextFile.write(numbers.map { lines[$0] }.joined(), to: file)
                chmod(file, 0o600)
                try node.start(adding: ["-cluster-secret-file", file])
            }
        }

        private static func address(_ number: Int, in cluster: ClusterProcess) -> Substring {
            cluster.replicationAddresses.split(separator: ",")[number]
        }

        @Test func brokenLinkFailsOnlyTheCheckThatRequiresLinks() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try Self.start(cluster, withSecrets: [[0, 1], [0], [1, 0]])
            let first = [cluster.nodes[0]]
            let warning =
                "vikdb health: node3 cannot reach node2 at \(Self.address(1, in: cluster)) \(Self.wrongSecret). "
                + "Losing node1 would stop the cluster.\n"
            try poll(for: "a ready node with a warning") {
                try Finished.wait(for: warning, from: ["health"], at: first).exit == .code(0) ? () : nil
            }
            #expect(try Finished.wait(for: warning, from: ["health", "-links"], at: first).exit == .code(4))
            #expect(try Finished(["health", "-can-stop"], at: first).exit == .code(4))
        }

        @Test func statusStopsWaitingForAFrozenEndpointAndNamesIt() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            try Finished.wait(for: "", from: ["health", "-links"], at: cluster.nodes)
            #expect(try Finished(["health", "-can-stop", "-timeout", "50s"], at: [cluster.nodes[1]]).exit == .code(0))
            cluster.nodes[2].signal(SIGSTOP)
            defer { cluster.nodes[2].signal(SIGCONT) }
            let warning = "vikdb status: node3 does not report its status: it hangs, or a link has just broken.\n"
            #expect(try Finished.wait(for: warning, from: ["status"], at: cluster.nodes).exit == .code(0))
        }

        @Test func nodeIsUnhealthyUntilItsMajorityReturns() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            for node in cluster.nodes.dropFirst() { node.kill() }
            try poll(for: "an unhealthy node") {
                let health = try cluster.nodes[0].client().request("GET", "/health")
                return health.status == 503 && health.text.contains("no leader has been known") ? () : nil
            }
            try cluster.nodes[1].start()
            try poll(for: "a healthy node") {
                try cluster.nodes[0].client().request("GET", "/health").status == 200 ? () : nil
            }
        }

        @Test func endpointsOfDifferentClustersFailTheLinkCheckAndTheBenchmark() throws {
            let singles = [try SingleNode(), try SingleNode()]
            defer { extendLifetime(singles) }
            let nodes = singles.map(\.process)
            let urls = nodes.map { "http://\($0.host):\($0.apiPort)" }
            let mismatch =
                "\(urls[0]) (standalone) and \(urls[1]) (standalone) belong to different clusters, each with its own "
                + "data. Check the addresses, and each node's -node-id and -cluster; see docs/disaster-recovery.md."
            let health = try Finished.wait(for: "vikdb health: \(mismatch)\n", from: ["health", "-links"], at: nodes)
            #expect(health.exit == .code(4))
            try Finished.wait(for: "vikdb status: \(mismatch)\n", from: ["status"], at: nodes)
            try Finished.wait(for: "", from: ["health", "-links"], at: [nodes[0], nodes[0]])
            try poll(for: "a rejected benchmark") {
                let run = try Finished(Program.vikbench, ["--target", urls.joined(separator: ","), "--ops", "10"])
                return run.exit == .code(1) && run.errors.contains(mismatch) ? () : nil
            }
        }

        @Test func endpointOfAnotherClusterDoesNotHideBrokenLinks() throws {
            let clusters = [ClusterProcess(), ClusterProcess()]
            defer { extendLifetime(clusters) }
            for cluster in clusters { try cluster.start() }
            for node in clusters.flatMap(\.nodes) { try node.waitUntilReady() }
            clusters[0].nodes[2].kill()
            let endpoints = [clusters[0].nodes[0], clusters[1].nodes[2]]
            try poll(for: "both warnings") {
                let errors = try Finished(["status"], at: endpoints).errors
                return errors.contains("different clusters") && errors.contains("node3 is down") ? () : nil
            }
        }

        @Test func linkCheckFailsIfOnlySomeEndpointsDenyAccess() throws {
            let singles = [try SingleNode(), try SingleNode()]
            defer { extendLifetime(singles) }
            let shell = CommandShell(singles[1])
            try shell.run("VIKDB_TOKEN=$(vikdb token create a -allow admin) vikdb token mode enforce")
            try poll(for: "a failed check") {
                let run = try Finished(["health", "-links"], at: singles.map(\.process))
                return run.exit == .code(4) && run.errors.contains("may belong to another cluster") ? () : nil
            }
        }

        @Test func wrongSecretIsNamedBeforeTheFirstElection() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try Self.start(cluster, withSecrets: [[0], [0], [1]])
            let address = Self.address(2, in: cluster)
            let warning = "vikdb health: node1 and node2 cannot reach \(address) \(Self.wrongSecret).\n"
            let health = try Finished.wait(for: warning, from: ["health"], at: [cluster.nodes[0]])
            #expect(health.exit == .code(4))
            // The command reads readiness before the links, so that run may have printed an earlier cause.
            try poll(for: "the same cause in the readiness check") {
                let run = try Finished(["health"], at: [cluster.nodes[0]])
                return run.output.contains("waiting for \(address) \(Self.wrongSecret);") ? () : nil
            }
        }

        @Test func linksNeedATokenButReadinessDoesNot() throws {
            let secured = try SecuredCluster()
            defer { extendLifetime(secured) }
            let nodes = Array(secured.cluster.nodes.prefix(2))
            let root = ["-token-file", secured.rootTokenFile]
            try poll(for: "enforced tokens") {
                try Finished(["token", "mode", "enforce"] + root, at: nodes).exit == .code(0) ? () : nil
            }
            for node in nodes {
                try poll(for: "\(node.nodeName) enforcing tokens") {
                    try node.client().request("GET", "/health").text.contains(#""token_mode":"enforce""#) ? () : nil
                }
            }
            secured.cluster.nodes[2].kill()
            let warning =
                "vikdb health: node3 is down or cut off: node1 and node2 cannot reach it at "
                + "\(Self.address(2, in: secured.cluster)) (refused; start it, or check the address). "
                + "Losing node1 or node2 would stop the cluster.\n"
            try Finished.wait(for: warning, from: ["health"] + root, at: nodes)

            let plain = try Finished(["health", "-timeout", "50s"], at: nodes)
            #expect(plain.exit == .code(0) && plain.errors == "", "\(plain.errors)")
            let links = try Finished(["health", "-links", "-timeout", "50s"], at: [nodes[0]])
            #expect(links.exit == .code(5) && links.errors.contains("cannot check the links"), "\(links.errors)")
            // Only the check of the links was denied.
            let token = TextFile.read(secured.rootTokenFile).filter { !$0.isNewline }
            for (node, count) in zip(nodes, [1, 0]) {
                let metrics = try node.client().request(
                    "GET", "/metrics", headers: ["Authorization: Bearer \(token)"])
                #expect(metrics.text.contains(#"{reason="unauthorized",action="rejected"} \#(count)\#n"#))
            }
        }

        @Test func httpsNodeIsExplainedAndItsExpiryAnnounced() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let certs = directory.path + "/certs"
            try #require(
                try Finished(Program.vikdb, ["certs", "-dir", certs, "-days", "2", "127.0.0.1"]).exit == .code(0))
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
                flags: ["-tls-cert-file", "\(certs)/127.0.0.1.pem", "-tls-key-file", "\(certs)/127.0.0.1.key"])
            try node.start()
            defer { node.kill() }
            let url = "https://127.0.0.1:\(node.apiPort)"
            for command in ["health", "status"] {
                let run = try Finished(
                    Program.vikdb, [command, "-endpoints", url, "-tls-ca-file", "\(certs)/ca.pem", "-timeout", "50s"])
                #expect(run.exit == .code(0))
                #expect(run.errors.contains("the certificate of -tls-cert-file expires soon"), "\(run.errors)")
            }
            let plain = try Finished(["health"], at: [node])
            #expect(plain.exit == .code(4))
            let advice = "this port speaks HTTPS: use https:// in -endpoints"
            #expect(plain.output.contains("not ready: \(advice)"), "\(plain.output)")
            let links = try Finished(["health", "-links"], at: [node])
            #expect(links.errors.contains("cannot check the links: \(advice)"), "\(links.errors)")
        }
    }
}
