import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Clusters with and without `-cluster-secret-file`.
    @Suite struct ClusterSecretFileTests {
        /// Creates a secret as `vikdb secret -help` describes.
        private func makeSecret(_ path: String) throws {
            let run = try Finished("/bin/sh", ["-c", "umask 077; \(Program.vikdb.shellQuoted) secret > \(path)"])
            #expect(run.exit == .code(0) && run.errors.isEmpty)
        }

        @Test func secretCommandPrintsANewRandomSecret() throws {
            let runs = try (0..<2).map { _ in try Finished(Program.vikdb, ["secret"]) }
            for run in runs {
                #expect(run.exit == .code(0) && run.errors.isEmpty)
                #expect(run.output.wholeMatch(of: /[A-Za-z0-9+\/]{43}=\n/) != nil)
            }
            #expect(runs[0].output != runs[1].output)
            let help = try Finished(Program.vikdb, ["secret", "-help"])
            #expect(help.output.contains("umask 077; vikdb secret > cluster.secret"))
            let full = try Finished("/bin/sh", ["-c", "\(Program.vikdb.shellQuoted) secret > /dev/full"])
            #expect(full.exit == .code(1) && full.errors.hasPrefix("vikdb: standard output: "))
        }

        /// A secret that others can read or guess gives no protection.
        @Test(arguments: [
            ("vikdb secret > secret; chmod o+r secret", "everybody can read or change it; chmod o= it"),
            ("mkfifo secret", "it is not a regular file; copy its contents to one"),
            ("echo 'correct horse battery staple' > secret", "line 1 is neither hex nor Base64 of at least 16 bytes"),
            ("echo changemechangemechangeme > secret", "line 1 is not random; vikdb secret prints a good one"),
            (": > secret", "it holds no secret; vikdb secret prints one"),
        ])
        func exposedOrWeakSecretPreventsStartup(command: String, sentence: String) throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let path = directory.path + "/secret"
            let made = try Finished(
                "/bin/sh",
                ["-c", "cd \(directory.path); umask 077; vikdb() { \(Program.vikdb.shellQuoted) \"$@\"; }; \(command)"])
            #expect(made.exit == .code(0))
            let run = try Finished(
                Program.vikdb,
                [
                    "-node-id", "a", "-cluster", "localhost:\(Ports.take())", "-cluster-secret-file", path, "-wal-path",
                    directory.path + "/wal", "-sstable-dir", directory.path + "/tables",
                ])
            #expect(run.exit == .code(64))
            #expect(run.errors.hasPrefix("vikdb: -cluster-secret-file \(path): \(sentence)"), "\(run.errors)")
            #expect(run.errors.split(separator: "\n").count == 1)
            #expect(!run.errors.contains("horse") && !run.errors.contains("changeme"))
        }

        @Test func onlyNodesWithTheSameSecretFormACluster() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let path = directory.path + "/secret"
            try makeSecret(path)
            let secret = TextFile.read(path)
            let cluster = ClusterProcess(flags: ["-cluster-secret-file", path])
            defer { extendLifetime(cluster) }
            try cluster.start()
            try cluster.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#)
            let leader = try cluster.waitForLeader()
            for node in cluster.nodes {
                #expect(!node.log.contains("no -cluster-secret-file") && !node.log.contains(secret.dropLast()))
            }

            // A node without the right secret is rejected, and both sides log why. With the right one it rejoins.
            let outsider = cluster.nodes.first { $0 !== leader }!
            outsider.kill()
            // The running nodes would reload the shared file if it changed.
            let otherPath = directory.path + "/other"
            try makeSecret(otherPath)
            try outsider.start(adding: ["-cluster-secret-file", otherPath])
            _ = try poll(for: "words on both sides") {
                outsider.log.contains("does not hold this node's secret")
                    && leader.log.contains("does not hold this node's secret") ? true : nil
            }
            let read = try? outsider.client(timeout: 2).request("GET", "/kv/YQ")
            #expect(read?.status != 200)
            outsider.kill()
            try outsider.start()
            _ = try poll(for: "a read at \(outsider.nodeName)") {
                (try? outsider.client(timeout: 2).request("GET", "/kv/YQ")).flatMap { $0.status == 200 ? true : nil }
            }
        }

        @Test func clusterNodeWithoutASecretLogsOneWarning() throws {
            let cluster = ClusterProcess(nodes: 1)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let lines = try poll(for: "the warning") {
                let lines = cluster.nodes[0].log.split(separator: "\n")
                let warnings = lines.filter { $0.contains("no -cluster-secret-file") }
                return warnings.isEmpty ? nil : warnings
            }
            #expect(lines.count == 1 && lines[0].contains(" warning "))
            let alone = try SingleNode()
            defer { extendLifetime(alone) }
            #expect(!alone.process.log.contains("-cluster-secret-file"))
        }
    }
}
