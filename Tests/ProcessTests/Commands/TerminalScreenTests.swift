import Testing
import VikTestSupport

extension ProcessTests {
    /// What remains on a terminal's screen, where progress lines and results share the rows.
    @Suite(.needs(.script)) struct TerminalScreenTests {
        private let node: SingleNode
        private let shell: CommandShell

        init() throws {
            node = try SingleNode()
            shell = CommandShell(node)
            try shell.run("vikdb put k earlier >version; vikdb put k hello")
        }

        /// Without the cluster's current version, and the warning that a stall of the machine may cause.
        private func comparable(_ output: String) -> String {
            output.replacing(/"(index|id)":\d+|vikdb \w+: waiting .*\n/, with: "")
        }

        @Test func screenShowsWhatAPipeReceives() throws {
            try shell.run("vikdb backup b.vik; echo get k >reads; mkdir files; echo hi >files/f")
            var commands = [
                "lock j -- printf hello", "watch -key k -initial -limit 1 -- cat", "watch -state k -limit 1",
                "watch -state k -limit 1 -- printf hello", "txn reads", "txn reads -output json", "history k",
                "diff k -since $(cat version)", "export b.vik", "dump b.vik", "increment n 0",
                "delete -prefix missing", "sync files f/ -dry-run || [ $? = 2 ]",
            ]
            for command in ["get k", "scan -prefix k", "watch -key k -initial -limit 1"] {
                commands += ["raw", "text", "json", "base64", "hex"].map { "\(command) -output \($0)" }
            }
            for command in commands {
                let piped = try shell.run("exec 2>&1; vikdb " + command)
                #expect(piped.exit == .code(0) && !piped.output.isEmpty, "\(command): \(piped.output)")
                let screen = try TerminalSession("vikdb " + command, in: shell).finalScreen()
                #expect(comparable(screen) == comparable(piped.output), "\(command)")
            }
        }

        @Test func valueReplacesAProgressLineThatIsWiderThanTheScreen() throws {
            node.process.kill()
            let session = try TerminalSession("vikdb get k -output raw -timeout 2m", in: shell)
            try session.wait(for: "127.0.0.1")
            try node.process.start()
            #expect(try session.finalScreen() == "hello")
        }

        @Test(arguments: ["-output raw", "-- cat"]) func outageErasesNoValueOfAWatch(output: String) throws {
            let session = try TerminalSession("vikdb watch -key k -initial -limit 2 " + output, in: shell)
            try session.wait(for: "hello")
            node.process.kill()
            try session.wait(for: "waiting")
            try node.process.start()
            try shell.run("vikdb put k again -timeout 1m")
            let screen = try session.finalScreen()
            #expect(screen.hasPrefix("hello") && screen.hasSuffix("again"), "\(screen)")
        }
    }
}
