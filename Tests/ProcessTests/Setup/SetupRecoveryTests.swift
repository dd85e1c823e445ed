import Testing
import VikTestSupport

extension ProcessTests {
    /// What operators are told after lost disks, restores and recoveries.
    @Suite struct SetupRecoveryTests {
        private static let adviceForTwoLostNodes = "data of node2, node3: start those nodes with their own disks"
        private static let useSettingsOfVersion7 = "sed -i 's/^join =/cluster =/' node1/vikdb.conf"

        @Test func finishRejectsAClusterThatALostDiskHasFounded() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.succeed("vikdb setup add prod 127.0.0.2")
            try setup.start("node2")
            try setup.finish()
            setup.kill("node1")
            setup.kill("node2")
            try setup.succeed("mv node1/data lost; " + Self.useSettingsOfVersion7)
            let node = try setup.shell.start("empty", "exec vikdb -config node1/vikdb.conf")
            defer { node.kill() }
            let before = try setup.fingerprint(of: "prod")
            let run = try setup.shell.run("vikdb setup finish prod -timeout 100s")
            #expect(run.exit == .code(1))
            #expect(run.errors.contains("founded again"), "\(run.errors)")
            #expect(try setup.fingerprint(of: "prod") == before)
        }

        /// A restore makes node4 a founder, but the `cluster` in node1's settings still lists node2 instead.
        @Test func emptyFounderRejoinsARestoredClusterWhoseLeaderItDoesNotList() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try setup.succeed("vikdb setup add prod 127.0.0.4 -replace node2")
            try setup.start("node4")
            try setup.finish()
            try setup.administer("put key value")
            try setup.administer("backup backup.vik")
            for number in 1...4 { setup.kill("node\(number)") }

