import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb lock` runs one command at a time, even when nodes or lock holders fail.
    @Suite struct LockCommandTests {
        /// - Parameter ttl: in seconds. The default is long enough that a busy machine does not cost the lease.
        private static func lock(_ endpoints: String, _ flags: [String], _ script: String, ttl: Int = 30) -> [String] {
            let options: [String] = ["-ttl", "\(ttl)", "-endpoints", endpoints] + flags
            return ["lock", "leader"] + options + ["--", "/bin/sh", "-c", script]
        }

        @Test func holderPublishesItsValueAlsoWhileTheLockIsKept() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let endpoints = "127.0.0.1:\(node.process.apiPort)"
            let script = "\(Program.vikdb.shellQuoted) get leader -endpoints \(endpoints)"
            let run = try Finished(Program.vikdb, Self.lock(endpoints, ["-value", "10.0.0.7", "-keep", "1h"], script))
            #expect(run.output.hasPrefix("10.0.0.7"), "\(run.errors)")
            #expect(try node.process.client().request("GET", "/raw/leader").body == Array("10.0.0.7".utf8))
        }

        /// Three shells take turns while nodes, and occasionally the lock holder, are killed.
        @Test(.tags(.realTime)) func oneCommandRunsAtATime() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let journal = directory.path + "/journal"
            // A late renewal causes SIGTERM. The command ignores it, so that it records its end while it has the lock.
            let script = """
                trap "" TERM
                echo "$VIKDB_FENCE begins" >> \(journal); sleep 0.2
                if [ $((VIKDB_FENCE % 7)) = 0 ]; then
                    echo "$VIKDB_FENCE dies" >> \(journal); kill -9 $(cut -d " " -f 4 /proc/$PPID/stat); sleep 3
                fi
                sleep 0.2; echo "$VIKDB_FENCE ends" >> \(journal)
                """
            let endpoints = cluster.nodes.map { "127.0.0.1:\($0.apiPort)" }.joined(separator: ",")
            let arguments = Self.lock(endpoints, [], "\"$SCRIPT\"", ttl: 5)
            let program = (["exec", Program.vikdb.shellQuoted] + arguments).joined(separator: " ")
            let shells = try (0..<3).map { number in
                try ChildProcess(
                    "/bin/sh",
                    ["-c", "SCRIPT='\(script)'; export SCRIPT; until [ -e \(journal).end ]; do (\(program)); done"],
                    logs: "\(directory.path)/shell\(number)")
            }
            defer { for shell in shells { shell.kill() } }
            let turnsPerKill: Int = Repetitions.choose(sample: 2, exhaustive: 4)
            func waitForTurns() throws {
                func turns() -> Int { TextFile.read(journal).ranges(of: "begins").count }
                let target = turns() + turnsPerKill
                try poll(for: "\(target) turns; \(shells[0].errors)") { turns() >= target ? () : nil }
            }
            for _ in 0..<Repetitions.choose(sample: 2, exhaustive: 4) {
                try waitForTurns()
                let leader = try cluster.waitForLeader()
                leader.kill()
                try leader.start()
            }
            try waitForTurns()
            close(creat(journal + ".end", 0o600))
            for shell in shells { _ = try shell.wait() }
            let lines = TextFile.read(journal).split(separator: "\n").map { $0.split(separator: " ") }
            var last = 0
            var isOpen = false
            for line in lines {
                let fence = try #require(Int(line[0]))
                if line[1] == "begins" {
                    #expect(fence > last && !isOpen, "\(line) after \(last)")
                    last = fence
                    isOpen = true
                } else {
                    #expect(fence == last && isOpen, "\(line) after \(last)")
                    isOpen = false
                }
            }
        }

        @Test(.tags(.realTime)) func secondContenderWaitsForTheLockOrTimesOut() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let endpoint = "127.0.0.1:\(single.process.apiPort)"
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let hold = directory.path + "/hold"
            TextFile.write("", to: hold)
            let script = "while [ -e \(hold) ]; do sleep 0.05; done; exit 7"
            let first = try ChildProcess(
                Program.vikdb, Self.lock(endpoint, ["-keep", "10"], script), logs: directory.path + "/first")
            _ = try poll(for: "the lock") {
                (try? single.process.client().request("GET", "/raw/leader"))?.status == 200 ? () : nil
            }
            let second = try Finished(Program.vikdb, Self.lock(endpoint, ["-wait", "0"], "echo no"))
            #expect(second.exit == .code(2) && second.output.isEmpty && second.errors.isEmpty, "\(second.errors)")
            unlink(hold)
            #expect(try first.wait() == .code(7), "\(first.errors)")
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
            let rejected = try Finished(Program.vikdb, Self.lock(endpoint, ["-wait", "0"], "echo no"))
            #expect(
                rejected.exit == .code(2) && rejected.errors.contains("until it is deleted"), "\(rejected.errors)")
            #expect(try client.request("DELETE", "/raw/leader").status == 200)

            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let holder = try ChildProcess(
                Program.vikdb,
                Self.lock(endpoint, [], "trap 'echo stops; exit' TERM; echo runs; while :; do sleep 0.1; done"),
                logs: directory.path + "/holder")
            _ = try poll(for: "the command") { holder.output.contains("runs") ? () : nil }
            #expect(try client.request("DELETE", "/raw/leader").status == 200)
            #expect(try holder.wait() == .code(4))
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
            let script = "\(Program.vikdb.shellQuoted) put leader halfway -keep-ttl -endpoints \(endpoint); sleep 0.5"
            let run = try Finished(Program.vikdb, Self.lock(endpoint, ["-keep", "60"], script))
            #expect(run.exit == .code(0) && run.errors.isEmpty, "\(run.errors)")
            #expect(try single.process.client().request("GET", "/raw/leader").status == 200)
        }

        /// The first endpoint hangs after the holder and the waiter have begun to poll it. A client that relied on that
        /// poll would notice nothing until it times out, six seconds after it began.
        @Test(.tags(.realTime), arguments: [false, true])
        func aHungEndpointDelaysNeitherHolderNorWaiter(isLeader: Bool) throws {
            let delays = try Self.delaysBesideAHungEndpoint(isLeader: isLeader)
            #expect(delays.holder < 2)
            #expect(delays.waiter < 3.5)
        }

        /// Returns the seconds from the deletion of the lock until its holder stops, and until the waiter runs.
        private static func delaysBesideAHungEndpoint(isLeader: Bool) throws -> (holder: Double, waiter: Double) {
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
            try poll(for: "the command") { holder.output.contains("runs") ? () : nil }
            let waiter = try ChildProcess(Program.vikdb, flags + ["echo runs"], logs: directory.path + "/waiter")
            // The holder and the waiter each keep two long polls open.
            try poll(for: "the polls") { () throws -> Void? in
                let polls = try nodes.map { try $0.metric("vikdb_watchers") }
                return polls.reduce(0, +) >= 4 ? () : nil
            }
            nodes[0].signal(SIGSTOP)
            try poll(for: "the deletion of the lock") { () throws -> Void? in
                let next = try cluster.waitForLeader(among: Array(nodes[1...]))
                return try next.client().request("DELETE", "/raw/leader").status == 200 ? () : nil
            }
            let deleted = monotonicNanoseconds()
            try poll(for: "the holder's end") { holder.output.contains("stops") ? () : nil }
            let holderDelay = secondsSince(deleted)
            try poll(for: "the waiter's turn") { waiter.output.contains("runs") ? () : nil }
            return (holder: holderDelay, waiter: secondsSince(deleted))
        }

        /// The command and its children are stopped before another client can acquire the lock.
        @Test(.tags(.realTime)) func aCommandIsStoppedOnceItsLockIsLost() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = directory.path + "/mark"
            let holder = try ChildProcess(
                Program.vikdb,
                Self.lock(
                    "127.0.0.1:\(single.process.apiPort)", [],
                    "touch \(mark); (while :; do touch \(mark)-inner; sleep 0.1; done) & wait", ttl: 5),
                logs: directory.path + "/holder")
            _ = try poll(for: "the command") { access(mark, F_OK) == 0 ? () : nil }
            single.process.kill()
            #expect(try holder.wait(within: 10) == .code(4))
            #expect(holder.errors.contains("its lease could not be renewed in time"), "\(holder.errors)")
            unlink(mark + "-inner")
            usleep(500_000)
            #expect(access(mark + "-inner", F_OK) != 0)
        }
    }
}
