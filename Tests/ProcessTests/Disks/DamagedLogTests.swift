import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// A node whose log was damaged while it was down must not start as if the entries had never existed.
    @Suite struct DamagedLogTests {
        @Test(arguments: [Damage.flippedByte, .truncated])
        func nodeWithACorruptLogExitsNamingTheFileAndOffset(damage: Damage) throws {
            let node = try SingleNode(flags: ["-log-segment-size", "65536"])
            defer { extendLifetime(node) }
            try node.fill()
            try node.stop()
            let logDirectory = node.process.directory + "/wal"
            let segment = try #require(
                try Finished("/bin/ls", [logDirectory]).output.split(separator: "\n").first { $0.hasSuffix(".log") })
            let path = "\(logDirectory)/\(segment)"
            try damage.apply(to: path)

            try node.process.start()
            #expect(try node.process.waitForExit() == .code(1))
            let last = try #require(node.process.log.split(separator: "\n").last)
            #expect(last.contains(path), "\(last)")
            #expect(last.contains("offset"), "\(last)")
        }

        @Test func droppedLastRecordsAreLoggedOnce() throws {
            let node = try SingleNode(flags: ["-log-segment-size", "65536"])
            defer { extendLifetime(node) }
            try node.fill()
            try node.stop()
            let tear = """
                cd "$0" && printf torn >>"$(ls sstables/MANIFEST-*)" &&
                    printf torn | dd of=wal/00000001.log bs=1 seek=60000 conv=notrunc
                """
            try #require(try Finished("/bin/sh", ["-c", tear, node.process.directory]).exit == .code(0))

            for _ in 0..<2 {
                try node.process.start()
                try node.waitUntilReady()
                try node.stop()
            }

            let lines = node.process.log.split(separator: "\n").filter { $0.contains("dropped a last record") }
            try #require(lines.count == 2, "\(node.process.log)")
            #expect(lines[0].contains("sstables/MANIFEST-") && lines[1].contains("wal/00000001.log at "))
        }

        enum Damage {
            /// In the value of an entry near the beginning.
            case flippedByte
            case truncated

            func apply(to path: String) throws {
                switch self {
                case .flippedByte: try TextFile.damage("some value 3", in: path)
                case .truncated: #expect(Glibc.truncate(path, 300) == 0)
                }
            }
        }
    }
}