            let addresses = [1, 3, 4].map { "127.0.0.\($0):\(setup.replicationPort)" }
            let restore = try setup.succeed(
                """
                vikdb restore backup.vik -cluster \(addresses.joined(separator: ",")) -data-dir restored/%
                rm -r node[134]/data/{wal,sstables}
                mv restored/2/* node3/data; mv restored/3/* node4/data
                """)
            #expect(restore.output.contains("\(addresses[2]) gets restored/3/wal and restored/3/sstables\n"))
            try setup.start("node3", "node4")
            try poll(for: "node4 as the leader") {
                let transfer = try setup.shell.run(". prod/admin.env; vikdb transfer node4")
                return transfer.errors.contains("node4 is the leader already") ? () : nil
            }
            let founders = (1...3).map { "127.0.0.\($0):\(setup.replicationPort)" }.joined(separator: ",")
            try setup.succeed("sed -i 's/^join = .*/cluster = \(founders)/' node1/vikdb.conf")
            let node = try setup.shell.start("empty", "exec vikdb -config node1/vikdb.conf")
            defer { node.kill() }
            try setup.finish()
            #expect(try setup.administer("get key -endpoints https://127.0.0.1:\(setup.apiPort)").hasPrefix("value"))
        }

        @Test func adviceForANodeWithoutItsRestoredDataMakesItAMember() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try setup.administer("backup backup.vik")
            for number in 1...3 { setup.kill("node\(number)") }
            let addresses = (1...3).map { "127.0.0.\($0):\(setup.replicationPort)" }.joined(separator: ",")
            try setup.succeed("rm -r node?/data; vikdb restore backup.vik -cluster \(addresses) -data-dir node%/data")
            try setup.succeed("rm -r node3")
            try setup.start("node1", "node2", "node3")

            let advice = try poll(for: "the advice") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                return run.errors.firstMatch(of: /vikdb (remove .+) && vikdb (add node3 \S+ -endpoints \S+)/)
            }
            try poll(for: "the same cause from status") {
                let status = try setup.shell.run(". prod/admin.env; vikdb status")
                return status.errors.contains("or is node3 without data") ? () : nil
            }
            try setup.administer(String(advice.1))
            try poll(for: "an unfinished cluster") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                return run.exit == .code(4) && run.errors.contains("Stop it, or run: vikdb add node3") ? () : nil
            }
            try setup.administer(String(advice.2))
            #expect(try setup.finish().output.contains("ready: node1, node2, node3"))
        }

        @Test func partialRestoreIsReportedAndCanBeCompleted() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try setup.administer("put key value")
            try setup.administer("backup backup.vik")
            for number in 1...3 { setup.kill("node\(number)") }
            let addresses = (1...3).map { "127.0.0.\($0):\(setup.replicationPort)" }.joined(separator: ",")
            try setup.succeed("vikdb restore backup.vik -cluster \(addresses) -data-dir restored/%")
            try setup.succeed("rm -r node1/data node2 node3; mv restored/1 node1/data")
            try setup.start("node1", "node2", "node3")
            try poll(for: "the names of the empty nodes") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                return run.errors.contains(Self.adviceForTwoLostNodes) ? () : nil
            }
            try poll(for: "a status that does not take the restore for the newest data") {
                let status = try setup.shell.run(". prod/admin.env; vikdb status")
                try #require(!status.errors.contains("restored data"))
                return status.errors.contains("docs/disaster-recovery.md") ? () : nil
            }

            for number in 2...3 {
                setup.kill("node\(number)")
                try setup.succeed("rm -r node\(number)/data; mv restored/\(number) node\(number)/data")
            }
            try setup.start("node2", "node3")
            try setup.finish()
            #expect(try setup.administer("get key").hasPrefix("value"))
        }

        @Test func recoverNamesARestoredMemberByItsAddress() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let addresses = (1...3).map { _ in "127.0.0.1:\(Ports.take())" }
            let run = try CommandShell(node).run(
                """
                vikdb backup backup.vik -timeout 60s
                vikdb restore backup.vik -cluster \(addresses.joined(separator: ",")) -data-dir restored/%
                vikdb recover restored/1 -no-archive -lost \(addresses[1]),\(addresses[2]) -yes-i-lose-what-others-have
                """)
            #expect(run.output.contains("\(addresses[0]) will become the only member"), "\(run.output)\(run.errors)")
        }

        @Test func reinstalledNodesDoNotStartANewCluster() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            for number in 1...3 { setup.kill("node\(number)") }
            try setup.succeed("rm -r node1 node2 node3")
            try setup.start("node1", "node2", "node3")
            #expect(try setup.succeed("cat node?/vikdb.conf | grep -c '^join = '").output == "3\n")
            try setup.succeed("test ! -e node1/data/founders")
            let found = try setup.shell.run("vikdb setup install prod/node1.bundle -into node1 -found")
            #expect(found.errors.contains("has run already"), "\(found.errors)")
        }

        @Test func reinstalledMajorityIsReportedAsMissingData() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            for name in ["node2", "node3"] { setup.kill(name) }
            try setup.succeed("rm -r node2 node3")
            try setup.start("node2", "node3")
            try poll(for: "the advice for a lost majority") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                return run.errors.contains(Self.adviceForTwoLostNodes) ? () : nil
            }
            try poll(for: "the members that node1 knows") {
                let status = try setup.shell.run(". prod/admin.env; vikdb status")
                return status.output.contains("127.0.0.3:\(setup.replicationPort)") ? () : nil
            }
        }

        @Test func finishKeepsWarningAboutAClusterThatHasShrunk() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            #expect(try !setup.finish().errors.contains("tolerates no failure"))
            // A linearizable read makes sure that node1 has the access tokens.
            try setup.administer("scan -endpoints https://127.0.0.1:\(setup.apiPort)")
            for number in 1...3 { setup.kill("node\(number)") }
            try setup.succeed(
                "vikdb recover -config node1/vikdb.conf -no-archive -lost node2,node3 -yes-i-lose-what-others-have")
            try setup.start("node1")
            #expect(try setup.finish().errors.contains("tolerates no failure"))

            for number in 2...3 {
                try setup.succeed("rm -r node\(number)")
                try setup.start("node\(number)")
                try setup.administer("add node\(number) 127.0.0.\(number):\(setup.replicationPort) -learner")
            }
            #expect(try setup.finish().errors.contains("tolerates no failure"))
        }

        @Test func finishFailsWhileTheOldClusterRunsBesideARecoveredOne() throws {
            let setup = try LoopbackSetup()
            func waitForReads(at numbers: ClosedRange<Int>) throws {
                for number in numbers {
                    try setup.administer("scan -endpoints https://127.0.0.\(number):\(setup.apiPort)")
                }
            }
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try waitForReads(at: 1...3)
            for number in 1...3 { setup.kill("node\(number)") }
            try setup.succeed(
                "vikdb recover -config node1/vikdb.conf -no-archive -lost node2,node3 -yes-i-lose-what-others-have")
            // The old members find nobody at their first dial, and then no longer have that member.
            try setup.start("node2", "node3")
            try setup.administer("remove node1 -timeout 60 -endpoints https://127.0.0.2:\(setup.apiPort)")
            try waitForReads(at: 2...3)
            try setup.start("node1")
            try waitForReads(at: 1...3)

            let before = try setup.fingerprint(of: "prod")
            try poll(for: "both clusters") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                try #require(run.exit == .code(4), "\(run.output)")
                return run.errors.contains("belong to different clusters") ? () : nil
            }
            #expect(try setup.fingerprint(of: "prod") == before)
        }

        @Test func reinstalledOnlyMemberWaitsAndAcceptsARestoredStore() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.administer("put key value")
            try setup.administer("backup backup.vik")
            setup.kill("node1")
            try setup.succeed("rm -r node1")
            try setup.start("node1")
            try poll(for: "the advice to mount its disk") {
                try setup.shell.run("vikdb setup finish prod -timeout 1s").errors.contains("disks mounted") ? () : nil
            }
            setup.kill("node1")
            try setup.succeed("rm -r node1/data; vikdb restore backup.vik -data-dir node1/data")
            try setup.start("node1")
            try setup.finish()
            #expect(try setup.administer("get key").hasPrefix("value"))
        }

        @Test func founderWhoseDiskWasEmptiedBeforeTheFirstStartNeedsTheFlag() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.succeed("vikdb setup install prod/node1.bundle -into node1; rm -r node1/data")
            try setup.start("node1")
            try poll(for: "the advice") {
                try setup.shell.run("vikdb setup finish prod -timeout 1s").errors.contains("-found") ? () : nil
            }
            setup.kill("node1")
            try setup.succeed("vikdb setup install prod/node1.bundle -into node1 -found")
            try setup.start("node1")
            try setup.finish()
        }

        @Test func laterBundleReplacesClusterWithJoinAndKeepsOtherAddresses() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.succeed(Self.useSettingsOfVersion7 + "; sed -i '/^cluster =/s/$/,127.0.0.9:1/' node1/vikdb.conf")
            try setup.succeed("vikdb setup add prod 127.0.0.2")
            try setup.start("node2")
            try setup.finish()
            let line = "join = 127.0.0.2:\(setup.replicationPort),127.0.0.9:1\n"
            let install = "vikdb setup install prod/node1.bundle -into node1"
            #expect(try setup.succeed(install).output.contains(line))
            #expect(try setup.succeed("grep -E '^(join|cluster) =' node1/vikdb.conf").output == line)
            #expect(try !setup.succeed(install).output.contains("Changed"))
        }
    }
}
