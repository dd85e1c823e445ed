import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb recover` on nodes that `vikdb setup` has installed, and what becomes of the old members.
    @Suite struct LostMajorityTests {
        private static func recover(_ node: String, _ flags: String) -> String {
            "vikdb recover -config \(node)/vikdb.conf \(flags) -yes-i-lose-what-others-have"
        }

        /// All nodes have `key = old`. Then node1 is down, and the others and backup.vik get `key = new`.
        private static func clusterWithLaggingNode(size: Int = 3) throws -> LoopbackSetup {
            let setup = try LoopbackSetup(hosts: (1...size).map { "127.0.0.\($0)" }.joined(separator: " "))
            for number in 1...size { try setup.start("node\(number)") }
            try setup.finish()
            try setup.administer("put key old")
            try setup.administer("get key -endpoints https://127.0.0.1:\(setup.apiPort)")
            setup.kill("node1")
            try setup.administer("put key new")
            try setup.administer("backup backup.vik -endpoints https://127.0.0.2:\(setup.apiPort)")
            return setup
        }

        private static func expectRejection(_ command: String, saying text: String, _ setup: LoopbackSetup) throws {
            let run = try setup.shell.run(command)
            #expect(run.exit != .code(0) && run.errors.contains(text), "\(run.output)\(run.errors)")
        }

        /// Starts a node, sees it retire, and runs the command that it prints.
        private static func retireAndRejoin(_ node: String, _ setup: LoopbackSetup) throws {
            let run = try setup.shell.run("vikdb -config \(node)/vikdb.conf")
            try #require(run.exit == .code(78), "\(run.errors)")
            let again = try setup.shell.run("vikdb -config \(node)/vikdb.conf")
            #expect(again.exit == .code(78) && again.errors.contains("this store is retired"), "\(again.errors)")
            try setup.succeed("vikdb check \(node)/data")
            try setup.succeed(String(#require(run.errors.firstMatch(of: /sh -c .*/)).output))
            try setup.start(node)
        }

        @Test func newerBackupBeatsTheSurvivorAndReturningMembersRetire() throws {
            let setup = try Self.clusterWithLaggingNode()
            let command = Self.recover("node1", "-archive backup.vik -lost node2,node3")
            try Self.expectRejection(command, saying: "is further ahead", setup)
            setup.kill("node2")
            setup.kill("node3")
            try Self.expectRejection(Self.recover("node1", "-archive backup.vik"), saying: "-lost node2,node3", setup)
            try Self.expectRejection(Self.recover("node1", "-lost node2,node3"), saying: "-no-archive", setup)
            try Self.expectRejection(command + " -archive missing", saying: "missing", setup)
            #expect(try setup.succeed(command).output.contains("from backup.vik"))
            #expect(try setup.succeed(command).output.contains("needs no recovery"))
            try setup.succeed("vikdb check node1/data; vikdb check node1/data/replaced-*")

            try setup.start("node1")
            #expect(try setup.finish().errors.contains("node2 was lost"))
            let late = Self.recover("node2", "-no-archive -lost node1,node3")
            try Self.expectRejection(late, saying: "recovered already", setup)
            for node in ["node2", "node3"] { try Self.retireAndRejoin(node, setup) }
            #expect(try setup.finish().output.contains("node1, node2, node3"))
            #expect(try setup.administer("get key").hasPrefix("new"))
        }

        @Test func survivorThatIsFurtherAheadIsNamedAndKeepsItsStore() throws {
            let setup = try Self.clusterWithLaggingNode(size: 5)
            for number in 3...5 { setup.kill("node\(number)") }
            let flags = "-archive backup.vik -lost node3,node4,node5"
            try Self.expectRejection(Self.recover("node1", flags), saying: "node2 is further ahead", setup)
            try Self.expectRejection("vikdb recover node1/data \(flags),node2", saying: "use -config", setup)
            try Self.expectRejection(Self.recover("node2", flags), saying: "stop this node first", setup)
            try setup.start("node1")
            setup.kill("node2")
            try poll(for: "the recovery") {
                try setup.shell.run(Self.recover("node2", flags)).output.contains("from its own store") ? () : nil
            }
            #expect(try setup.succeed(Self.recover("node2", flags)).output.contains("needs no recovery"))
            try setup.start("node2")
            try poll(for: "the retirement of the running survivor") {
                try setup.shell.run("test -e node1/data/wal/store-id.retired").exit == .code(0) ? () : nil
            }
            #expect(try setup.administer("get key").hasPrefix("new"))
        }

        @Test func membersThatAnOldBackupDoesNotListPreventTheRecovery() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.administer("backup backup.vik")
            try setup.succeed("vikdb setup add prod 127.0.0.2; vikdb setup add prod 127.0.0.3")
            try setup.start("node2")
            try setup.start("node3")
            try setup.finish()
            setup.kill("node1")
            try setup.succeed("rm -r node1/data/{wal,sstables}")
            let command = Self.recover("node1", "-archive backup.vik -lost node1")
            try Self.expectRejection(command, saying: "is further ahead", setup)
        }

        @Test func emptiedDisksServeNothingUntilOneIsRecoveredFromTheArchive() throws {
            let setup = try Self.clusterWithLaggingNode()
            let archiver = try setup.shell.start("archiver", ". prod/admin.env; exec vikdb backup -follow archive")
            defer { archiver.kill() }
            try poll(for: "the archive") {
                try setup.shell.run(". prod/admin.env; vikdb status").output.contains("archive reaches") ? () : nil
            }
            try setup.administer("get key -endpoints https://127.0.0.2:\(setup.apiPort)")
            setup.kill("node3")
            try poll(for: "a status that does not vouch for the archive") {
                try setup.shell.run(". prod/admin.env; vikdb status").output.contains("reaches at least") ? () : nil
            }
            setup.kill("node2")
            try setup.succeed("rm -r node?/data/{wal,sstables}")
            try setup.start("node1", "node2", "node3")
            try poll(for: "the advice to mount the disks") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                return run.errors.contains("disks mounted") && !run.errors.contains("cannot connect") ? () : nil
            }
            #expect(try setup.shell.run(". prod/admin.env; vikdb get key -timeout 1s").exit == .code(4))

            setup.kill("node3")
            try setup.succeed(Self.recover("node3", "-archive archive -lost node1,node2,node3"))
            try setup.start("node3")
            #expect(try setup.finish().output.contains("node1, node2, node3"))
            #expect(try setup.administer("get key").hasPrefix("new"))
        }

        /// Follows the manual's steps on the archiver's machine, while the last write is only in the archiver's memory.
        @Test(.needs(.curl)) func documentedStepsKeepTheArchiversLastWrites() throws {
            let setup = try Self.clusterWithLaggingNode()
            let source = "https://127.0.0.2:\(setup.apiPort)"
            let follow = "vikdb backup -follow live/archive -interval 1h -timeout 1s -endpoints \(source)"
            let archiver = try setup.shell.start("archiver", ". prod/admin.env; mkdir live; exec " + follow)
            defer { archiver.kill() }
            try poll(for: "the archive") { archiver.errors.contains("stored a full backup") ? () : nil }
            // The archiver stores its first writes at once, and only then waits for the interval.
            for value in ["early", "last"] {
                try setup.administer("put key \(value)")
                // Only the archiver reads, so after a few more reads it has fetched the write.
                let script = """
                    . prod/admin.env
                    reads() {
                        curl -fsS --cacert prod/ca.pem --oauth2-bearer "$(cat "$VIKDB_TOKEN_FILE")" \(source)/metrics |
                            sed -n 's/^vikdb_read_latency_seconds_count //p'
                    }
                    enough=$(($(reads) + 4))
                    until [ "$(reads)" -ge $enough ] || [ $SECONDS -gt 100 ]; do sleep 0.2; done
                    """
                try setup.succeed(script)
            }
            setup.kill("node2")
            setup.kill("node3")

            let page = TextFile.read(Repository.root + "/docs/disaster-recovery.md")
            for line in page.split(separator: "\n") where line.contains("ssh ARCHIVER") {
                if line.hasSuffix("systemctl stop vikdb-backup") {
                    archiver.signal(SIGTERM)
                    _ = try archiver.wait()
                } else {
                    let command = String(line).replacing("ssh ARCHIVER ", with: "").replacing("sudo ", with: "")
                    try setup.succeed(command.replacing("/var/lib/private/vikdb-backup", with: "live"))
                }
            }
            try setup.succeed(Self.recover("node1", "-archive archive -lost node2,node3"))
            try setup.start("node1")
            #expect(try setup.administer("get key").hasPrefix("last"))
            #expect(archiver.errors.contains("the archive may lack the newest writes"), "\(archiver.errors)")
        }

        @Test func swapOfStoresIsFinishedWhereverItWasInterrupted() throws {
            let setup = try Self.clusterWithLaggingNode()
            setup.kill("node2")
            setup.kill("node3")
            let command = Self.recover("node1", "-archive backup.vik -lost node2,node3")
            try setup.succeed(command + "; mv node1/data/replaced-* old; mv node1/data new")
            let renames = ["mv wal aside", "mv recovering/wal .", "mv sstables aside"]
            for count in 0...renames.count {
                try setup.succeed("rm -rf node1/data; cp -a old node1/data; cp -a new node1/data/recovering")
                try setup.succeed("cd node1/data; mkdir aside; " + renames.prefix(count).joined(separator: "; "))
                try setup.succeed(command)
                try setup.start("node1")
                #expect(try setup.administer("get key").hasPrefix("new"), "after \(count) renames")
                setup.kill("node1")
            }
        }

        @Test func runningArchiverDoesNotReturnToAReplacedCluster() throws {
            let setup = try Self.clusterWithLaggingNode()
            setup.kill("node2")
            setup.kill("node3")
            try setup.succeed(Self.recover("node1", "-no-archive -lost node2,node3"))
            try setup.start("node1")
            let archiver = try setup.shell.start(
                "archiver", ". prod/admin.env; exec vikdb backup -follow archive -interval 1s")
            defer { archiver.kill() }
            try poll(for: "the archive") {
                try setup.shell.run("vikdb backup -list archive").exit == .code(0) ? () : nil
            }
            setup.kill("node1")
            try setup.start("node2", "node3")
            try poll(for: "the archiver's warning") { archiver.errors.contains("has replaced") ? () : nil }
            #expect(try setup.succeed("ls -d archive/*/ | wc -l").output == "1\n")
        }
    }
}
