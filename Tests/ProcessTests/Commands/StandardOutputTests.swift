import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Commands whose standard output is a full device.
    @Suite struct StandardOutputTests {
        @Test func commandsFailIfStandardOutputCannotBeWritten() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let backup = Fixtures.folder("backup-1").path.shellQuoted + "/small.vik"
            func run(_ command: String, _ output: String) throws -> Finished {
                try Finished(
                    "/bin/bash", ["-c", "cd \(directory.path) && \(Program.vikdb.shellQuoted) \(command) \(output)"])
            }
            let flags = "-wal-path wal -sstable-dir sstables"
            #expect(try run("restore \(backup) \(flags)", "").exit == .code(0))
            for command in [
                "check \(flags)", "check -json \(flags)", "dump wal/hard-state", "dump \(backup)", "export \(backup)",
                "backup -verify \(backup)", "recover -no-archive \(flags)",
                "restore \(backup) -wal-path a/wal -sstable-dir a/tables",
                "certs localhost -dir certs", "version", "version -json", "-version", "-help", "dump -help",
            ] {
                let full = try run(command, "> /dev/full")
                #expect(full.exit == .code(74), "\(command): \(full.exit)")
                #expect(full.errors.contains("standard output: No space left on device"), "\(command): \(full.errors)")
                #expect(full.errors.split(separator: "\n").count == 1, "\(command): \(full.errors)")
            }
            // A more serious error keeps its exit status.
            _ = try Finished("/bin/bash", ["-c", "head -c 100 \(backup) > \(directory.path)/half"])
            let damaged = try run("dump half", "> /dev/full")
            #expect(damaged.exit == .code(1) && damaged.errors.contains("standard output: "), "\(damaged)")
            // A reader that closes the pipe early is not an error.
            let piped = try run("dump \(backup)", "| head -c 10; exit ${PIPESTATUS[0]}")
            #expect([.code(0), .code(141)].contains(piped.exit) && piped.errors.isEmpty, "\(piped.exit)")
        }
    }
}
