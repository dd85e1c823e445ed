import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Clients of a cluster in which two of the three nodes have the same damage (invariant 33).
    @Suite struct DamagedClusterTests {
        private static let keys = (10..<30).map { "key\($0)" }

        /// Each value fills a block of its own.
        private static func value(of key: String) -> String { "value of \(key)" + String(repeating: ".", count: 5_000) }

        private static func startCluster(damagingFilesEndingIn suffix: String) throws -> ClusterProcess {
            // The keys cause a flush, but no merge.
            let flags = ["-log-segment-size", "1MiB", "-memtable-max-size", "80KiB"]
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags + flags)
            try cluster.start()
            for key in keys { try cluster.putAtLeader("/raw/" + key, body: value(of: key)) }
            for node in cluster.nodes {
                _ = try retryingUnavailable("the last key") { try node.client().request("GET", "/raw/key29") }
                try poll(for: "a table") { try node.metric("vikdb_flushes_total") > 0 ? () : nil }
            }
            for node in cluster.nodes.prefix(2) {
                let search = ["grep", "-rl", "--include", "*" + suffix, "value of key13", node.directory]
                try poll(for: "a single file with the value") {
                    let paths = try Finished("/usr/bin/env", search).output.split(separator: "\n")
                    return paths.count == 1 ? try TextFile.damage("value of key13", in: String(paths[0])) : nil
                }
            }
            return cluster
        }

        private static func expectFindingsOnRunningNodes(_ cluster: ClusterProcess) throws {
            for node in cluster.nodes.prefix(2) { try node.waitForLine("a file is damaged") }
            for node in cluster.nodes { try node.requireRunning() }
            try cluster.putAtLeader("/raw/later", body: "value")
        }

        @Test func readsOfADamagedTableMoveOnToTheIntactNode() throws {
            let cluster = try Self.startCluster(damagingFilesEndingIn: ".sst")
            defer { extendLifetime(cluster) }

            let scan = try Finished(["scan"], at: cluster.nodes)
            let get = try Finished(["get", "key13"], at: cluster.nodes)

            #expect(scan.exit == .code(0), "\(scan.errors)")
            #expect(Self.keys.allSatisfy { scan.output.contains("value of \($0)") })
            #expect(get.output.hasPrefix("value of key13"), "\(get.errors)")
            let client = cluster.nodes[0].client()
            let rejected = try client.request("GET", "/raw/key13?consistency=stale")
            #expect(rejected.status == 503 && rejected.text.contains("node_failed"), "\(rejected.text)")
            #expect(try client.request("GET", "/raw/key14?consistency=stale").status == 200)
            try Self.expectFindingsOnRunningNodes(cluster)
        }

        @Test func writeThatMeetsDamageOnAMajorityLeavesTheIntactNodeToServe() throws {
            let cluster = try Self.startCluster(damagingFilesEndingIn: ".sst")
            defer { extendLifetime(cluster) }

            // A damaged leader might reject the write before it is proposed.
            try poll(for: "the intact node to lead") {
                _ = try Finished(["transfer", "node3"], at: cluster.nodes)
                return try cluster.waitForLeader() === cluster.nodes[2] ? () : nil
            }
            _ = try Finished(["put", "key13", "new", "-if-version", "1"], at: cluster.nodes)

            for node in cluster.nodes.prefix(2) { try node.waitForLine("cannot apply its log") }
            try poll(for: "a write") {
                try Finished(["put", "later", "value"], at: cluster.nodes).exit == .code(0) ? () : nil
            }
            #expect(try Finished(["get", "key13"], at: cluster.nodes).output.hasPrefix("value of key13"))
            let verify = try Finished(["verify"], at: cluster.nodes)
            #expect(verify.exit == .code(1) && verify.output.ranges(of: "damaged:").count == 2, "\(verify.errors)")
            #expect(verify.output.contains("intact"), "\(verify.output)")
            try poll(for: "both nodes to be shown as halted") {
                try Finished(["status"], at: cluster.nodes).output.ranges(of: "halted").count == 2 ? () : nil
            }
            let removal = try Finished(["remove", "node3", "-timeout", "2s"], at: cluster.nodes)
            #expect(removal.exit != .code(0) && cluster.nodes[2].status()?.members?.count == 3, "\(removal.errors)")
            for node in cluster.nodes.prefix(2) {
                #expect(try node.client().request("GET", "/readyz").status == 503)
                #expect(try node.client().request("GET", "/raw/key14?consistency=stale").status == 200)
                node.signal(SIGTERM)
                #expect(try node.waitForExit() == .code(0))
            }
        }

        @Test func writesResumeOnceAllNodesCanReadTheirTablesAgain() throws {
            let calls = try FailingCalls()
            let flags = ["-memtable-max-size", "80KiB", "-block-cache-size", "0"]
            let cluster = ClusterProcess(flags: flags, prefix: calls.prefix)
            defer { extendLifetime(cluster) }
            try cluster.start()
            for key in Self.keys { try cluster.putAtLeader("/raw/" + key, body: Self.value(of: key)) }
            for node in cluster.nodes {
                try poll(for: "a table") { try node.metric("vikdb_flushes_total") > 0 ? () : nil }
                calls.begin("pread@.sst=EIO", at: node)
            }

            try poll(for: "every node to halt") {
                _ = try Finished(["put", "key13", "new", "-if-version", "1", "-timeout", "1s"], at: cluster.nodes)
                return cluster.nodes.allSatisfy { $0.log.contains("cannot apply its log") } ? () : nil
            }
            for node in cluster.nodes { calls.end(at: node) }

            try cluster.putAtLeader("/raw/later", body: "value")
            for node in cluster.nodes { try node.waitUntilReady() }
            #expect(try Finished(["verify"], at: cluster.nodes).exit == .code(0))
        }

        @Test func onlyIntactVoterIsNotRemovedEvenWhileTheOthersStillApply() throws {
            let cluster = try Self.startCluster(damagingFilesEndingIn: ".sst")
            defer { extendLifetime(cluster) }
            try #require(try Finished(["verify"], at: cluster.nodes).output.ranges(of: "damaged:").count == 2)

            let removal = try Finished(["remove", "node3", "-timeout", "2s"], at: cluster.nodes)

            #expect(removal.exit != .code(0) && cluster.nodes[2].status()?.members?.count == 3, "\(removal.errors)")
        }

        @Test func statusAndVerifyReportAStandaloneNodeThatCannotFlush() throws {
            let calls = try FailingCalls()
            let directory = TemporaryDirectory()
            let path = directory.path + "/node"
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: path, prefix: calls.prefix(path),
                flags: ["-memtable-max-size", "80KiB"])
            try node.start()
            defer {
                node.kill()
                extendLifetime((directory, calls))
            }
            func run(_ arguments: String...) throws -> Finished { try Finished(arguments, at: [node]) }
            calls.begin("pread@.sst=EIO", at: node)

            try poll(for: "a warning") {
                _ = try run("put", "key", String(repeating: ".", count: 30_000), "-timeout", "1s")
                return try run("status").errors.contains("cannot merge its tables") ? () : nil
            }
            #expect(try run("verify").exit != .code(0))

            calls.end(at: node)
            try poll(for: "an intact store") { try run("verify").exit == .code(0) ? () : nil }
        }

        @Test func watchOfADamagedLogMovesOnAndSkipsNothing() throws {
            let cluster = try Self.startCluster(damagingFilesEndingIn: ".log")
            defer { extendLifetime(cluster) }
            let logs = TemporaryDirectory()
            defer { extendLifetime(logs) }
            let endpoints = cluster.nodes.map { "127.0.0.1:\($0.apiPort)" }.joined(separator: ",")

            let arguments = ["watch", "key", "-since", "1", "-endpoints", endpoints]
            let watch = try ChildProcess(Program.vikdb, arguments, logs: logs.path + "/watch")
            try poll(for: "the last change: \(watch.errors)") { watch.output.contains("value of key29") ? () : nil }

            #expect(Self.keys.allSatisfy { watch.output.contains("value of \($0)") })
            try Self.expectFindingsOnRunningNodes(cluster)
        }

        @Test func watchThatNoNodeCanServeWarnsAndKeepsTrying() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            try node.fill()
            let segment = node.process.directory + "/wal/00000001.log"
            try TextFile.damage("some value 3", in: segment)

            let arguments = ["watch", "key", "-since", "1", "-endpoints", "127.0.0.1:\(node.process.apiPort)"]
            let watch = try ChildProcess(Program.vikdb, arguments, logs: node.process.directory + "/watch")
            try poll(for: "a warning") { watch.errors.contains("no node has been able to send") ? () : nil }

            #expect(watch.output.contains("some value 2") && !watch.output.contains("some value 4"))
            // The same flip repairs it.
            try TextFile.damage("rome value 3", in: segment)
            try poll(for: "the last change") { watch.output.contains("some value 19") ? () : nil }
            #expect(watch.output.split(separator: "\n").count == 20)
        }
    }
}
