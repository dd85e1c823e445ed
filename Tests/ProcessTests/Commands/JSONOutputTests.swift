import Testing
import VikTestSupport

extension ProcessTests {
    /// Commands that print a node's response, which has a newline of its own.
    @Suite struct JSONOutputTests {
        @Test func responseIsPrintedAsExactlyOneLine() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let shell = CommandShell(node)
            try shell.run("vikdb put a b")
            for command in ["status", "members", "verify", "get a", "txn <<<'get a'"] {
                let output = try shell.run("vikdb \(command) -output json").output
                #expect(output.hasSuffix("}\n") && output.count(where: \.isNewline) == 1, "\(command): \(output)")
            }
        }
    }
}
