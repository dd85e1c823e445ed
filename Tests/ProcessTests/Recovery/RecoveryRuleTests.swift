import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb recover` beside nodes that have `-cluster`, as in containers.
    @Suite(.needs(.curl)) struct RecoveryRuleTests {
        private static let yes = " -yes-i-lose-what-others-have"

        private let shell = CommandShell()
        private let apis = Ports.take(4).map { "127.0.0.1:\($0)" }
        private let peers = Ports.take(4).map { "127.0.0.1:\($0)" }

        /// Nodes 0 to 2 are the founders, and node 3 is a spare.
        init() {
            for node in 0..<4 {
                let settings = """
                    node-id = node\(node)
                    data-dir = \(shell.path("data\(node)"))
                    addr = \(apis[node])
                    advertise-replication = \(peers[node])
                    cluster = \(node < 3 ? peers.prefix(3).joined(separator: ",") : peers[node])
                    """
                TextFile.write(settings, to: shell.path("\(node).conf"))
            }
        }

        private func start(_ node: Int) throws -> ChildProcess {
            try shell.start("node\(node)", "exec vikdb -config \(node).conf")
        }

        @discardableResult
        private func succeed(_ script: String) throws -> String {
            let run = try shell.run(script)
            try #require(run.exit == .code(0), "\(script): \(run.output)\(run.errors)")
            return run.output
        }

        @discardableResult
        private func ask(_ node: Int, _ command: String) throws -> String {
            try succeed("vikdb \(command) -timeout 100s -endpoints \(apis[node])")
        }

        private func wait(for text: String, from script: String) throws {
            var output = ""
            try poll(everyMilliseconds: 100, for: "\(text) in \(output)") {
                output = try shell.run("exec 2>&1; " + script).output
                return output.contains(text) ? () : nil
            }
        }

        /// Returns once every node has `key = value`.
        private func startCluster(writing value: String = "first") throws -> [ChildProcess] {
            let nodes = try (0..<3).map(start)
            try ask(0, "put key \(value)")
            for node in 0..<3 { try ask(node, "get key") }
            return nodes
        }

        /// Returns once the survivor knows no leader. Until then, it rejects the empty stores of other members.
        private func killAllButFirst(of nodes: [ChildProcess]) throws {
            for node in nodes.dropFirst() { node.kill() }
            try wait(for: "no leader is known", from: "curl -s \(apis[0])/readyz")
        }

        /// The machine gets a new member, or one whose own machine is lost.
        @Test(arguments: ["node3 -learner", "node2"])
        func addingTheMachineOfADrillRetiresNobody(member: String) throws {
            var nodes = try startCluster()
            try ask(0, "backup backup.vik")
            for node in nodes { node.kill() }
            let plan = try succeed(
                "vikdb recover -config 3.conf -archive backup.vik -lost node0,node1,node2" + Self.yes)
            #expect(plan.contains("may not retire"), "\(plan)")
            nodes = try startCluster() + [start(3)]
            nodes.remove(at: 2).kill()
            try ask(0, "add \(member) \(peers[3])")
            for node in 0..<2 { try wait(for: "may be a drill", from: "cat node\(node).err") }
            try wait(for: "may be a drill", from: "vikdb status -endpoints \(apis[0])")
            try ask(1, "put key second")
            #expect(nodes.allSatisfy { $0.ended == nil })
        }

        @Test func emptyFoundersThatWaitedThroughARecoveryJoinOnceTheyAreAdded() throws {
            var nodes = try startCluster()
            defer { extendLifetime(nodes) }
            try killAllButFirst(of: nodes)
            try succeed("rm -r data1 data2")
            for node in 1...2 {
                nodes[node] = try start(node)
                try wait(for: "the cluster has data", from: "curl -s \(apis[node])/readyz")
            }
            nodes[0].kill()
            try wait(
                for: "-join \(peers[0])", from: "vikdb recover -config 0.conf -no-archive -lost node1,node2" + Self.yes)
            nodes[0] = try start(0)
            for node in 1...2 {
                try ask(0, "add node\(node) \(peers[node])")
                try wait(for: "first", from: "curl -s \(apis[node])/raw/key")
            }
        }

        @Test func emptyFounderJoinsARecoveredNodeThatItHasNeverDialled() throws {
            var nodes = try startCluster()
            defer { extendLifetime(nodes) }
            try ask(0, "backup backup.vik")
            try killAllButFirst(of: nodes)
            try succeed("rm -r data1")
            nodes[1] = try start(1)
            try wait(for: "the cluster has data", from: "curl -s \(apis[1])/readyz")
            nodes[0].kill()
            try succeed("vikdb recover -config 3.conf -archive backup.vik -lost node0,node1,node2" + Self.yes)
            nodes.append(try start(3))
            try ask(3, "add node1 \(peers[1])")
            try wait(for: "first", from: "curl -s \(apis[1])/raw/key")
        }

        @Test(.needs(.script)) func memberThatReturnsDuringTheConfirmationPreventsTheRecovery() throws {
            for node in try startCluster() { node.kill() }
            let recovery = try shell.start(
                "recover",
                """
                mkfifo keys
                exec script -qefc 'vikdb recover -config 0.conf -no-archive -lost node1,node2' /dev/null <>keys
                """)
            try wait(for: "lost for good, type", from: "cat recover.out")
            let returned = try start(1)
            defer { returned.kill() }
            try wait(for: "node1", from: "curl -s \(apis[1])/cluster/status")
            try succeed("echo lose what others have >keys")
            #expect(try recovery.wait() == .code(1))
            #expect(recovery.output.contains("nothing was changed"), "\(recovery.output)")
        }

        /// Both histories usually reach the same terms, so that only their entries differ.
        @Test(arguments: [
            ("-no-archive -lost node1,node2", "later"), ("-archive archive -lost node0,node1,node2", "lost"),
        ])
        func operatorChoosesBetweenALogAndAnArchiveThatDiffer(flags: String, value: String) throws {
            for node in try startCluster() { node.kill() }
            try succeed("mkdir old && cp -a data? old")
            var nodes = try startCluster()
            let archiver = try shell.start("archiver", "exec vikdb backup -follow archive -endpoints \(apis[0])")
            try wait(for: "Zmlyc3Q=", from: "vikdb export archive")
            try ask(0, "put key lost")
            try wait(for: "bG9zdA==", from: "vikdb export archive")
            for process in nodes + [archiver] { process.kill() }
            try succeed("rm -r data? && mv old/* .")
            nodes = try startCluster()
            for _ in 0..<30 { try ask(0, "put key later") }
            try ask(0, "get key")
            for node in nodes { node.kill() }

            let run = try shell.run("vikdb recover -config 0.conf -archive archive -lost node1,node2" + Self.yes)
            #expect(run.exit == .code(1) && run.errors.contains("different entries"), "\(run.output)\(run.errors)")
            try succeed("vikdb recover -config 0.conf " + flags + Self.yes)
            let node = try start(0)
            defer { node.kill() }
            #expect(try ask(0, "get key").hasPrefix(value))
        }

        @Test func recoveredNodeListensAtTheAddressThatRecoverPrints() throws {
            for node in try startCluster() { node.kill() }
            try succeed("sed -i 's/^advertise-replication.*/advertise-replication = \(peers[3])/' 0.conf")
            try succeed("sed -i 's/^cluster.*/join = \(peers[1])/' 0.conf")
            let plan = try succeed("vikdb recover -config 0.conf -no-archive -lost node1,node2" + Self.yes)
            #expect(plan.contains("-join \(peers[0])") && !plan.contains("may not retire"), "\(plan)")
            let node = try start(0)
            defer { node.kill() }
            try wait(for: peers[0], from: "curl -s \(apis[0])/cluster/members")
        }

        @Test(.needs(.namespaces)) func retiredStoreCanBeMovedOffAMountPoint() throws {
            for node in try startCluster() { node.kill() }
            try succeed("mv data0/wal/store-id{,.retired}; vikdb -config 0.conf 2>&1 | grep -o 'sh -c .*' >move")
            try succeed("unshare --mount sh -c 'mount --bind data0/wal data0/wal && sh move'")
            #expect(try succeed("find data0/wal data0/sstables -mindepth 1") == "")
            try succeed("vikdb check data0/retired-*")
        }

        @Test func hardStateThatIsOlderThanTheLogIsReportedAsDamage() throws {
            for node in try startCluster() { node.kill() }
            try succeed("cp data0/wal/hard-state .")
            for node in try startCluster() { node.kill() }
            let run = try shell.run("cp hard-state data0/wal; vikdb -config 0.conf")
            #expect(run.exit == .code(1) && run.errors.contains("its hard state is at term"), "\(run.errors)")
        }

        @Test func clientsAreToldWhichFounderIsMissing() throws {
            let nodes = try [start(0), start(1)]
            defer { extendLifetime(nodes) }
            try wait(for: "waiting for \(peers[2])", from: "curl -s -X PUT -d value \(apis[0])/raw/key")
        }
    }
}
