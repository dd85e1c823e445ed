import Testing
import VikTestSupport

extension ProcessTests {
    /// Commands that take one key, and are given a folder.
    @Suite struct FolderHintTests {
        private let node: SingleNode
        private let shell: CommandShell

        init() throws {
            node = try SingleNode()
            shell = CommandShell(node)
            try shell.run("vikdb put config/db pg1")
        }

        @Test(arguments: [
            ("delete config/", 0, "vikdb delete -prefix config/"), ("get config/", 1, "vikdb scan -prefix config/"),
            ("get config/ -output json", 1, "vikdb scan -prefix config/"),
            ("touch config/ -ttl 5 -any-version", 1, "vikdb scan -prefix config/"),
            ("history config/", 1, "vikdb history -prefix config/"), ("txn <<<'delete config/'", 0, "delete-prefix"),
        ])
        func keyThatEndsInASlashGetsAHintAndChangesNothing(command: String, status: Int32, advice: String) throws {
            let run = try shell.run("vikdb " + command)
            #expect(run.exit == .code(status) && run.output.isEmpty, "\(run.output)")
            #expect(run.errors.contains("config/ names only one key") && run.errors.contains(advice), "\(run.errors)")
            #expect(try shell.run("vikdb get config/db").output == "pg1\n")
        }

        @Test func keyThatIsFoundOrHasNoSlashGetsNoHint() throws {
            let run = try shell.run("vikdb put a/ x >/dev/null; vikdb get a/; vikdb delete config; vikdb get config")
            #expect(run.output == "x\n" && run.errors == "vikdb get: key not found\n", "\(run.errors)")
        }
    }
}
