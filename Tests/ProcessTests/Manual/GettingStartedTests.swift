import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Runs the commands that a new user reads first, against three nodes on free ports.
    @Suite(.needs(.curl, .script)) struct GettingStartedTests {
        /// The part of a page under one heading.
        private struct Section {
            let title: String
            /// Its `bash` blocks.
            var script = ""
            /// The lines of its `text` blocks, which are some of the lines that the script prints.
            var output: [String] = []
        }

        @Test func everyStepOfTheTourPrintsItsDocumentedOutput() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let shell = CommandShell(endpoints: cluster.nodes.map { "http://127.0.0.1:\($0.apiPort)" })
            try #require(mkdir(shell.path("data"), 0o700) == 0)

            let sections = Self.sections(of: "docs/getting-started.md").filter { !$0.script.isEmpty }
            let titles = ["Start a cluster", "Put and get", "Watch", "Lock", "Kill a node", "Undo", "Restore"]
            try #require(sections.map(\.title) == titles)
            for section in sections {
                guard section.title == "Kill a node" else {
                    try Self.check(section, in: shell, against: cluster)
                    continue
                }
                // The reader does this by pressing keys in the terminal of `make run`.
                let leader = try cluster.waitForLeader()
                leader.kill()
                try Self.check(section, in: shell, against: cluster)
                try leader.start()
                try leader.waitUntilReady()
            }
        }

        @Test func theShellExamplesOfTheReadmeSucceed() throws {
            // curl does not retry a write that an election interrupts.
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let shell = CommandShell(endpoints: ["http://127.0.0.1:\(cluster.nodes[0].apiPort)"])
            try #require(symlink(Program.vikdb, shell.path("vikdb")) == 0)

            let sections = Self.sections(of: "README.md").filter { !$0.script.isEmpty }
            try #require(sections.map(\.title) == ["", "Use it with curl"])
            try Self.check(sections[0], in: shell, against: cluster)
            let output = try Self.check(sections[1], in: shell, against: cluster)
            #expect(output.contains(#""value":"aGVsbG8=""#) && output.contains("\nada\n"), "\(output)")
        }

        /// Runs a section, and checks that it prints the documented lines in their order. Returns its output.
        @discardableResult
        private static func check(_ section: Section, in shell: CommandShell, against cluster: ClusterProcess) throws
            -> String
        {
            var script = section.script.replacing("localhost:8090", with: "127.0.0.1:\(Ports.take())")
            for (port, node) in zip([8080, 8082, 8084], cluster.nodes) {
                script = script.replacing("localhost:\(port)", with: "127.0.0.1:\(node.apiPort)")
            }
            // An undo asks for confirmation, and only on a terminal.
            script = script.replacing(/(?m)^vikdb undo .*$/) { "echo y | script -qec '\($0.output)' /dev/null >&2" }
            let run = try shell.run("set -e; trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT\n" + script)
            try #require(run.exit == .code(0), "\(section.title): \(run.output)\(run.errors)")

            var unread = run.output.split(separator: "\n").map { withoutNumbers(String($0)) }[...]
            for line in section.output {
                let index = unread.firstIndex(of: withoutNumbers(line))
                let found = try #require(index, "\(section.title) does not print \(line): \(run.output)")
                unread = unread[(found + 1)...]
            }
            return run.output
        }

        /// Versions and times differ from run to run.
        private static func withoutNumbers(_ line: String) -> String {
            line.replacing(/[0-9]+/, with: "N")
        }

        private static func sections(of page: String) -> [Section] {
            var sections = [Section(title: "")]
            var language: Substring = ""
            let text = TextFile.read(Repository.root + "/" + page)
            for line in text.split(separator: "\n") {
                if line.hasPrefix("```") {
                    language = line.dropFirst(3)
                } else if language == "bash" {
                    sections[sections.count - 1].script += line + "\n"
                } else if language == "text" {
                    sections[sections.count - 1].output.append(String(line))
                } else if line.hasPrefix("## ") {
                    sections.append(Section(title: String(line.dropFirst(3))))
                }
            }
            return sections
        }
    }
}
