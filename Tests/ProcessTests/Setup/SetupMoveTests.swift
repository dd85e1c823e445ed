import Testing
import VikTestSupport

extension ProcessTests {
    /// The procedures of docs/members.md that change the inventory.
    @Suite struct SetupMoveTests {
        private let setup: LoopbackSetup

        init() throws {
            setup = try LoopbackSetup()
            try setup.start("node1", "node2", "node3")
            try setup.finish()
            try setup.administer("put key value")
        }

        private func move(_ moves: [(name: String, host: String)], restarting names: [String]) throws {
            var steps = ""
            for move in moves { steps = try setup.succeed("vikdb setup move prod \(move.name) \(move.host)").output }
            #expect(steps.contains("new bundles: \(names.joined(separator: ", ")). Run"), "\(steps)")
            for name in names { setup.kill(name) }
            for name in names { try setup.start(name) }
            try setup.finish()
            let members = try setup.administer("members -json")
            for move in moves { #expect(members.contains("\(move.host):\(setup.replicationPort)"), "\(members)") }
            #expect(try setup.administer("get key").hasPrefix("value"))
            try setup.succeed("! grep -q former prod/inventory.json && ! grep -q new-addresses prod/*.bundle")
        }

        @Test func oneNodeMovesAndMovesBack() throws {
            try move([("node3", "127.0.0.13")], restarting: ["node3"])
            try move([("node3", "127.0.0.3")], restarting: ["node3"])
        }

        @Test func majorityMovesTogether() throws {
            try move([("node1", "127.0.0.11"), ("node2", "127.0.0.12")], restarting: ["node1", "node2", "node3"])
        }

        @Test func moveThatIsCalledOffLeavesTheSettingsAsTheyWere() throws {
            let install = "for n in node1 node2 node3; do vikdb setup install prod/$n.bundle -into $n || exit; done"
            try setup.succeed(install)
            let before = try setup.succeed("grep -v ^join node?/vikdb.conf").output
            try setup.succeed("vikdb setup move prod node2 127.0.0.12 && ! grep -q new-addresses prod/node1.bundle")
            try setup.succeed("vikdb setup move prod node3 127.0.0.13 && \(install)")
            let steps = try setup.succeed("vikdb setup move prod node2 127.0.0.2").output
            #expect(steps.contains("Called off") && steps.contains("node1.bundle"), "\(steps)")
            try setup.succeed("vikdb setup move prod node3 127.0.0.3 && \(install)")
            #expect(try setup.succeed("grep -v ^join node?/vikdb.conf").output == before)
        }

        @Test func nodeThatIsMovedToAPortInUseWaitsForTheCorrection() throws {
            // The outcome is unknown if the leader changes meanwhile.
            func move(to port: Int) throws {
                try poll(for: "the move to port \(port)") {
                    let run = try setup.shell.run(". prod/admin.env; vikdb add node3 127.0.0.3:\(port) -timeout 60s")
                    return run.exit == .code(0) ? () : nil
                }
            }
            try move(to: setup.apiPort)
            try poll(for: "the warning") { setup.nodes["node3"]?.errors.contains("is in use") == true ? () : nil }
            try move(to: setup.replicationPort)
            try setup.finish()
        }

        @Test(arguments: ["node3 127.0.0.2", "node9 127.0.0.9"]) func impossibleMoveChangesNothing(words: String) throws
        {
            let before = try setup.fingerprint(of: "prod")
            #expect(try setup.shell.run("vikdb setup move prod \(words)").exit == .code(64))
            #expect(try setup.fingerprint(of: "prod") == before)
        }

        @Test func onlyANodeThatHasNotJoinedCanBeCancelled() throws {
            try setup.succeed("vikdb setup add prod 127.0.0.4 -replace node2")
            #expect(try setup.shell.run("vikdb setup finish prod -cancel node2").exit == .code(64))
            let run = try setup.succeed("vikdb setup finish prod -cancel node4 -timeout 100s")
            #expect(run.output.contains("node1, node2, node3 and all links"), "\(run.output)")
        }

        @Test func anotherClusterIsRecordedOnlyWhenItIsAdopted() throws {
            try setup.succeed("sed -i 's/\"id\" : \"/&0/' prod/inventory.json")
            #expect(try setup.shell.run("vikdb setup finish prod -timeout 100s").errors.contains("is neither the one"))
            try setup.administer("token create app -allow metrics")
            let adoption = try setup.succeed("vikdb setup finish prod -adopt -timeout 100s")
            #expect(adoption.errors.contains("vikdb token delete app") && !adoption.errors.contains("open"))
            try setup.finish()
        }
    }
}
