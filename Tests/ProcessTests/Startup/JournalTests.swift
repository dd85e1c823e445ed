import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The priorities that systemd's journal reads from the start of each line.
    @Suite struct JournalTests {
        /// Declares standard error to be the journal, as systemd does.
        private static let journal = "export JOURNAL_STREAM=$(stat -L -c %d:%i /proc/$$/fd/2); "

        /// The log of a node that warns of a missing file, until it listens.
        private static func nodeLog(after setUp: String, flags: String = "") throws -> String {
            let shell = CommandShell()
            defer { extendLifetime(shell) }
            let port = Ports.take()
            let member = "-node-id a -replication-port \(port) -cluster 127.0.0.1:\(port) -root-token-file none"
            let node = try shell.start("node", setUp + "exec vikdb -addr 127.0.0.1:\(Ports.take()) \(member) \(flags)")
            defer { node.kill() }
            return try poll(for: "the node") { node.errors.contains("API listening") ? node.errors : nil }
        }

        @Test func nodesLinesCarryTheirPriority() throws {
            let text = try Self.nodeLog(after: Self.journal)
            #expect(text.contains(/(?m)^<4>\S+ warning the file of -root-token-file/), "\(text)")
            #expect(text.contains(/(?m)^<5>\S+ notice API listening/), "\(text)")
            let json = try Self.nodeLog(after: Self.journal, flags: "-log-format json")
            #expect(json.hasPrefix(#"<4>{"time""#), "\(json)")
            let rejected = try CommandShell().run(Self.journal + "vikdb -cluster-secret-file")
            #expect(rejected.errors.hasPrefix("<3>vikdb: "), "\(rejected.errors)")
        }

        @Test func archiversWarningsCarryTheirPriority() throws {
            let shell = CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"])
            defer { extendLifetime(shell) }
            let archiver = try shell.start("archiver", Self.journal + "exec vikdb backup -follow archive -timeout 0")
            defer { archiver.kill() }
            try poll(for: "a warning in \(archiver.errors)") {
                archiver.errors.contains(/^<4>\S+ warning cannot/) ? () : nil
            }
        }

        @Test(arguments: ["", "export JOURNAL_STREAM=1:1; "])
        func linesThatGoElsewhereHaveNoPriority(setUp: String) throws {
            let log = try Self.nodeLog(after: setUp)
            #expect(log.contains("warning") && !log.contains(/(?m)^</), "\(log)")
        }
    }
}
