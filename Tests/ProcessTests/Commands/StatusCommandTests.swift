import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The output of `vikdb status` and `vikdb top`, including while nodes are down.
    @Suite(.needs(.script)) struct StatusCommandTests {
        /// A member's row, without styling.
        private static func row(of node: NodeProcess, in table: String) -> Substring {
            table.split(separator: "\n").first { $0.hasPrefix(node.nodeName) } ?? ""
        }

        private static func status(_ node: NodeProcess) throws -> Finished {
            try Finished(Program.vikdb, ["status", "-endpoints", "\(node.host):\(node.apiPort)"])
        }

        @Test func statusShowsUnknownForUnreachableMembers() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let first = try cluster.waitForLeader()
            let others = cluster.nodes.filter { $0 !== first }
            for columns in [60, 80, 200] { try topFits(columns: columns, others[0]) }

            // The next leader has never heard from the dead node, so it cannot know its lag.
            try cluster.moveOffice(to: first)
            others[0].kill()
            let text = try poll(for: "another leader") { () throws -> String? in
                // A transfer fails if it takes longer than the shortest election timeout.
                if others[1].status()?.isLeader == false {
                    _ = try others[1].administer("POST", "leader?forward=true")
                }
                let text = try Self.status(others[1]).output
                return Self.row(of: others[1], in: text).contains("leader")
                    && Self.row(of: others[0], in: text).contains("over ") ? text : nil
            }
            let row = Self.row(of: others[0], in: text).split(separator: " ", omittingEmptySubsequences: true)
            #expect(row[2] == "unknown", "\(text)")
            try poll(for: "the silence to be noticed") {
                try Self.row(of: others[0], in: Self.status(others[1]).output).contains("follower") ? nil : ()
            }

            // The last survivor does not know the state of the others.
            others[1].kill()
            let last = try poll(for: "the end of the leadership") {
                let status = try Self.status(first)
                return status.exit == .code(4) ? status : nil
            }
            #expect(last.errors.contains("no leader"))
            for node in others {
                let row = Self.row(of: node, in: last.output)
                #expect(row.contains("unknown") && !row.contains("follower"), "\(last.output)")
            }
        }

        @Test func founderThatNeverStartedIsListedWithoutABlankName() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            let absent = try #require(cluster.replicationAddresses.split(separator: ",").last)
            for node in cluster.nodes.dropLast() { try node.start(adding: ["-bootstrap-without", String(absent)]) }
            let node = cluster.nodes[0]
            let row = try poll(for: "the absent founder's row") {
                try Self.status(node).output.split(separator: "\n").first { $0.hasSuffix(absent) }
            }
            #expect(row.hasPrefix("unknown "), "\(row)")
            let members = try Finished(Program.vikdb, ["members", "-endpoints", "\(node.host):\(node.apiPort)"])
            #expect(members.output.split(separator: "\n").contains(absent), "\(members.output)")
        }

        /// Nothing wraps and nothing scrolls, or parts of earlier tables would stay on the screen.
        private func topFits(columns: Int, _ node: NodeProcess) throws {
            let rows = 4
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let top = "exec \(Program.vikdb.shellQuoted) top -endpoints \(node.host):\(node.apiPort)"
            let terminal = try ChildProcess(
                "/usr/bin/env",
                [
                    "script", "--quiet", "--flush", "--command", "stty cols \(columns) rows \(rows); \(top)",
                    directory.path + "/seen",
                ],
                logs: directory.path + "/top")
            defer { terminal.kill() }
            let screens = try poll(for: "two tables") {
                let screens = TextFile.read(directory.path + "/seen").split(separator: "\u{1B}[H").dropFirst()
                return screens.count > 2 ? screens.dropLast() : nil
            }
            for screen in screens {
                let lines = screen.replacing(/\u{1B}\[[0-9;]*[A-Za-z]/, with: "").split(whereSeparator: \.isNewline)
                try #require(lines.count == rows - 1 && lines[1].contains("WRITES/S"), "\(lines)")
                #expect(lines.allSatisfy { $0.count <= columns }, "\(lines)")
                #expect(lines[1].contains("DISK FREE") == (columns > 60) && lines[1].contains("P50") == (columns > 80))
            }
        }
    }
}
