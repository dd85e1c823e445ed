import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb watch`, including while nodes fail and restart.
    @Suite struct WatchCommandTests {
        /// Watchers on every node see each write once, in order, however often the leader is killed.
        @Test func watchersSeeEachWriteOnceAcrossFailovers() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let since = try Self.currentVersion(at: cluster.waitForLeader())
            let watchers = try cluster.nodes.indices.map { first in
                let order = cluster.nodes[first...] + cluster.nodes[..<first]
                return try ChildProcess(
                    Program.vikdb,
                    [
                        "watch", "n/", "-keys-only", "-since", since, "-endpoints",
                        order.map { "127.0.0.1:\($0.apiPort)" }.joined(separator: ","),
                    ],
                    logs: "\(directory.path)/watcher\(first)")
            }
            defer { for watcher in watchers { watcher.kill() } }
            _ = try poll(for: "watchers") {
                cluster.nodes.allSatisfy { Self.watchers(of: $0) == 1 } ? () : nil
            }

            var stored: [String] = []
            for round in 0..<Repetitions.choose(sample: 2, exhaustive: 4) {
                for number in 0..<25 {
                    let key = "n/\(round)-\(number)"
                    try poll(for: "a write") { () -> Void? in
                        for node in cluster.nodes {
                            // A write without a response may have been applied, and must not be applied twice.
                            let answer = try? node.client(timeout: 5)
                                .request(
                                    "PUT", "/kv/\(key.pathKey)?forward=true", body: #"{"value":""}"#,
                                    headers: ["If-None-Match: *"])
                            if let answer, [200, 412].contains(answer.status) { return () }
                        }
                        return nil
                    }
                    stored.append("put\t\(key)")
                }
                let leader = try cluster.waitForLeader()
                leader.kill()
                try leader.start()
            }
            for (number, _) in watchers.enumerated() {
                let output = "\(directory.path)/watcher\(number).out"
                _ = try? poll(for: "the last line") {
                    TextFile.read(output).hasSuffix("\(stored.last!)\n") ? () : nil
                }
                #expect(TextFile.read(output).split(separator: "\n").map(String.init) == stored, "watcher \(number)")
            }
        }

        /// Without `progress=` it would wait for 15 s.
        @Test(.tags(.realTime)) func watchLeavesAFrozenNode() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let follower = try #require(cluster.nodes.first { $0 !== leader })
            try follower.waitUntilReady()
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let endpoints = "127.0.0.1:\(follower.apiPort),127.0.0.1:\(leader.apiPort)"
            let since = try Self.currentVersion(at: leader)
            let watcher = try ChildProcess(
                Program.vikdb, ["watch", "-since", since, "-limit", "2", "-endpoints", endpoints],
                logs: directory.path + "/watch")
            try poll(for: "the watcher") { Self.watchers(of: follower) == 1 ? () : nil }
            #expect(try leader.client().request("PUT", "/raw/a", body: "1").status == 200)
            try poll(for: "the first change") { watcher.output.isEmpty ? nil : () }
            follower.signal(SIGSTOP)
            #expect(try leader.client().request("PUT", "/raw/a", body: "2").status == 200)
            #expect(try watcher.wait(within: 12) == .code(0))
            #expect(watcher.output == "put\ta\t1\nput\ta\t2\n")
        }

        /// Commits reach a follower's watchers without waiting for its next heartbeat.
        @Test func followersNotifyWatchersBeforeTheNextHeartbeat() throws {
            // Rare heartbeats keep the two cases far apart, also on a busy machine.
            let cluster = ClusterProcess(flags: ["-heartbeat", "500ms", "-election-timeout", "2000-3000"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let follower = cluster.nodes.first { $0 !== leader }!
            let client = TestClient(port: follower.apiPort)
            client.send("GET /kv/watch HTTP/1.0\r\n\r\n")
            while let line = client.line(), !line.contains("created") {}
            var times: [Duration] = []
            for number in 0..<50 {
                usleep(20_000)
                let answer = try leader.client().request("PUT", "/kv/\("k".pathKey)", body: #"{"value":""}"#)
                // From the response on, so that the time which the commit spent on the disks does not count.
                let start = ContinuousClock.now
                #expect(answer.status == 200)
                #expect(client.line()?.contains("change") == true, "\(number)")
                times.append(ContinuousClock.now - start)
            }
            times.sort()
            print("from a commit to a follower's watcher: median \(times[25]), highest \(times[49])")
            // The next heartbeat would come 480 ms after the write began, since each write follows the last
            // notification.
            #expect(times[25] < .milliseconds(150))
        }

        @Test func watchWithoutAStartingPointReportsOnlyLaterChanges() throws {
            let single = try SingleNode()
            let directory = TemporaryDirectory()
            defer { extendLifetime((single, directory)) }
            let client = single.process.client()
            #expect(try client.request("PUT", "/raw/earlier", body: "x").status == 200)
            let watcher = try ChildProcess(
                Program.vikdb, ["watch", "-limit", "1", "-endpoints", "127.0.0.1:\(single.process.apiPort)"],
                logs: directory.path + "/watch")
            defer { watcher.kill() }
            // Nothing shows when the watch has begun, so the write is repeated.
            try poll(for: "a change") { () throws -> Void? in
                _ = try client.request("PUT", "/raw/later", body: "x")
                return watcher.output.isEmpty ? nil : ()
            }
            #expect(try watcher.wait() == .code(0))
            #expect(watcher.output.contains("later") && !watcher.output.contains("earlier"), "\(watcher.output)")
        }

        @Test func commandsRunForEachChange() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let endpoint = ["-endpoints", "127.0.0.1:\(single.process.apiPort)"]
            for (key, value) in [("a b", "one"), ("b", "two"), ("z", "three")] {
                #expect(try Finished(Program.vikdb, ["put", key, value] + endpoint).exit == .code(0))
            }
            let run = try Finished(
                Program.vikdb,
                ["watch", "-initial", "-limit", "3"] + endpoint
                    + ["--", "sh", "-c", #"echo "$VIKDB_EVENT $VIKDB_KEY $(cat)""#])
            #expect(run.output == "put a b one\nput b two\nput z three\n", "\(run.errors)")
            let failing = try Finished(
                Program.vikdb, ["watch", "a", "-initial", "-limit", "1"] + endpoint + ["--", "sh", "-c", "exit 7"])
            #expect(failing.exit == .code(5) && failing.errors.contains("status 7"), "\(failing.errors)")

            let json = try Finished(
                Program.vikdb, ["watch", "b", "-initial", "-limit", "1", "-output", "json"] + endpoint)
            #expect(json.output.contains(#""type":"item","key":"Yg==","value":"dHdv""#), "\(json.output)")
            let gone = try Finished(Program.vikdb, ["watch", "-since", "999999"] + endpoint)
            #expect(gone.exit == .code(5) && gone.errors.contains("-initial"), "\(gone.errors)")
            let nobody = try Finished(Program.vikdb, ["watch", "-timeout", "0", "-endpoints", "127.0.0.1:1"])
            #expect(nobody.exit == .code(4), "\(nobody.errors)")
        }

        @Test func aWatchOutlastsAMissingScriptAndAKeyWithAZeroByte() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let script = directory.path + "/script"
            let hidden = directory.path + "/hidden"
            TextFile.write(#"echo "$VIKDB_KEY"; readlink /proc/self/fd/0 >&2"#, to: script)
            chmod(script, 0o700)
            let since = try Self.currentVersion(at: node)
            let watcher = try ChildProcess(
                "/usr/bin/env",
                [
                    "TMPDIR=\(directory.path)", Program.vikdb, "watch", "-since", since, "-limit", "3", "-endpoints",
                    "127.0.0.1:\(node.apiPort)", "--", script,
                ], logs: directory.path + "/watcher")
            try poll(for: "the watch") { Self.watchers(of: node) == 1 ? () : nil }
            rename(script, hidden)
            for key in ["a", "b%00", "c"] { _ = try node.client().request("PUT", "/raw/\(key)", body: "value") }
            try poll(for: "the first attempt") { watcher.errors.contains("retrying") ? () : nil }
            rename(hidden, script)
            #expect(try watcher.wait() == .code(0))
            #expect(watcher.output == "a\nc\n")
            #expect(watcher.errors.contains("skipped b"))
            #expect(watcher.errors.contains("\(directory.path)/vikdb-"))

            // One was never there, and the other can never start.
            TextFile.write("#!/bin/sh\r\n", to: script)
            for command in [hidden, script] {
                let arguments = ["watch", "-initial", "-endpoints", "127.0.0.1:\(node.apiPort)", "--", command]
                #expect(try Finished(Program.vikdb, arguments).exit == .code(64))
            }
        }

        /// A node dies partway through sending the initial state. The next stream resends all of it.
        @Test func interruptedInitialStateIsResentInFull() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let value = String(repeating: "a", count: 900_000)
            let keys = (10..<40).map { "\($0)" }
            for key in keys {
                // A node responds with 429 while a slow disk holds up its tables.
                try poll(for: "the write of \(key)") { () throws -> Void? in
                    try node.client().request("PUT", "/raw/\(key)", body: value).status == 200 ? () : nil
                }
            }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            // The pipe takes one byte, and then nothing while `hold` exists. That stops the stream partway.
            let hold = directory.path + "/hold"
            let started = directory.path + "/started"
            TextFile.write("", to: hold)
            let command =
                "timeout 120 \(Program.vikdb.shellQuoted) watch -initial -endpoints 127.0.0.1:\(node.apiPort) "
                + "| { head -c 1 >\(started); while [ -e \(hold) ]; do sleep 0.05; done; "
                + #"sed '/^put\tz/q' | cut -b 1-12; }"#
            let watcher = try ChildProcess("/bin/sh", ["-c", command], logs: directory.path + "/watcher")
            defer { watcher.kill() }
            try poll(for: "the first byte") { TextFile.bytes(started).isEmpty ? nil : () }
            node.kill()
            unlink(hold)
            try node.start()
            try node.waitUntilServing()
            // The command exits once its output pipe is closed.
            _ = try poll(for: "the last change") {
                _ = try? node.client().request("PUT", "/raw/z", body: "end")
                usleep(100_000)
                return watcher.ended
            }
            let lines = watcher.output.split(separator: "\n").map(String.init)
            let reset = try #require(lines.lastIndex(of: "reset"), "\(lines)")
            let state = lines[(reset + 1)...].prefix { !$0.hasPrefix("put\tz") }
            #expect(Array(state) == keys.map { "put\t\($0)\taaaaa" })
        }

        /// A value for `-since`. A node counts a watcher before it has chosen where the watch begins, so without that
        /// flag the watch could miss the test's first write.
        private static func currentVersion(at node: NodeProcess) throws -> String {
            let run = try Finished(Program.vikdb, ["put", "start", "", "-endpoints", "127.0.0.1:\(node.apiPort)"])
            try #require(run.exit == .code(0), "\(run.errors)")
            return String(run.output.dropLast())
        }

        private static func watchers(of node: NodeProcess) -> Int? {
            let text = (try? node.client().request("GET", "/metrics"))?.text ?? ""
            return text.split(separator: "\n").first { $0.hasPrefix("vikdb_watchers ") }
                .flatMap { Int($0.split(separator: " ")[1]) }
        }
    }
}
