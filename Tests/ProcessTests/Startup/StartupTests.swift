import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// A node that cannot start says why in one sentence, and exits with 64 for an invalid flag or 1 otherwise.
    @Suite struct StartupTests {
        @Test(arguments: [
            (["-node-id", "a"], "-cluster"),
            (["-cluster", "localhost:8081"], "-node-id"),
            (["-no-such-flag"], "-no-such-flag"),
            (["stray"], "is unexpected"),
            (["-addr", "nonsense"], "-addr"),
            (["-memtable-max-size", "65535"], "64KiB"),
            (["-heartbeat", "55"], "steps of 10"),
            (["-election-timeout", "60-90"], "-heartbeat"),
            (["-read-consistency", "eventual"], "linearizable"),
            (["-node-id", "a", "-cluster", "localhost:8081,localhost:8081"], "twice"),
            (["-node-id", "a", "-cluster", "localhost:9001", "-replication-port", "9002"], "-replication-port"),
            (["-node-id", "a", "-cluster", "192.0.2.1:9001", "-replication-port", "9001"], "-advertise-replication"),
            (
                ["-node-id", "a", "-cluster", "localhost:9001", "-bootstrap-without", "localhost:1"],
                "-bootstrap-without"
            ),
            (["-node-id", "a", "-cluster", "localhost:8081,LocalHost.:8081"], "twice"),
            (["-node-id", "a", "-cluster", "0.0.0.0:8081"], "all interfaces"),
            (["-advertise-addr", "[::]:8080"], "all interfaces"),
            (["-allowed-hosts", "kv.example:8080"], "without ports"),
            (["-allowed-origins", "*"], "scheme://host"),
            (["-allowed-origins", "https://ui.example/page"], "scheme://host"),
            (["-node-id", "a", "-cluster", "localhost:8081", "-join", "localhost:8081"], "both given"),
            (["-join", "localhost:8081"], "-node-id"),
            (["-node-id", "a", "-join", "localhost"], "host:port"),
            (["-node-id", "a", "-join", "localhost:8081", "-bootstrap-without", "localhost:1"], "needs -cluster"),
            (["-cluster-secret-file", "/none"], "-cluster-secret-file needs"),
            (["-advertise-replication", "localhost:8081"], "-advertise-replication needs"),
            (
                ["-node-id", "a", "-cluster", "localhost:8081", "-cluster-secret-file", "/none"],
                "-cluster-secret-file: No such file"
            ),
            (
                ["-node-id", "a", "-cluster", "localhost:8081", "-cluster-secret-file", "/tmp"],
                "/tmp: it is not a regular file"
            ),
        ])
        func invalidFlagsAreAOneLineUsageError(flags: [String], named: String) throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let run = try Finished(
                Program.vikdb,
                ["-wal-path", directory.path + "/wal", "-sstable-dir", directory.path + "/tables"]
                    + ["-addr", "127.0.0.1:\(Ports.take())"] + flags)
            expectRejected(run, with: 64, naming: named)
        }

        @Test(arguments: ["-version", "--version", "-help", "--help", "-h"])
        func helpAndVersionExitSuccessfully(flag: String) throws {
            let run = try Finished(Program.vikdb, [flag])
            #expect(run.exit == .code(0))
            #expect(run.output.contains("vikdb"))
            #expect(run.errors.isEmpty)
        }

        @Test func lockedDirectoryPreventsStartup() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try Finished(
                Program.vikdb,
                [
                    "-addr", "127.0.0.1:\(Ports.take())", "-wal-path", node.process.directory + "/wal",
                    "-sstable-dir", node.process.directory + "/sstables",
                ])
            expectRejected(run, with: 1, naming: "locked")
        }

        @Test func apiPortInUsePreventsStartup() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let address = "127.0.0.1:\(node.process.apiPort)"
            let run = try Finished(
                Program.vikdb,
                ["-addr", address, "-wal-path", directory.path + "/wal", "-sstable-dir", directory.path + "/tables"])
            expectRejected(run, with: 1, naming: address)
        }

        /// The only member dials nobody, so the foreign address is never contacted.
        @Test func aNodeBehindNATListensOnItsReplicationPortIfPeersAreAuthenticated() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let port = Ports.take()
            let address = "192.0.2.1:9001"
            let secret = directory.path + "/secret"
            let flags = [
                "-node-id", "a", "-cluster", address, "-advertise-replication", address, "-replication-port", "\(port)",
            ]
            let open = ["-addr", ":\(Ports.take())", "-data-dir", directory.path + "/open"]
            expectRejected(
                try Finished(Program.vikdb, flags + open), with: 1, naming: "-cluster-secret-file")
            TextFile.write(try Finished(Program.vikdb, ["secret"]).output, to: secret)
            chmod(secret, 0o600)
            let node = NodeProcess(
                nodeName: "a", apiPort: Ports.take(), directory: directory.path,
                flags: flags + ["-cluster-secret-file", secret])
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            let second = try Finished(
                Program.vikdb,
                [
                    "-addr", "127.0.0.1:\(port)", "-wal-path", directory.path + "/wal2",
                    "-sstable-dir", directory.path + "/tables2",
                ])
            expectRejected(second, with: 1, naming: "already in use")
        }

        @Test func replicationPortInUsePreventsStartup() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let port = "\(node.process.apiPort)"
            let run = try Finished(
                Program.vikdb,
                [
                    "-addr", "127.0.0.1:\(Ports.take())", "-node-id", "a", "-cluster", "127.0.0.1:\(port)",
                    "-replication-port", port, "-wal-path", directory.path + "/wal",
                    "-sstable-dir", directory.path + "/tables",
                ])
            expectRejected(run, with: 1, naming: port)
        }

        /// A directory that cannot be created, and a log and tables from different stores.
        @Test func uncreatableOrMismatchedDirectoriesPreventStartup() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            TextFile.write("a file", to: directory.path + "/file")
            let inFile = try Finished(
                Program.vikdb,
                [
                    "-addr", "127.0.0.1:\(Ports.take())", "-wal-path", directory.path + "/file/wal",
                    "-sstable-dir", directory.path + "/tables",
                ])
            expectRejected(inFile, with: 1, naming: directory.path + "/file")

            let one = try SingleNode()
            defer { extendLifetime(one) }
            let other = try SingleNode()
            defer { extendLifetime(other) }
            try one.stop()
            try other.stop()
            let mixed = try Finished(
                Program.vikdb,
                [
                    "-addr", "127.0.0.1:\(Ports.take())", "-wal-path", one.process.directory + "/wal",
                    "-sstable-dir", other.process.directory + "/sstables",
                ])
            expectRejected(mixed, with: 1, naming: one.process.directory + "/wal")
            #expect(mixed.errors.contains(other.process.directory + "/sstables"))
        }

        /// Directories may be symlinks or be under one: at the first start, on restart, and for a check.
        @Test func dataDirectoriesMayBeSymlinks() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            for name in ["disk1", "disk2"] { #expect(mkdir("\(directory.path)/\(name)", 0o700) == 0) }
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: directory.path + "/node", flags: [])
            defer { node.kill() }
            #expect(mkdir(node.directory, 0o700) == 0)
            #expect(symlink(directory.path + "/disk1", node.directory + "/wal") == 0)
            #expect(symlink("../disk2", node.directory + "/tables") == 0)
            #expect(symlink("tables/below", node.directory + "/sstables") == 0)
            #expect(mkdir(directory.path + "/disk2/below", 0o700) == 0)
            for round in 0..<2 {
                try node.start()
                try node.waitUntilReady()
                let put = try node.client().request("PUT", "/kv/\("\(round)".pathKey)", body: #"{"value":"eA=="}"#)
                #expect(put.status == 200)
                #expect(try node.client().request("GET", "/kv/\("0".pathKey)").status == 200)
                node.signal(SIGTERM)
                #expect(try node.waitForExit() == .code(0))
            }
            for directories in [[node.directory], [node.directory + "/wal", node.directory + "/sstables/"]] {
                let check = try Finished(Program.vikdb, ["check"] + directories)
                #expect(check.exit == .code(0), "\(check.errors)\(check.output)")
            }
            let dump = try Finished(Program.vikdb, ["dump", node.directory + "/wal/hard-state"])
            #expect(dump.exit == .code(0))
        }

        /// The error must not blame another process's lock.
        @Test func sameDirectoryForLogAndTablesIsRejectedUnderAnyPath() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            #expect(symlink(directory.path, directory.path + "/link") == 0)
            for (log, tables) in [("x", "./x"), ("x", "x/"), ("link/x", "x"), ("x/y/z", "link/x/./y//z")] {
                let run = try Finished(
                    Program.vikdb,
                    [
                        "-addr", "127.0.0.1:\(Ports.take())", "-wal-path", "\(directory.path)/\(log)", "-sstable-dir",
                        "\(directory.path)/\(tables)",
                    ])
                expectRejected(run, with: 64, naming: "are the same directory: they must be different")
            }
            #expect(access(directory.path + "/x", F_OK) != 0, "nothing is created")
        }

        @Test(.needs(.namespaces))
        func fullDiskPreventsStartup() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let run = try Finished(
                "/usr/bin/env",
                [
                    "unshare", "--mount", "--propagation", "private", "/bin/sh", "-c",
                    "mount -t tmpfs -o size=300k none \"$0\" && exec \"$@\"", directory.path, Program.vikdb, "-addr",
                    "127.0.0.1:\(Ports.take())", "-wal-path", directory.path + "/wal", "-sstable-dir",
                    directory.path + "/tables",
                ])
            expectRejected(run, with: 1, naming: "no space left on the device of \(directory.path)/")
            #expect(run.errors.contains("bytes are free: free ") && run.errors.contains("remove nothing in -wal-path"))
        }

        @Test func tooFewFileDescriptorsPreventStartup() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let run = try Finished(
                "/bin/sh",
                [
                    "-c", "ulimit -n 575 && exec \"$@\"", "sh", Program.vikdb, "-http-threads", "1", "-addr",
                    "127.0.0.1:\(Ports.take())",
                    "-wal-path", directory.path + "/wal", "-sstable-dir", directory.path + "/tables",
                ])
            expectRejected(run, with: 1, naming: "575 file descriptors")
            #expect(run.errors.contains("576"))
        }

        /// Systems start programs with a low soft limit on file descriptors, which they may raise to the hard limit.
        @Test func nodeRaisesItsFileDescriptorLimitToTheHardLimit() throws {
            let node = try SingleNode(after: "ulimit -S -n 300")
            defer { extendLifetime(node) }
            let id = try #require(node.process.processID)
            let limits = TextFile.read("/proc/\(id)/limits")
            let line = try #require(limits.split(separator: "\n").first { $0.hasPrefix("Max open files") })
            let numbers = line.split(separator: " ").compactMap { Int($0) }
            #expect(numbers.count == 2 && numbers[0] == numbers[1] && numbers[0] > 300, "\(line)")
        }

        /// Starts one member with another member's directories.
        @Test func anotherMembersDirectoriesPreventStartup() throws {
            let cluster = ClusterProcess(nodes: 2)
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { node.kill() }
            let first = cluster.nodes[0].directory
            let second = cluster.nodes[1].directory
            #expect(rename(first + "/wal", first + "/own-wal") == 0)
            #expect(rename(first + "/sstables", first + "/own-sstables") == 0)
            #expect(rename(second + "/wal", first + "/wal") == 0)
            #expect(rename(second + "/sstables", first + "/sstables") == 0)
            try cluster.nodes[0].start()
            #expect(try cluster.nodes[0].waitForExit() == .code(64))
            #expect(cluster.nodes[0].log.contains("belong to the member"))
        }

        /// Neither directory has the kind of files that the node expects there, so they resemble a new store.
        @Test func swappedDirectoriesPreventStartupAndStayIntact() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            try node.fill()
            try node.stop()
            let directory = node.process.directory
            func swap() {
                for (old, new) in [("wal", "other"), ("sstables", "wal"), ("other", "sstables")] {
                    #expect(rename("\(directory)/\(old)", "\(directory)/\(new)") == 0)
                }
            }
            swap()
            try node.process.start()
            #expect(try node.process.waitForExit() == .code(1))
            #expect(node.process.log.contains("-wal-path and -sstable-dir are swapped"), "\(node.process.log)")
            swap()
            try node.process.start()
            try node.waitUntilReady()
            #expect(try node.process.client().request("GET", "/kv/\("key0".pathKey)").status == 200)
        }

        private func expectRejected(_ run: Finished, with status: Int32, naming text: String) {
            #expect(run.exit == .code(status), "\(run.errors)")
            // Under a low hard limit, every start begins with that warning.
            let lines = run.errors.split(separator: "\n").filter { !$0.contains("descriptors leaves room for") }
            #expect(lines.count == 1, "\(run.errors)")
            #expect(run.errors.contains(text), "\(run.errors)")
            #expect(run.output.isEmpty)
        }
    }
}
