import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Times and sizes in flags, and `-data-dir`.
    @Suite struct FlagUnitTests {
        private func parse(_ flags: String) throws -> Finished {
            try Finished(Program.vikdb, flags.split(separator: " ").map(String.init) + ["-audit-writes"])
        }

        /// The rejection of the last flag shows that all values before it were accepted.
        @Test(arguments: [
            "-heartbeat 50 -election-timeout 300-600 -request-wait 5000 -watch-history 1440 -slow-request 1",
            "-heartbeat 0.5s -election-timeout 1-2s -request-wait 1m -watch-history 1d -slow-request 2s",
            "-memtable-max-size 64KiB -block-cache-size 1.5GB -snapshot-rate 0 -max-value-bytes 1mib",
            "-http-threads automatic -merge-threads automatic", "-http-threads 64 -merge-threads 2",
        ])
        func valuesAreAcceptedWithAndWithoutUnits(flags: String) throws {
            #expect(try parse(flags).errors.contains("-audit-writes needs"))
        }

        @Test(arguments: [
            "-heartbeat 55ms", "-heartbeat 50x", "-watch-history 1441", "-election-timeout 1s-500ms",
            "-memtable-max-size 64kB", "-memtable-max-size 100M", "-block-cache-size 1.5", "-block-cache-size 1e99TiB",
            "-max-value-bytes 1.1MiB", "-block-cache-size 99999999999999999999999999TiB", "-http-threads 65",
            "-merge-threads 0",
        ])
        func anInvalidValueIsRejectedByItsFlagsName(flag: String) throws {
            let run = try parse(flag)
            #expect(run.exit == .code(64))
            #expect(run.errors.contains(flag.prefix { $0 != " " } + " <"))
        }

        @Test func unitsAreConverted() throws {
            let run = try Finished(Program.vikdb, ["-heartbeat", "1s", "-election-timeout", "1.5-3s"])
            #expect(run.errors.contains("1500-3000 is too short for -heartbeat 1000"))
            let single = try SingleNode(flags: ["-max-value-bytes", "1KiB"])
            defer { extendLifetime(single) }
            for (size, status) in [(1_024, 200), (1_025, 413)] {
                let value = String(repeating: "a", count: size)
                #expect(try single.process.client().request("PUT", "/raw/a", body: value).status == status)
            }
        }

        @Test func dataDirHoldsWhicheverDirectoryIsNotGiven() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let root = directory.path
            let flags = ["-data-dir", root + "/data", "-wal-path", root + "/log", "-addr", "127.0.0.1:\(Ports.take())"]
            let node = try ChildProcess(Program.vikdb, flags, logs: root + "/node")
            try poll(for: "the start") { node.errors.contains("API listening") ? () : nil }
            let existing = ["data/sstables", "data/wal", "log"].filter { access("\(root)/\($0)", F_OK) == 0 }
            #expect(existing == ["data/sstables", "log"])
        }
    }
}
