import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb verify` and scheduled checks, on real files.
    @Suite struct VerifyCommandTests {
        private static func startCluster(flags: [String] = []) throws -> ClusterProcess {
            let cluster = ClusterProcess(flags: flags)
            try cluster.start()
            try Finished.wait(for: "", from: ["health", "-links"], at: cluster.nodes)
            try #require(try Finished(["put", "key", "cold value"], at: cluster.nodes).exit == .code(0))
            try Finished.wait(for: "", from: ["verify"], at: cluster.nodes)
            return cluster
        }

        private static func response(to path: String, from node: NodeProcess) throws -> String {
            try node.client().request("GET", path).text
        }

        @Test func intactClusterPassesAtEveryNodeAndIsIncompleteWithoutOne() throws {
            let cluster = try Self.startCluster()
            defer { extendLifetime(cluster) }
            for node in cluster.nodes {
                let run = try Finished.wait(for: "", from: ["verify"], at: [node])
                #expect(run.exit == .code(0))
                let rows = run.output.split(separator: "\n").dropFirst().map { $0.split(separator: " ") }
                #expect(rows.map { "\($0[0]) \($0[1])" } == ["node1 intact", "node2 intact", "node3 intact"])
                #expect(Set(rows.map { $0[2] }).count == 1)
            }
            let status = try Finished(["status"], at: [cluster.nodes[2]])
            #expect(status.output.contains("copies: node1, node2 and node3 agree at version"))

            cluster.nodes[2].kill()
            let errors = """
                vikdb verify: node3: not checked: it is not connected
                vikdb verify: nothing was found, but the check is incomplete; run it again

                """
            let run = try Finished.wait(for: errors, from: ["verify", "-output", "json"], at: [cluster.nodes[0]])
            #expect(run.exit == .code(4))
            #expect(run.output.contains(#""result":"incomplete""#))
        }

        @Test func damageOnTwoNodesIsReportedEverywhereAndChangesNoStatus() throws {
            let cluster = try Self.startCluster()
            defer { extendLifetime(cluster) }
            let damaged = cluster.nodes.prefix(2)
            for node in damaged { try TextFile.damage("cold value", in: node.directory + "/wal/00000001.log") }

            let run = try Finished(["verify"], at: [cluster.nodes[2]])

            #expect(run.exit == .code(1))
            #expect(run.output.contains("node1  damaged: wal/00000001.log at "), "\(run.output)")
            #expect(run.errors.contains(#"docs/disaster-recovery.md, "Damaged stores""#))
            for node in damaged {
                try node.waitForLine("a file is damaged")
                #expect(try Self.response(to: "/metrics", from: node).contains("\nvikdb_check_damaged_files 1\n"))
                #expect(try node.client().request("GET", "/health").status == 200)
            }
            for command in [["status"], ["health"], ["health", "-links"], ["health", "-can-stop", "-timeout", "50s"]] {
                try poll(for: "a warning of \(command)") {
                    let run = try Finished(command, at: [cluster.nodes[2]])
                    return run.exit == .code(0) && run.errors.contains("check failed: wal/00000001.log") ? () : nil
                }
            }

            // The same flip repairs it.
            for node in damaged { try TextFile.damage("bold value", in: node.directory + "/wal/00000001.log") }
            #expect(try Finished.wait(for: "", from: ["verify"], at: cluster.nodes).exit == .code(0))
        }

        @Test func damageThatPausedANodeIsStillReportedAfterItsRestart() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            try node.fill()
            // A start reads the table's first block, so this keeps the other keys out of it.
            _ = try node.process.client().request("PUT", "/raw/first", body: String(repeating: "x", count: 20_000))
            _ = try node.process.client().request("POST", "/maintenance/merge")
            try poll(for: "a table") {
                try Self.response(to: "/metrics", from: node.process).contains("\nvikdb_flushes_total 1\n") ? () : nil
            }
            try node.stop()
            let tables = node.process.directory + "/sstables/"
            let names = try Finished("/bin/ls", [tables]).output.split(separator: "\n")
            let table = try #require(names.last { $0.hasSuffix(".sst") })
            try TextFile.damage("some value 3", in: tables + table)
            try node.process.start()
            try poll(for: "the finding to be saved") {
                // Every node must evaluate the condition to apply this write.
                _ = try? node.process.client().request("PUT", "/raw/key3", body: "new", headers: ["If-Match: *"])
                return TextFile.read(node.process.directory + "/wal/last-check").contains(table) ? () : nil
            }
            try node.stop()
            try TextFile.damage("rome value 3", in: tables + table)

            try node.process.start()
            try node.waitUntilReady()

            #expect(try Self.response(to: "/health", from: node.process).contains("check failed: sstables/\(table)"))
            #expect(try Finished(["verify"], at: [node.process]).exit == .code(0))
            #expect(try !Self.response(to: "/health", from: node.process).contains("check failed"))
        }

        @Test func damagedHistoryIsNamedAndKeptUntilItIsForgotten() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            for value in ["old value", "new value"] {
                try #require(try Finished(["put", "key", value], at: [node.process]).exit == .code(0))
            }
            _ = try node.process.client().request("POST", "/maintenance/merge")
            try poll(for: "a table") { try node.process.metric("vikdb_flushes_total") > 0 ? () : nil }
            let search = ["grep", "-rl", "old value", node.process.directory + "/sstables"]
            let path = String(try Finished("/usr/bin/env", search).output.dropLast())
            try TextFile.damage("old value", in: path)

            for _ in 0..<2 {
                let run = try Finished(["verify"], at: [node.process])
                #expect(run.exit == .code(1))
                #expect(run.output.contains("damaged history: sstables/\(path.suffix(10)) at "), "\(run.output)")
                #expect(run.errors.contains("which needs no new store"), "\(run.errors)")
            }
            #expect(try Self.response(to: "/health", from: node.process).contains("needs no new store"))

            let forgetting = try Finished(["history", "-forget", "-yes"], at: [node.process])
            try #require(forgetting.exit == .code(0), "\(forgetting.errors)")
            #expect(try Finished.wait(for: "", from: ["verify"], at: [node.process]).exit == .code(0))
        }

        @Test func scheduleSurvivesRestartsAndAnUnusableRecord() throws {
            let node = try SingleNode(flags: ["-check-every", "3s"])
            defer { extendLifetime(node) }
            // No process lives for a whole interval unless the machine is very slow.
            try poll(for: "a scheduled check") {
                try node.stop()
                try node.process.start()
                try node.waitUntilReady()
                usleep(1_500_000)
                return try Self.response(to: "/cluster/check", from: node.process).contains(#""passed""#) ? () : nil
            }
            try node.stop()
            let record = node.process.directory + "/wal/last-check"
            try #require(unlink(record) == 0 && mkdir(record, 0o700) == 0)

            try node.process.start()
            try node.waitUntilReady()

            #expect(try Finished(["verify"], at: [node.process]).exit == .code(0))
            try node.process.waitForLine("the result of a check cannot be saved")
        }
    }
}
