import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `-data-dir` on the command line, while a file or the environment names its two subdirectories elsewhere.
    @Suite struct DirectoryPrecedenceTests {
        private static let sources = [
            "printf 'wal-path = old/wal\\nsstable-dir = old/sstables' > conf; export VIKDB_FLAG_CONFIG=conf",
            "export VIKDB_FLAG_WAL_PATH=old/wal VIKDB_FLAG_SSTABLE_DIR=old/sstables",
        ]

        /// Returns the log of a node that has started, or failed to.
        private static func start(after source: String, stores: [String]) throws -> (
            log: String, exit: ChildProcess.Exit?
        ) {
            let shell = CommandShell()
            let backup = Fixtures.folder("backup-1").path.shellQuoted + "/small.vik"
            for store in stores {
                try #require(try shell.run("vikdb restore \(backup) -data-dir \(store)").exit == .code(0))
            }
            let node = try shell.start("node", "\(source); exec vikdb -addr 127.0.0.1:\(Ports.take()) -data-dir new")
            defer { extendLifetime(shell) }
            try poll(for: "the start") {
                node.ended != nil || node.errors.contains("opened the store") ? () : nil
            }
            return (node.errors, node.ended)
        }

        @Test(arguments: sources, [[], ["new"]]) func theCommandLineWinsIfTheOtherPlaceHasNoStore(
            source: String, stores: [String]
        ) throws {
            let (log, exit) = try Self.start(after: source, stores: stores)
            #expect(exit == nil && log.contains("new/wal") && log.contains("overrides"), "\(log)")
        }

        @Test(arguments: sources) func theOnlyStoreStaysInUseWithAWarning(source: String) throws {
            let (log, exit) = try Self.start(after: source, stores: ["old"])
            #expect(exit == nil && log.contains("stays in use") && !log.contains("new/wal"), "\(log)")
        }

        @Test(arguments: zip(sources, ["conf:1", "VIKDB_FLAG_WAL_PATH"]))
        func twoStoresPreventTheStart(source: String, origin: String) throws {
            let (log, exit) = try Self.start(after: source, stores: ["old", "new"])
            #expect(exit == .code(64) && log.contains(origin) && log.contains("the command line"), "\(log)")
        }
    }
}
