import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Settings tolerate common typing habits and editor encodings. When they cannot be parsed, the error names the
    /// line and the cause.
    @Suite struct SettingsTests {
        /// Runs `vikdb` with a configuration `text` that makes the log directory equal to the table directory.
        private static func rejection(
            _ text: Data, tables: String = "/none/x", environment: [String] = []
        ) throws -> Finished {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let file = directory.path + "/vikdb.conf"
            try text.write(to: URL(filePath: file))
            return try Finished(
                "/usr/bin/env", environment + [Program.vikdb, "-config", file, "-sstable-dir", tables])
        }

        @Test(arguments: [
            ("# node 1\r\nwal-path = /none/x\r\n", String.Encoding.utf8, "/none/x"),
            ("# node 1\rwal-path = /none/x\r", .utf8, "/none/x"),
            ("\u{FEFF}wal-path = /none/x", .utf8, "/none/x"),
            ("# node 1\r\nwal-path = /none/ü\r\n", .utf16, "/none/ü"),
            ("\u{FEFF}wal-path = /none/x", .utf16BigEndian, "/none/x"),
            ("\t--wal-path\t=\t/none/x\t", .utf8, "/none/x"),
            ("; node 1\nwal-path = /none/x   # a fast disk", .utf8, "/none/x"),
            ("wal-path = \"/none/x\" # a fast disk", .utf8, "/none/x"),
            ("wal-path = '/none/a # b'", .utf8, "/none/a # b"),
            ("wal-path = “/none/x”", .utf8, "/none/x"),
            ("wal-path = /none/a b#c", .utf8, "/none/a b#c"),
            ("wal-path=/none/a=b", .utf8, "/none/a=b"),
        ])
        func configFileToleratesCommonEncodingsQuotesAndComments(text: String, encoding: String.Encoding, value: String)
            throws
        {
            let run = try Self.rejection(try #require(text.data(using: encoding)), tables: value)
            #expect(run.errors.contains("-wal-path and -sstable-dir are both \(value): "), "\(run.errors)")
        }

        @Test(arguments: [
            ("# node 1\r\nwal-path = ~/wal", String.Encoding.utf8, ":2: ", "write the full path"),
            ("wal-path = $HOME/wal", .utf8, ":1: ", "write the full path"),
            ("wal-path: /none/x", .utf8, ":1: ", "expected name = value"),
            ("wal-path /none/x", .utf8, ":1: ", "expected name = value"),
            ("export VIKDB_FLAG_WAL_PATH=/none/x", .utf8, ":1: ", "expected name = value"),
            ("[vikdb]\nwal-path = /none/x", .utf8, ":1: ", "expected name = value"),
            ("\nwal-path = # none", .utf8, ":2: ", "expected name = value"),
            ("wal-path = \"/none/x", .utf8, ":1: ", "the quote \" is not closed"),
            ("wal-path = \"/none\"/x", .utf8, ":1: ", "something follows the closing quote"),
            ("# Größe\nwal-path = /none/ü", .isoLatin1, ": ", "UTF-8"),
            ("wal-path = /none/x", .utf16LittleEndian, ":1: ", "UTF-8"),
        ])
        func invalidConfigFileIsRejectedWithItsLineAndCause(
            text: String, encoding: String.Encoding, line: String, cause: String
        ) throws {
            let run = try Self.rejection(try #require(text.data(using: encoding)))
            #expect(run.exit == .code(64), "\(run.errors)")
            #expect(run.errors.contains("vikdb.conf" + line) && run.errors.contains(cause), "\(run.errors)")
        }

        /// Some programs keep quotes and line endings when they read environment files, and others strip them.
        @Test(arguments: ["\"/none/x\"", "'/none/x'", "/none/x\r", " /none/x # a fast disk"])
        func environmentValuesAreUnquotedAndTrimmed(value: String) throws {
            let run = try Self.rejection(Data(), environment: ["VIKDB_FLAG_WAL_PATH=\(value)"])
            #expect(run.errors.contains("are both /none/x: "), "\(run.errors)")
            let unclosed = try Self.rejection(Data(), environment: ["VIKDB_FLAG_WAL_PATH=\"/none/x"])
            #expect(unclosed.errors.contains("VIKDB_FLAG_WAL_PATH: the quote"), "\(unclosed.errors)")
        }

        /// A node that once read a comment as part of a path still finds its data. A file that sets nothing, perhaps
        /// because it was emptied by accident, is reported in the log.
        @Test func existingPathThatIncludesACommentStaysInUse() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let named = directory.path + "/audit # of all"
            let meant = directory.path + "/audit"
            TextFile.write("", to: named)
            TextFile.write("# nothing\n", to: directory.path + "/vikdb.conf")
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node",
                prefix: ["/usr/bin/env", "VIKDB_FLAG_AUDIT_LOG=\(named)"],
                flags: ["-config", directory.path + "/vikdb.conf"])
            defer { node.kill() }
            try node.start()
            try node.waitUntilServing()
            try node.waitForLine("VIKDB_FLAG_AUDIT_LOG: \(named) exists and stays in use, although \(meant) is meant")
            try node.waitForLine("vikdb.conf sets no flag")
            #expect(access(meant, F_OK) != 0)
        }

        /// The same applies to the node's name in its cluster.
        @Test func storedNodeIDThatIncludesACommentStaysInUse() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let file = directory.path + "/vikdb.conf"
            TextFile.write("node-id = \"node1\" # the first\n", to: file)
            let api = Ports.take()
            let replication = Ports.take()
            for flags in [["-node-id", "\"node1\" # the first"], ["-config", file]] {
                let node = NodeProcess(
                    nodeName: "node1", apiPort: api, directory: directory.path + "/node",
                    flags: flags + ["-cluster", "127.0.0.1:\(replication)", "-replication-port", "\(replication)"])
                defer { node.kill() }
                try node.start()
                try node.waitUntilReady()
                #expect(try node.members().map(\.nodeId) == ["\"node1\" # the first"])
            }
        }
    }
}
