import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// What `vikdb lock` does to its command's processes. The argument `hasTerminal` runs each case both ways.
    @Suite struct LockProcessTests {
        private let node: SingleNode

        init() throws {
            node = try SingleNode()
        }

        /// The lease outlasts ``promptly``, so its expiry cannot make a test pass.
        private var lock: [String] { lockCommand(ttl: 60) }
        /// The seconds within which something must happen that does not wait for the expiry of the lease.
        private static let promptly: Double = 30

        private func lockCommand(ttl: Int) -> [String] {
            ["vikdb", "lock", "job", "-ttl", "\(ttl)", "-endpoints", "127.0.0.1:\(node.process.apiPort)", "--"]
        }

        private func start(_ script: String, _ hasTerminal: Bool, with wrapper: [String]? = nil) throws -> ShellSession
        {
            try ShellSession(script, lock: wrapper ?? lock, hasTerminal: hasTerminal)
        }

        private func isLocked() throws -> Bool { try node.process.client().request("GET", "/raw/job").status == 200 }

        private func hasLease() throws -> Bool {
            try node.process.client().request("GET", "/lease").text.contains("ttl")
        }

        private func waitForExit(of ids: [pid_t]) throws {
            try poll(within: Self.promptly, for: "the end of \(ids)") {
                ids.contains(where: ShellSession.isRunning) ? nil : ()
            }
        }

        /// Descendants in the command's group, in another group, and in another session without a parent. That one
        /// takes a moment to exit.
        private static let family = """
            (trap '' HUP; exec sleep 600) & note bystander $!
            exec $LOCK sh -c '
                note command; note supervisor $PPID
                sleep 600 & note child $!
                (setsid sh -c "trap \\"sleep 0.3; exit\\" TERM; sleep 600 & note daemon; wait" &)
                timeout 600 sh -c "note grouped; exec sleep 600"; true'
            """

        private func descendants(in session: ShellSession) throws -> [pid_t] {
            try ["command", "child", "daemon", "grouped"].map(session.process)
        }

        enum Ending: CaseIterable {
            case terminated, interrupted, keyDeleted, supervisorKilled
        }

        @Test(arguments: Ending.allCases, [false, true])
        func allDescendantsAndNoOthersExitBeforeTheLockIsReleased(ending: Ending, hasTerminal: Bool) throws {
            let session = try start(Self.family, hasTerminal)
            let descendants = try descendants(in: session)
            let bystander = try session.process("bystander")
            let expected: ChildProcess.Exit
            switch ending {
            case .terminated:
                session.shell.signal(SIGTERM)
                expected = .code(128 + SIGTERM)
            case .interrupted:
                session.shell.signal(SIGINT)
                expected = .signal(SIGINT)
            case .keyDeleted:
                _ = try node.process.client().request("DELETE", "/raw/job")
                expected = .code(4)
            case .supervisorKilled:
                kill(try session.process("supervisor"), SIGKILL)
                expected = .code(128 + SIGKILL)
            }
            try poll(within: Self.promptly, everyMilliseconds: 1, for: "the lease's end") { try hasLease() ? nil : () }
            #expect(descendants.filter(ShellSession.isRunning) == [])
            #expect(try session.shell.wait() == expected, "\(session.shell.errors)")
            #expect(ShellSession.isRunning(bystander))
        }

        @Test(arguments: [false, true], [false, true])
        func descendantsDieWithVikdb(killsGroup: Bool, hasTerminal: Bool) throws {
            let session = try start(Self.family, hasTerminal)
            let descendants = try descendants(in: session) + [session.process("supervisor")]
            _ = try session.process("bystander")
            kill(killsGroup ? -session.shell.id : session.shell.id, SIGKILL)
            try waitForExit(of: descendants)
        }

        @Test func theCommandsGroupDiesIfVikdbAndItsSupervisorAreBothKilled() throws {
            let session = try start(Self.family, false)
            let group = try descendants(in: session).prefix(2)
            let supervisor = try session.process("supervisor")
            _ = try session.process("bystander")
            session.shell.signal(SIGSTOP)
            kill(supervisor, SIGKILL)
            session.shell.signal(SIGKILL)
            try waitForExit(of: Array(group))
        }

        /// A service manager signals each process itself, so the wrapper may exit before vikdb knows why.
        @Test func aWrapperThatExitsOnItsOwnSignalDoesNotReleaseTheLockEarly() throws {
            let session = try start(
                "exec $LOCK sh -c 'trap \"exit 1\" TERM; sleep 600 & note worker $!; note wrapper; wait'", false)
            let worker = try session.process("worker")
            let wrapper = try session.process("wrapper")
            kill(wrapper, SIGTERM)
            try waitForExit(of: [wrapper])
            session.shell.signal(SIGTERM)
            #expect(try session.shell.wait() == .code(1))
            #expect(!ShellSession.isRunning(worker))
        }

        /// The command ignores SIGTERM, and keeps starting processes.
        @Test(.tags(.realTime)) func theCommandIsKilledBeforeTheLockOfAFrozenVikdbExpires() throws {
            let session = try start(
                "exec $LOCK sh -c 'trap \"\" TERM; note command; while :; do (sleep 0.05; touch ran) & wait; done'",
                false, with: lockCommand(ttl: 5))
            let command = try session.process("command")
            session.shell.signal(SIGSTOP)
            try poll(for: "the lease's expiry") { try isLocked() ? nil : () }
            #expect(!ShellSession.isRunning(command))
            unlink(session.path("ran"))
            session.shell.signal(SIGCONT)
            #expect(try session.shell.wait() == .code(4))
            usleep(200_000)
            #expect(!session.exists("ran"))
        }

        /// The wrapper dies at once. The service needs longer than the lease's time to live.
        @Test(.tags(.realTime)) func aSlowShutdownKeepsTheLockAndIsNotCutShort() throws {
            // The service outlasts the report of the wait, however late the supervisor writes it.
            let shutdown = "sleep 6 && until grep -q keeping shell.err; do sleep 0.1; done && touch clean; exit"
            let service = "trap '\(shutdown)' TERM; note service; while :; do sleep 0.1; done"
            let script = "export SERVICE=\"\(service)\"; exec $LOCK sh -c 'sh -c \"$SERVICE\"; true'"
            let session = try start(script, false, with: lockCommand(ttl: 5))
            let id = try session.process("service")
            session.shell.signal(SIGTERM)
            try poll(for: "the lock's release") { try isLocked() ? nil : () }
            #expect(session.exists("clean"))
            #expect(session.shell.errors.contains("keeping the lock until processes \(id) (sh)"))
        }

        @Test(arguments: [false, true]) func sighupReachesOnlyTheCommand(hasTerminal: Bool) throws {
            let session = try start(
                "exec $LOCK sh -c 'trap \"note reloaded\" HUP; sleep 600 & note worker $!; while :; do wait; done'",
                hasTerminal)
            let worker = try session.process("worker")
            session.shell.signal(SIGHUP)
            _ = try session.process("reloaded")
            usleep(200_000)
            #expect(ShellSession.isRunning(worker))
            #expect(try isLocked())
        }

        @Test(arguments: [false, true], ["setsid", "nohup"])
        func onlyANormalExitLeavesDetachedProcesses(hasTerminal: Bool, detacher: String) throws {
            for (ending, isLeft) in [("exit 141", true), ("kill -USR1 $$", false)] {
                let session = try start(
                    "exec $LOCK sh -c '\(detacher) sleep 600 >log 2>&1 & note daemon $!; \(ending)' 2>errors",
                    hasTerminal)
                #expect(try session.shell.wait() == .code(isLeft ? 141 : 128 + SIGUSR1))
                #expect(ShellSession.isRunning(try session.process("daemon")) == isLeft)
            }
        }

        /// Under `nohup`, an ignored SIGHUP says nothing about a process.
        @Test(arguments: [false, true], ["", "trap '' HUP; "])
        func lockIsHeldUntilBackgroundProcessesHaveEnded(hasTerminal: Bool, prelude: String) throws {
            let session = try start(
                "\(prelude)$LOCK sh -c 'sleep 600 & note worker $!; exit 7' 2>errors & job=$!; "
                    + "until grep -qs 'keeping the lock until process' errors; do sleep 0.05; done; note told; wait $job",
                hasTerminal)
            let worker = try session.process("worker")
            _ = try session.process("told")
            #expect(try isLocked())
            kill(worker, SIGTERM)
            #expect(try session.shell.wait() == .code(7) && !isLocked())
        }

        @Test func signalThatEndsTheBackgroundProcessesIsNoSuccess() throws {
            let session = try start(
                "$LOCK sh -c 'sleep 600 &' 2>errors & job=$!; "
                    + "until grep -qs 'keeping the lock' errors; do sleep 0.05; done; kill $job; wait $job", false)
            #expect(try session.shell.wait() == .code(128 + SIGTERM) && !isLocked())
        }

        /// `vikdb lock`, and the programs whose behavior it follows.
        private var wrappers: [[String]] { [lock, ["flock", "file"], ["timeout", "--foreground", "600"], ["env"]] }

        @Test func controlCStopsTheCallingScript() throws {
            // `timeout` moves to a process group that the terminal does not signal.
            for wrapper in [lock, lock + ["timeout", "600"], ["flock", "file"], ["env"]] {
                let session = try start("$LOCK sh -c 'note command; exec sleep 600'; touch next", true, with: wrapper)
                _ = try session.process("command")
                session.type("\u{3}")
                #expect(try session.shell.wait() == .signal(SIGINT), "\(wrapper)")
                #expect(!session.exists("next"))
            }
            #expect(try !isLocked())
        }

        @Test func aCommandThatHandlesControlCGetsItOnceAndKeepsItsTerminal() throws {
            let session = try start(
                "exec $LOCK sh -c 'trap \"echo interrupted\" INT; note command; until read a; do :; done; echo $a'",
                true)
            _ = try session.process("command")
            session.type("\u{3}")
            try poll(for: "the trap") { session.shell.output.contains("interrupted") ? () : nil }
            // A second, forwarded signal would arrive during this pause.
            usleep(300_000)
            session.type("typed\n")
            #expect(try session.shell.wait() == .code(0))
            #expect(session.shell.output == "interrupted\ntyped\n")
        }

        @Test(arguments: [false, true]) func aCommandStartsAsItDoesUnderOtherWrappers(hasTerminal: Bool) throws {
            let script = #"""
                printf 'printf %%s "$1" | od -An -tx1' > plain; chmod +x plain
                $LOCK plain $'\xff\n' ; $LOCK ./plain ''
                # Through a file, because a shell briefly holds the ends of its own pipeline.
                $LOCK sh -c 'ls -l /proc/$$/fd > fds; grep -c -e socket: -e anon_inode -e pipe: fds; echo open >&7' 7>&1
                (trap '' USR1; $LOCK grep -E 'Sig(Blk|Ign)' /proc/self/status | grep -o '....$')
                echo input | $LOCK cat
                A=$'\xfe' $LOCK env | grep -a -e ^A= -e ^VIKDB_ARG | od -An -tx1
                $LOCK sh -c 'exit 42'; echo $?
                """#
            let outputs = try wrappers.map { wrapper in
                let session = try start(script, hasTerminal, with: wrapper)
                _ = try session.shell.wait()
                return session.shell.output + session.shell.errors
            }
            #expect(outputs[0].hasPrefix(" ff 0a\n") && outputs[0].hasSuffix("input\n 41 3d fe 0a\n42\n"))
            #expect(outputs.dropFirst().allSatisfy { $0 == outputs[0] }, "\(outputs)")
        }

        @Test(.needs(.namespaces))
        func waiterThatIsPID1ExitsOnSIGTERM() throws {
            _ = try node.process.client().request("PUT", "/raw/job", body: "someone")
            let session = try start("exec unshare --pid --fork --kill-child --mount-proc $LOCK touch ran", false)
            try poll(for: "the wait") { session.shell.errors.contains("stays locked") ? () : nil }
            let children = TextFile.read("/proc/\(session.shell.id)/task/\(session.shell.id)/children")
            kill(try #require(pid_t(children.dropLast())), SIGTERM)
            #expect(try session.shell.wait() == .code(128 + SIGTERM))
            #expect(!session.exists("ran"))
        }

        /// Without CAP_KILL, root may not signal another user's process, just as a user may not signal one under sudo.
        @Test(.needs(.otherUsers))
        func aProcessThatCannotBeKilledIsReported() throws {
            let session = try start(
                "exec setpriv --bounding-set -kill $LOCK sh -c 'setpriv --reuid 65534 sleep 600 & note other $!; wait'",
                false, with: lockCommand(ttl: 5))
            let other = try session.process("other")
            try poll(for: "sleep") { TextFile.read("/proc/\(other)/comm") == "sleep\n" ? () : nil }
            _ = try node.process.client().request("DELETE", "/raw/job")
            #expect(try session.shell.wait() == .code(4))
            #expect(session.shell.errors.contains("cannot kill process \(other) (sleep)"))
            #expect(!session.shell.errors.contains("was stopped"))
        }
    }
}
