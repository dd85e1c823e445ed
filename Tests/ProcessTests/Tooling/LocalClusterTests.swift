import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The script behind `make run`, on custom ports and in a directory with a space in its name.
    @Suite(.needs(.curl, .script)) struct LocalClusterTests {
        private final class Checkout {
            let directory = TemporaryDirectory()
            let path: String
            let port: Int

            init() throws {
                path = directory.path + "/my checkout"
                let made = try Finished("/bin/mkdir", ["-p", path + "/scripts"])
                try #require(made.exit == .code(0))
                symlink(Repository.root + "/scripts/run-cluster.sh", path + "/scripts/run-cluster.sh")
                symlink(Program.vikdb, path + "/vikdb")
                // Six consecutive ports.
                port = try #require(
                    (0..<1_000).lazy.map { _ in Ports.take(6) }.first { $0.last == $0[0] + 5 }?.first)
            }

            /// Starts `command` in a shell that does not share the tests' standard input.
            func start(_ command: String, logs: String) throws -> ChildProcess {
                try ChildProcess(
                    "/usr/bin/env", ["-C", path, "VIKDB_PORT=\(port)", "bash", "-c", command],
                    logs: directory.path + "/" + logs)
            }

            func run(_ command: String, within seconds: Double = hangTimeout) throws -> (
                exit: ChildProcess.Exit, text: String
            ) {
                let child = try start(command, logs: "\(monotonicNanoseconds())")
                let exit = try child.wait(within: seconds)
                return (exit, child.output + child.errors)
            }

            /// Whether any node is listening, regardless of which process started it.
            func hasNodes() throws -> Bool { try run("scripts/run-cluster.sh --check").exit != .code(0) }
        }

        @Test func everyCommandItPrintsWorks() throws {
            let checkout = try Checkout()
            // The printed commands assume that no election interrupts them.
            let timing = "VIKDB_FLAG_ELECTION_TIMEOUT=1500-3000"
            let cluster = try checkout.start("exec env \(timing) scripts/run-cluster.sh", logs: "cluster")
            defer { cluster.signal(SIGTERM) }
            try poll(for: "the banner; there was: \(cluster.output)\(cluster.errors)") {
                cluster.output.contains("Ctrl-C stops") ? () : nil
            }
            let commands = cluster.output.split(separator: "\n").filter { $0.hasPrefix("  ") }
            let run = try checkout.run("set -e\n" + commands.joined(separator: "\n"))
            #expect(run.exit == .code(0), "\(run.text)")
            #expect(run.text.contains("hello\n") && run.text.contains("hello again") && run.text.contains("follower"))

            // The user forgets that the cluster is running and starts it again.
            let second = try checkout.run("scripts/run-cluster.sh")
            #expect(second.exit == .code(1))
            #expect(second.text.contains("\(checkout.port), \(checkout.port + 1): process "), "\(second.text)")
            #expect(
                try checkout.run("./vikdb get greeting -endpoints http://localhost:\(checkout.port)").exit == .code(0))

            // When a node is killed, the script prints a command that restarts it.
            let stop = try #require(second.text.firstMatch(of: /from here: kill [0-9]+ ([0-9]+) [0-9]+/))
            _ = kill(try #require(pid_t(stop.1)), SIGKILL)
            let command = try poll(for: "a command") {
                cluster.output.firstMatch(of: /To start it again:\n  (.+)\n/)?.1
            }
            #expect(command.contains("-node-id node2"))
            let node = try checkout.start("exec \(command)", logs: "node2")
            defer { node.kill() }
            try poll(for: "node2: \(node.errors)") {
                let check = "./vikdb health -endpoints http://localhost:\(checkout.port + 2)"
                return try checkout.run(check).exit == .code(0) ? () : nil
            }
            node.kill()

            cluster.signal(SIGTERM)
            #expect(try cluster.wait() == .code(0))
            #expect(try !checkout.hasNodes())
        }

        /// Key presses kill and restart a node, and closing the terminal leaves no process behind.
        @Test func keysKillAndRestartNodesAndClosingTheTerminalStopsThem() throws {
            let checkout = try Checkout()
            let terminal = try checkout.start(
                "mkfifo keys; exec script --quiet --flush --command 'bash scripts/run-cluster.sh' typescript <keys",
                logs: "terminal")
            defer { terminal.kill() }
            // Wait for the expected output before pressing each key.
            let keys = try checkout.run(
                """
                see() { for _ in {1..600}; do grep -qs "$1" typescript && return; sleep 0.1; done; exit 1; }
                until [ -p keys ]; do sleep 0.1; done; exec 3>keys
                see 'Ctrl-C stops'; printf 2 >&3
                see 'node2 is killed'; printf 2 >&3
                see 'node2 is starting'
                """, within: 90)
            #expect(keys.exit == .code(0), "\(terminal.output)")
            terminal.kill()
            _ = try poll(for: "the end of all nodes") { try checkout.hasNodes() ? nil : true }
        }
    }
}
