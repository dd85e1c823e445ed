import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb check` and `vikdb dump` on the files of a running, a stopped and a damaged node.
    @Suite struct InspectionTests {
        @Test func checkAndDumpReadAStoppedStoreAndLocateDamage() throws {
            let node = try SingleNode(flags: ["-log-segment-size", "65536", "-sstable-compression", "zlib"])
            defer { extendLifetime(node) }
            try node.fill()
            let directory = node.process.directory
            let running = try Finished(Program.vikdb, ["check", directory])
            #expect(running.exit == .code(2) && running.output.isEmpty)
            #expect(running.errors == "vikdb check: \(directory)/wal/lock is locked by another running vikdb\n")
            try node.stop()

            let flags = ["-wal-path", directory + "/wal", "--sstable-dir", directory + "/sstables"]
            for arguments in [[directory], [directory + "/sstables", directory + "/wal"], flags] {
                let whole = try Finished(Program.vikdb, ["check"] + arguments)
                #expect(whole.exit == .code(0) && whole.errors.isEmpty, "\(whole.errors)")
                #expect(whole.output.hasSuffix("no damage found\n") && whole.output.contains("OK"))
            }
            let segment = directory + "/wal/00000001.log"
            for path in [segment, directory + "/wal/hard-state", directory + "/sstables/CURRENT"] {
                let shown = try Finished(Program.vikdb, ["dump", path, "--limit", "5"])
                #expect(shown.exit == .code(0) && shown.errors.isEmpty && !shown.output.isEmpty)
            }
            let entries = try Finished(Program.vikdb, ["dump", segment])
            #expect(entries.output.contains(#"put "key7" "some value 7""#))

            try TextFile.damage("some value 3", in: segment)
            let damaged = try Finished(Program.vikdb, ["check", directory])
            #expect(damaged.exit == .code(1) && damaged.errors.isEmpty)
            #expect(damaged.output.contains("log segments           DAMAGED") && damaged.output.contains("1 problem"))
            let place = try #require(
                damaged.output.split(separator: "\n").first { $0.contains("is corrupt at offset") })
            #expect(place.contains(segment))
            let json = try Finished(Program.vikdb, ["check", "-json", directory])
            #expect(json.exit == .code(1))
            #expect(json.output.hasPrefix(#"{"ok":false,"problems":1,"notes":0,"parts":[{"place":"#))
            #expect(json.output.contains(#""problems":[{"file":"\#(segment)","offset":"#))
            // The node reports the same damage.
            try node.process.start()
            #expect(try node.process.waitForExit() == .code(1))
            #expect(node.process.log.contains(place.drop { $0 == " " }))
        }

        @Test func invalidPathsAndFlagsGetAOneLineError() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            TextFile.write("text", to: directory.path + "/file")
            for (arguments, status, text) in [
                (["check", directory.path], 2, "contains no log or table files"),
                (["check", directory.path + "/none"], 2, "No such file"),
                (["check", "--bogus"], 64, "vikdb check -help"),
                (["dump"], 64, "vikdb dump -help"),
                (["dump", directory.path + "/none"], 2, "No such file"),
                (["dump", directory.path + "/file"], 2, "is not a VikDB store file"),
                (["dump", directory.path + "/file", "-limit", "-1"], 64, "limit"),
            ] {
                let run = try Finished(Program.vikdb, arguments)
                #expect(run.exit == .code(Int32(status)) && run.output.isEmpty, "\(arguments): \(run.errors)")
                #expect(run.errors.contains(text) && run.errors.split(separator: "\n").count == 1, "\(run.errors)")
            }
            for arguments in [["check", "--help"], ["check", "-help"], ["dump", "--help"], ["dump", "-h"]] {
                let run = try Finished(Program.vikdb, arguments)
                #expect(run.exit == .code(0) && run.output.contains("vikdb \(arguments[0])"))
            }
        }
    }
}
