import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb lock` runs one command at a time, even when nodes or lock holders fail.
    @Suite struct LockCommandTests {
        private static func lock(_ endpoints: String, _ flags: [String], _ script: String) -> [String] {
            ["lock", "leader", "-ttl", "5", "-endpoints", endpoints] + flags + ["--", "/bin/sh", "-c", script]
        }

        /// Three shells take turns while nodes, and occasionally the lock holder, are killed.
        @Test func oneCommandRunsAtATime() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let journal = directory.path + "/journal"
            let script = """
                echo "$VIKDB_FENCE begins" >> \(journal); sleep 0.2
                if [ $((VIKDB_FENCE % 7)) = 0 ]; then echo "$VIKDB_FENCE dies" >> \(journal); kill -9 $PPID; exit; fi
                sleep 0.2; echo "$VIKDB_FENCE ends" >> \(journal)
                """
            let endpoints = cluster.nodes.map { "127.0.0.1:\($0.apiPort)" }.joined(separator: ",")
            let program = (["exec", Program.vikdb] + Self.lock(endpoints, [], "\"$SCRIPT\"")).joined(separator: " ")
            let shells = try (0..<3).map { number in
                try ChildProcess(
                    "/bin/sh",
                    ["-c", "SCRIPT='\(script)'; export SCRIPT; until [ -e \(journal).end ]; do (\(program)); done"],
                    logs: "\(directory.path)/shell\(number)")
            }
            defer { for shell in shells { shell.kill() } }
            for _ in 0..<4 {
                sleep(4)
                let leader = try cluster.waitForLeader()
                leader.kill()
                try leader.start()
            }
            sleep(8)
            close(creat(journal + ".end", 0o600))
            for shell in shells { _ = try shell.wait(within: 30) }
            let lines = TextFile.read(journal).split(separator: "\n").map { $0.split(separator: " ") }
            var (last, isOpen, turns) = (0, false, 0)
            for line in lines {
                let fence = try #require(Int(line[0]))
                if line[1] == "begins" {
                    #expect(fence > last && !isOpen, "\(line) after \(last)")
                    (last, isOpen, turns) = (fence, true, turns + 1)
                } else {
                    #expect(fence == last && isOpen, "\(line) after \(last)")
                    isOpen = false
                }
            }
            #expect(turns >= 6, "\(TextFile.read(shells[0].errorPath))")
        }

        @Test func whoeverComesSecondWaitsOrGoes() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let endpoint = "127.0.0.1:\(single.process.apiPort)"
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let first = try ChildProcess(
                Program.vikdb, Self.lock(endpoint, ["-keep", "4"], "sleep 1; exit 7"), logs: directory.path + "/first")
            _ = try poll(within: 10, for: "the lock") {
                (try? single.process.client().request("GET", "/raw/leader"))?.status == 200 ? () : nil
            }
            let second = try Finished(Program.vikdb, Self.lock(endpoint, ["-wait", "0"], "echo no"))
            #expect(second.exit == .code(2) && second.output.isEmpty && second.errors.isEmpty, "\(second.errors)")
            #expect(try first.wait(within: 10) == .code(7), "\(first.errors)")
            // With -keep, the lock outlasts its command.
            #expect(try Finished(Program.vikdb, Self.lock(endpoint, ["-wait", "1"], "echo no")).exit == .code(2))
            let third = try Finished(Program.vikdb, Self.lock(endpoint, [], "echo yes $VIKDB_FENCE"))
            #expect(third.exit == .code(0) && third.output.hasPrefix("yes "), "\(third.errors)")
            #expect(try single.process.client().request("GET", "/raw/leader").status == 404)
        }

        /// A key of the same name that never expires is not a lock. Deleting a lock's key revokes the lock.
        @Test func locksAreKeys() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let endpoint = "127.0.0.1:\(single.process.apiPort)"
            let client = single.process.client()
            #expect(try client.request("PUT", "/raw/leader", body: "report").status == 200)
            let refused = try Finished(Program.vikdb, Self.lock(endpoint, ["-wait", "0"], "echo no"))
            #expect(
                refused.exit == .code(2) && refused.errors.contains("until it is deleted"), "\(refused.errors)")
            #expect(try client.request("DELETE", "/raw/leader").status == 200)

            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let holder = try ChildProcess(
                Program.vikdb,
                Self.lock(endpoint, [], "trap 'echo stops; exit' TERM; echo runs; while :; do sleep 0.1; done"),
                logs: directory.path + "/holder")
            _ = try poll(within: 10, for: "the command") { holder.output.contains("runs") ? () : nil }
            #expect(try client.request("DELETE", "/raw/leader").status == 200)
            #expect(try holder.wait(within: 3) == .code(4))
            #expect(holder.output.contains("stops") && holder.errors.contains("changed its key"), "\(holder.errors)")

            let absent = try Finished(
                Program.vikdb, ["lock", "leader", "-endpoints", endpoint, "--", "/no/such/command"])
            #expect(absent.exit != .code(0))
            #expect(try Finished(Program.vikdb, Self.lock(endpoint, ["-wait", "0"], "")).exit == .code(0))
        }

        /// Stopping `vikdb lock` stops the command and its children before the lock is released.
        @Test func whatTheCommandHasStartedEndsFirst() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let endpoint = "127.0.0.1:\(single.process.apiPort)"
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = directory.path + "/mark"
            let script = "(trap '' TERM; touch \(mark); sleep 2; rm \(mark)) & sleep 60"
            let holder = try ChildProcess(
                "/usr/bin/setsid", [Program.vikdb] + Self.lock(endpoint, [], script), logs: directory.path + "/holder")
            _ = try poll(within: 10, for: "the command") { access(mark, F_OK) == 0 ? () : nil }
            kill(holder.id, SIGTERM)
            let next = try Finished(Program.vikdb, Self.lock(endpoint, [], "test ! -e \(mark)"))
            #expect(next.exit == .code(0), "\(next.errors)")
        }

        /// The command and its children are stopped before another client can acquire the lock.
        @Test func aCommandIsStoppedOnceItsLockIsLost() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = directory.path + "/mark"
            // In a terminal, the command would not get its own process group.
            let holder = try ChildProcess(
                "/usr/bin/setsid",
                [Program.vikdb]
                    + Self.lock(
                        "127.0.0.1:\(single.process.apiPort)", [],
                        "touch \(mark); (while :; do touch \(mark)-inner; sleep 0.1; done) & wait"),
                logs: directory.path + "/holder")
            _ = try poll(within: 10, for: "the command") { access(mark, F_OK) == 0 ? () : nil }
            single.process.kill()
            #expect(try holder.wait(within: 8) == .code(4))
            #expect(holder.errors.contains("its lease could not be renewed in time"), "\(holder.errors)")
            unlink(mark + "-inner")
            usleep(500_000)
            #expect(access(mark + "-inner", F_OK) != 0)
        }
    }
}
