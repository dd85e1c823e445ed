import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct SetupFinishTests {
        @Test func finishNamesTheMissingNodeAndSucceedsOnceItRuns() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2")
            let early = try setup.shell.run("vikdb setup finish prod -timeout 1s")
            #expect(early.exit == .code(4))
            #expect(early.errors.contains("node3: cannot connect"), "\(early.errors)")
            #expect(try setup.shell.run("vikdb setup add prod 127.0.0.4").exit == .code(1))

            try setup.start("node3")
            // The environment is that of another cluster.
            try setup.succeed("VIKDB_TOKEN=a.b VIKDB_ENDPOINTS=127.0.0.1:1 vikdb setup finish prod -timeout 100s")
            #expect(try setup.administer("token self") == "admin\tadmin\n")
            let anonymous = try setup.shell.run(". prod/admin.env; VIKDB_TOKEN_FILE= vikdb get key -timeout 60s")
            #expect(anonymous.exit == .code(5), "\(anonymous.errors)")
        }

        @Test func adviceForAFounderThatMovedBeforeItsFirstStartWorksAsPrinted() throws {
            let setup = try LoopbackSetup()
            try setup.succeed(
                """
                for n in node1 node2 node3; do vikdb setup install prod/$n.bundle -into $n; done
                echo 'bootstrap-without = 127.0.0.3:\(setup.replicationPort)' | tee -a node1/vikdb.conf node2/vikdb.conf
                """)
            try setup.start("node1", "node2")
            try poll(for: "the members in the inventory") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s; grep founder prod/inventory.json")
                return run.exit == .code(1) ? () : nil
            }
            try setup.succeed("vikdb setup move prod node3 127.0.0.13")
            try setup.start("node3")

            let advice = try poll(for: "the advice") {
                let run = try setup.shell.run("vikdb setup finish prod -timeout 1s")
                return run.errors.firstMatch(of: /(vikdb remove .+) && (vikdb add node3 .+)/)
            }
            try setup.succeed("\(advice.1) -timeout 60s; \(advice.2) -timeout 60s")
            #expect(try setup.finish().output.contains("ready: node1, node2, node3"))
        }

        @Test func clusterIsClosedBeforeFinishWhichClosesItAgainIfItWasOpened() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            let flags = "-endpoints https://127.0.0.1:\(setup.apiPort) -tls-ca-file prod/ca.pem -timeout 60s"
            #expect(try setup.shell.run("vikdb token create early -allow admin \(flags)").exit == .code(5))
            try setup.succeed("vikdb token mode off -token-file prod/root.token \(flags)")
            try setup.succeed("vikdb put key value \(flags); vikdb token create early -allow admin \(flags)")
            let run = try setup.finish()
            #expect(run.output.contains("has keys already") && run.output.contains("was open"))
            #expect(run.errors.contains("vikdb token delete early") && !run.errors.contains("delete admin"))
        }

        @Test func outdatedInventoryAdoptsTheMembersThatItLacks() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.succeed("cp -a prod earlier; vikdb setup add prod 127.0.0.2")
            try setup.start("node2")
            try setup.finish()
            try setup.succeed("vikdb setup finish earlier -timeout 100s; cmp {earlier,prod}/inventory.json")
        }

        @Test func finishCanPresentAClientCertificate() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.succeed(
                """
                vikdb setup install prod/node1.bundle -into node1
                echo "tls-client-ca-file = $PWD/prod/ca.pem" >> node1/vikdb.conf
                """)
            try setup.start("node1")
            let flags = "-tls-cert-file node1/node.pem -tls-key-file node1/node.key"
            try setup.succeed("vikdb setup finish prod -timeout 100s \(flags)")
            #expect(try setup.administer("token mode \(flags)") == "enforce\n")
        }

        @Test func interruptedFinishKeepsItsAdminToken() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.succeed("cp prod/inventory.json unfinished")
            try setup.finish()
            try setup.administer("token mode off")
            try setup.succeed("cp prod/admin.token first; cp unfinished prod/inventory.json; rm prod/admin.env")
            try setup.finish()
            try setup.succeed("cmp first prod/admin.token")
            #expect(try setup.administer("token mode") == "enforce\n")
        }

        @Test func repeatedFinishUndoesNoChangeOfTokensButWarns() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.administer("token create other -allow admin")
            try setup.administer("token mode observe")
            try setup.administer("token delete admin")
            let again = try setup.finish()
            #expect(again.errors.contains("open to any client"), "\(again.errors)")
            #expect(again.errors.contains("holds no valid token"))
            #expect(try setup.administer("token mode -token-file prod/root.token") == "observe\n")
        }

        @Test func finishNeverBringsBackARemovedMember() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.succeed("vikdb setup add prod 127.0.0.2; cp prod/inventory.json planned")
            try setup.start("node2")
            try setup.finish()
            #expect(try setup.administer("members") == "node1\nnode2\n")

            try setup.administer("remove node2")
            let notice = "node2 at 127.0.0.2:\(setup.replicationPort) is no longer a member. Keep it off"
            #expect(try setup.finish().output.contains(notice))
            #expect(try setup.administer("members") == "node1\n")

            // As if finish had been interrupted just after adding it.
            let interrupted = try setup.shell.run("cp planned prod/inventory.json; vikdb setup finish prod -timeout 2s")
            #expect(interrupted.exit == .code(4))
            #expect(try setup.administer("members") == "node1\n")
        }

        @Test func nodeIsReplacedOnlyOnceItsSuccessorRuns() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try setup.administer("put key value")
            let unasked = try setup.shell.run("vikdb setup add prod 127.0.0.2")
            #expect(unasked.errors.contains("-replace node2"), "\(unasked.errors)")

            // The first host is a typo, and the second is the old node's own.
            try setup.succeed("vikdb setup add prod 127.0.0.22 -replace node2")
            try setup.succeed("vikdb setup add prod 127.0.0.2 -replace node4")
            let early = try setup.shell.run("vikdb setup finish prod -timeout 1s")
            #expect(early.exit == .code(4))
            #expect(try setup.administer("members") == "node1\nnode2\nnode3\n")

            setup.kill("node2")
            try setup.start("node5")
            #expect(try setup.finish().output.contains("Removed node2.\n"))
            #expect(try setup.administer("members") == "node1\nnode3\nnode5\n")
            #expect(try setup.administer("get key -endpoints https://127.0.0.2:\(setup.apiPort)").hasPrefix("value"))
        }

        @Test func interruptedReplacementStillReportsTheRemovedMember() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.succeed("vikdb setup add prod 127.0.0.2 -replace node1")
            try setup.succeed("cp prod/inventory.json planned")
            try setup.start("node2")
            try setup.finish()
            setup.kill("node1")

            // As if finish had never learned that the removal succeeded.
            try setup.succeed("cp planned prod/inventory.json")
            #expect(try setup.finish().output.contains(/node1 at \S+ is no longer a member/))
        }

        @Test func runningNodeIsNotRemovedWhileALinkIsDown() throws {
            let setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try setup.succeed("vikdb setup add prod 127.0.0.4 -replace node2")
            setup.kill("node3")
            try setup.start("node4")
            let waiting = try setup.shell.start("finish", "exec vikdb setup finish prod -timeout 100s")
            defer { waiting.kill() }
            try poll(for: "the postponed removal") { waiting.errors.contains("node2 stays a member") ? () : nil }
            #expect(try setup.administer("members") == "node1\nnode2\nnode3\nnode4\n")

            try setup.start("node3")
            #expect(try waiting.wait() == .code(0), "\(waiting.errors)")
            #expect(try setup.administer("members") == "node1\nnode3\nnode4\n")
        }

        @Test func memberAddedByHandIsNotTakenForAPlannedNode() throws {
            let setup = try LoopbackSetup(hosts: "127.0.0.1")
            try setup.start("node1")
            try setup.finish()
            try setup.administer("add node2 127.0.0.9:\(setup.replicationPort)")
            try setup.succeed("vikdb setup add prod 127.0.0.2 -replace node1")
            let run = try setup.shell.run("vikdb setup finish prod -timeout 100s")
            #expect(run.exit == .code(1))
            #expect(run.errors.contains("another node2, at 127.0.0.9"), "\(run.errors)")
        }
    }
}
