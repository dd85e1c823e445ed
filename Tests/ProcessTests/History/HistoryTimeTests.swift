import Foundation
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// Reads at a time, with wrong clocks, restores and followers that lag (invariant 51).
    @Suite(.needs(.curl), .ownThreads) struct HistoryTimeTests {
        /// Puts a value, and prints a time at which the key had it.
        private static let mark = "mark() { vikdb put k $1 >/dev/null; sleep 1; date +@%s; }; "

        @Test func restartWithAClockBehindSpoilsNoOtherTimeInHistoryOrArchive() throws {
            let clock = try MovedClock()
            let node = try SingleNode(after: "export " + clock.environment)
            defer { extendLifetime((node, clock)) }
            let shell = CommandShell(node)
            let archiver = try shell.start("archiver", "exec vikdb backup -follow archive -interval 1s")
            try shell.run(Self.mark + "until ls archive/*/*.vik; do sleep 0.1; done; sleep 1; mark a >a; mark b >b")
            try node.stop()
            clock.set(offset: -3_600)
            try node.process.start()
            try node.waitUntilReady()
            try shell.run("vikdb put k behind; sleep 3")
            clock.set(offset: 0)
            try node.process.waitForLine("the leader's clock was set")
            try shell.run(Self.mark + "mark c >c; vikdb put k d")
            archiver.signal(SIGTERM)
            _ = try archiver.wait()
            let run = try shell.run(
                #"""
                for t in a b c; do vikdb get k -at $(cat $t) || echo $?; done
                for t in a b c; do vikdb export archive -at $(cat $t) | grep -o '"value":"[^"]*"' || echo none; done
                curl -s $VIKDB_ENDPOINTS/metrics | grep '^vikdb_history_clock_steps_total'
                """#)
            let exported = #""value":"YQ=="\#nnone\#n"value":"Yw=="\#n"#
            #expect(run.output == "a\n5\nc\n" + exported + "vikdb_history_clock_steps_total 2\n", "\(run.errors)")
            #expect(run.errors.ranges(of: "a leader's clock was wrong").count == 2, "\(run.errors)")
        }

        @Test func timeBetweenABackupAndItsRestoreIsGone() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let shell = CommandShell(node)
            try shell.run(Self.mark + "vikdb put k saved; vikdb backup saved.vik; mark lost >lost")
            try node.stop()
            node.process.wipe()
            let data = node.process.directory
            try shell.run("vikdb restore saved.vik -wal-path \(data)/wal -sstable-dir \(data)/sstables")
            try node.process.start()
            try node.waitUntilReady()
            let run = try shell.run(
                #"""
                sleep 2; restored=$(date +@%s); vikdb put k new >/dev/null
                vikdb get k -at $(cat lost); echo $?; vikdb get k -at 1h; echo $?; vikdb get k -at $restored
                """#)
            #expect(run.output == "5\n5\nsaved\n", "\(run.errors)")
        }

        @Test func staleReadAtATimeThatTheNodeHasNotReachedNeedsAMajority() async throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let endpoints = cluster.nodes.map { "http://\($0.host):\($0.apiPort)" }
            let follower = VikClient([endpoints[0]], timeout: .seconds(2))
            let version = try await VikClient(endpoints, timeout: .seconds(30)).put("k", "old")
            try await Task.sleep(for: .seconds(1))
            let patient = VikClient([endpoints[0]], timeout: .seconds(30))
            #expect(try await patient.get("k", at: .time(.now), consistency: .stale)?.value == "old")

            try Self.waitUntilCommitIsSaved(version, at: cluster.nodes[0])
            cluster.nodes[0].kill()
            try await VikClient(endpoints, timeout: .seconds(30)).put("k", "new")
            for node in cluster.nodes.dropFirst() { node.kill() }
            try cluster.nodes[0].start()
            try await Task.sleep(for: .seconds(1))
            #expect(try await patient.get("k", consistency: .stale)?.value == "old")
            let error = await #expect(throws: VikError.self) {
                try await follower.get("k", at: .time(.now), consistency: .stale)
            }
            #expect(error?.code == .unavailable)
        }

        /// A node saves its commit index once a second. If it restarts alone, it applies only the entries up to that.
        private static func waitUntilCommitIsSaved(_ version: UInt64, at node: NodeProcess) throws {
            try poll(for: "a saved commit index of \(version)") { () throws -> Void? in
                let dump = try Finished(Program.vikdb, ["dump", node.directory + "/wal/hard-state"])
                let saved: [UInt64] = dump.output.matches(of: /commit index ([0-9]+)/).compactMap { UInt64($0.1) }
                let newest: UInt64 = saved.max() ?? 0
                return newest >= version ? () : nil
            }
        }
    }
}
