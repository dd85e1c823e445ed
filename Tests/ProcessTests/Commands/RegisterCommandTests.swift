import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb register`.
    @Suite(.needs(.curl, .python3)) struct RegisterCommandTests {
        private struct Stored: Equatable {
            let value: String
            let version: String
        }

        private let node: SingleNode
        private let shell: CommandShell

        init() throws {
            node = try SingleNode()
            shell = CommandShell(node)
        }

        private var endpoint: String { "127.0.0.1:\(node.process.apiPort)" }

        /// Registers the key `web` with this value.
        private func register(_ value: String, _ flags: String = "") throws -> ChildProcess {
            try shell.start(value, "exec vikdb register web \(value) \(flags)")
        }

        /// Nil if the key is missing.
        private func stored() throws -> Stored? {
            let response = try retryingUnavailable("the key") { try node.process.client().request("GET", "/kv/d2Vi") }
            guard response.status != 404 else { return nil }
            let value = try #require(response.text.firstMatch(of: /"value":"([^"]*)"/)?.1)
            let version = try #require(response.text.firstMatch(of: /"version":(\d+)/)?.1)
            return Stored(value: String(value), version: String(version))
        }

        @discardableResult
        private func waitForValue(_ value: String) throws -> Stored {
            try poll(for: "the value \(value); \(TextFile.read(shell.path(value + ".err")))") {
                try stored().flatMap { $0.value == value.base64 ? $0 : nil }
            }
        }

        private func wait(for text: String, from process: ChildProcess) throws {
            try poll(for: "“\(text)” in \(process.errors)") { process.errors.contains(text) ? () : nil }
        }

        private func waitForEnd(ofProcessIn file: String) throws {
            let id = try poll(for: file) { pid_t(TextFile.read(shell.path(file)).dropLast()) }
            try poll(for: "the end of process \(id)") { ShellSession.isRunning(id) ? nil : () }
        }

        @Test(arguments: [SIGTERM, SIGINT, SIGHUP]) func signalKillsTheCheckAndRevokesTheLease(signal: Int32) throws {
            let check = "[ -e passed ] || exec touch passed; sleep 600 & echo $! >pid; wait"
            let process = try register("a", "-ttl 1h -every 1h -check '\(check)'")
            try waitForValue("a")
            // Its first check hangs.
            let checking = try register("b", "-every 1h -check '\(check)'")
            try poll(for: "the check") { TextFile.read(shell.path("pid")).isEmpty ? nil : () }
            for process in [process, checking] {
                process.signal(signal)
                #expect(try process.wait() == .code(0))
            }
            #expect(try stored() == nil)
            #expect(try shell.run("vikdb lease show").output == "")
            #expect(process.errors == "vikdb register: registered web\n")
            try waitForEnd(ofProcessIn: "pid")
        }

        @Test(.tags(.realTime)) func stopTakesLessThanFiveSecondsWhileNoNodeResponds() throws {
            let process = try register("a", "-ttl 1h")
            try wait(for: "registered", from: process)
            node.process.signal(SIGSTOP)
            process.signal(SIGTERM)
            #expect(try process.wait(within: 5) == .code(0))
            #expect(process.errors.contains("is left to expire after 1h"))
        }

        @Test func successorKeepsTheKeyWhileItsPredecessorRunsAndStops() throws {
            let old = try register("old", "-ttl 5s")
            try waitForValue("old")
            let new = try register("new", "-ttl 1h")
            defer { extendLifetime(new) }
            let replacement = try waitForValue("new")
            try wait(for: "another client has replaced web", from: old)
            old.signal(SIGTERM)
            #expect(try old.wait() == .code(0))
            #expect(try stored() == replacement)
        }

        @Test func keyReturnsAfterItsDeletionAndAfterTheLossOfItsLease() throws {
            let process = try register("a", "-ttl 5s")
            defer { extendLifetime(process) }
            try waitForValue("a")
            for loss in ["vikdb delete web", "vikdb lease end $(vikdb lease show | cut -f 1)"] {
                try #require(try shell.run(loss).exit == .code(0))
                try waitForValue("a")
            }
        }

        @Test func valueStoredJustAfterTheReadIsNotReplaced() throws {
            let proxy = try InterferingProxy(before: node, at: "If-None-Match", after: 1, run: "vikdb put web theirs")
            defer { extendLifetime(proxy) }
            let process = try register("a", "-ttl 5s -endpoints \(proxy.endpoint)")
            try wait(for: "registered", from: process)
            try shell.run("vikdb delete web")
            try wait(for: "another client has replaced web", from: process)
            #expect(try stored()?.value == "theirs".base64)
        }

        @Test func waitsForAClusterThatIsDownAtTheStart() throws {
            node.process.kill()
            let process = try register("a")
            try wait(for: "; retrying", from: process)
            try node.process.start()
            try node.waitUntilReady()
            try waitForValue("a")
            try wait(for: "requests succeed again", from: process)
        }

        @Test func newCauseOfAnOutageIsReported() throws {
            node.process.signal(SIGSTOP)
            let process = try register("a", "-ttl 5s")
            try wait(for: "; retrying", from: process)
            node.process.kill()
            try wait(for: "Connection refused; retrying", from: process)
        }

        /// The first endpoint hangs at renewals, and the others at reads.
        @Test func leaseOutlastsAHungEndpointAndHungReads() throws {
            let first = try InterferingProxy(before: node, at: "/lease/renew", then: .hang)
            let second = try InterferingProxy(before: node, at: "GET /kv/", then: .hang)
            let endpoints = [first.endpoint] + Array(repeating: second.endpoint, count: 6)
            let process = try register("a", "-ttl 5s -endpoints \(endpoints.joined(separator: ","))")
            defer { extendLifetime(process) }
            let registered = try waitForValue("a")
            sleep(8)
            #expect(try stored() == registered, "\(process.errors)")
            #expect(first.hasInterfered && second.hasInterfered)
        }

        @Test func rejectionEndsItOnlyBeforeTheFirstWrite() throws {
            let setUp = try shell.run(
                """
                for right in read write; do vikdb token create $right -allow $right:web >$right.token; done
                vikdb token create old -allow read:web,write:web >old.token
                export VIKDB_TOKEN=$(vikdb token create admin -allow admin); echo $VIKDB_TOKEN >admin.token
                vikdb token mode enforce >/dev/null
                for right in read write; do vikdb register web a -token-file $right.token; echo $?; done
                vikdb scan -count; vikdb lease show
                """)
            #expect(setUp.output == "5\n5\n0\n", "\(setUp.errors)")

            let process = try register("a", "-ttl 5s -token-file old.token")
            try wait(for: "registered", from: process)
            try shell.run(
                "export VIKDB_TOKEN=$(cat admin.token); vikdb token rotate old >next; vikdb token rotate old -finish")
            try wait(for: "the token is not valid", from: process)
            try shell.run("mv next old.token")
            try wait(for: "requests succeed again", from: process)
        }

        /// Each check notes whether the key exists. The first, third and sixth fail, and the fifth hangs.
        @Test(.tags(.realTime)) func keyAppearsAfterOneSuccessAndGoesAfterTwoFailuresInARow() throws {
            let script = """
                echo response; curl -s -o /dev/null -w '%{http_code} ' \(endpoint)/raw/web >>seen
                case $(wc -w <seen) in 1 | 3 | 6) exit 7 ;; 5) sleep 600 & echo $! >pid; wait ;; esac
                """
            TextFile.write(script, to: shell.path("check"))
            let process = try register("a", "-ttl 1h -every 1s -check 'sh check'")
            let seen = try poll(for: "eight checks; \(process.errors)") {
                let statuses = TextFile.read(shell.path("seen")).split(separator: " ")
                return statuses.count >= 8 ? statuses : nil
            }
            #expect(seen.prefix(8) == ["404", "404", "200", "200", "200", "200", "404", "200"])
            #expect(process.errors.contains("the check failed (exit status 7), so web is not registered yet"))
            #expect(process.errors.contains("the check failed twice (exit status 7), so web is withdrawn"))
            #expect(process.output == "")
            try waitForEnd(ofProcessIn: "pid")
        }

        @Test func invalidFlagsAreRejected() throws {
            for flags in ["-ttl 4s", "-ttl 61m", "-every 5s", "-check ''", "-check true -every 500ms"] {
                #expect(try shell.run("vikdb register web a " + flags).exit == .code(64), "\(flags)")
            }
        }
    }
}
