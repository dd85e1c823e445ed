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
                if [ $((VIKDB_FENCE % 7)) = 0 ]; then
                    echo "$VIKDB_FENCE dies" >> \(journal); kill -9 $(cut -d " " -f 4 /proc/$PPID/stat); sleep 1
                fi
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

        @Test func secondContenderWaitsForTheLockOrTimesOut() throws {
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
        @Test func existingKeyBlocksALockAndDeletingItsKeyRevokesIt() throws {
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

        @Test func aJobMayUpdateTheValueOfItsLock() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let endpoint = "127.0.0.1:\(single.process.apiPort)"
            let script = "\(Program.vikdb) put leader halfway -keep-ttl -endpoints \(endpoint); sleep 0.5"
            let run = try Finished(Program.vikdb, Self.lock(endpoint, ["-keep", "60"], script))
            #expect(run.exit == .code(0) && run.errors.isEmpty, "\(run.errors)")
            #expect(try single.process.client().request("GET", "/raw/leader").status == 200)
        }

        /// The first endpoint hangs after the holder and the waiter have begun to poll it.
        @Test(arguments: [false, true]) func aHungEndpointDelaysNeitherHolderNorWaiter(isLeader: Bool) throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let leader = try cluster.waitForLeader()
            let nodes = cluster.nodes.sorted { ($0 === leader) == isLeader && ($1 === leader) != isLeader }
            let endpoints = nodes.map { "127.0.0.1:\($0.apiPort)" }.joined(separator: ",")
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let flags = ["lock", "leader", "-ttl", "60", "-endpoints", endpoints, "--", "/bin/sh", "-c"]
            let holder = try ChildProcess(
                Program.vikdb, flags + ["trap 'echo stops; exit' TERM; echo runs; sleep 60 & wait"],
                logs: directory.path + "/holder")
            try poll(within: 10, for: "the command") { holder.output.contains("runs") ? () : nil }
            let waiter = try ChildProcess(Program.vikdb, flags + ["echo runs"], logs: directory.path + "/waiter")
            usleep(500_000)
            nodes[0].signal(SIGSTOP)
            let next = try cluster.waitForLeader(among: Array(nodes[1...]))
            #expect(try next.client().request("DELETE", "/raw/leader").status == 200)
            try poll(within: 1.5, for: "the holder's end") { holder.output.contains("stops") ? () : nil }
            try poll(within: 2.5, for: "the waiter's turn") { waiter.output.contains("runs") ? () : nil }
        }

        /// The command and its children are stopped before another client can acquire the lock.
        @Test func aCommandIsStoppedOnceItsLockIsLost() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = directory.path + "/mark"
            let holder = try ChildProcess(
                Program.vikdb,
                Self.lock(
                    "127.0.0.1:\(single.process.apiPort)", [],
                    "touch \(mark); (while :; do touch \(mark)-inner; sleep 0.1; done) & wait"),
                logs: directory.path + "/holder")
            _ = try poll(within: 10, for: "the command") { access(mark, F_OK) == 0 ? () : nil }
            single.process.kill()
            #expect(try holder.wait(within: 10) == .code(4))
            #expect(holder.errors.contains("its lease could not be renewed in time"), "\(holder.errors)")
            unlink(mark + "-inner")
            usleep(500_000)
            #expect(access(mark + "-inner", F_OK) != 0)
        }
    }
}
