import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Runs the blocks of docs/recipes.md in order, in one shell, and compares their output with the page.
    @Suite(.needs(.curl, .git, .jq, .nginx, .node, .pkill)) struct RecipeTests {
        private struct Block {
            var script = ""
            var output = ""
        }

        private static func blocks(in page: Substring) -> [Block] {
            var blocks: [Block] = []
            var language = ""
            for line in page.split(separator: "\n", omittingEmptySubsequences: false) {
                switch line {
                case "```bash":
                    language = "bash"
                    blocks.append(Block())
                case "```text": language = "text"
                case "```": language = ""
                case _ where language == "bash": blocks[blocks.count - 1].script += line + "\n"
                case _ where language == "text": blocks[blocks.count - 1].output += line + "\n"
                default: break
                }
            }
            return blocks
        }

        /// Runs the page's blocks with the API at `port`.
        private static func run(
            _ page: Substring = TextFile.read(Repository.root + "/docs/recipes.md")[...], after setUp: String = "",
            at port: Int
        ) throws {
            let blocks = blocks(in: page)
            try #require(blocks.count >= 2)
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = "-- next"
            let script = blocks.map(\.script).joined(separator: "echo '\(mark)'\n")
                .replacing("localhost:8080", with: "127.0.0.1:\(port)")
            let environment = """
                ln -s \(Program.vikdb.shellQuoted) .; PATH=$PWD:$PATH; export VIKDB_ENDPOINTS=127.0.0.1:\(port)
                export XDG_STATE_HOME=$PWD/state

                """
            TextFile.write(environment + setUp + script, to: directory.path + "/recipes.sh")
            let run = try Finished("/bin/sh", ["-c", "cd \(directory.path) && sh recipes.sh"], within: 180)
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output == blocks.map(\.output).joined(separator: mark + "\n"), "\(run.errors)")
        }

        /// Indexes into ``followersFirst(in:)``. The sample is a follower, where requests have the longest way.
        private static let nodes: [Int] = Repetitions.choose(sample: [0], exhaustive: [0, 1, 2])

        private static func followersFirst(in cluster: ClusterProcess) throws -> [NodeProcess] {
            let leader = try cluster.waitForLeader()
            return cluster.nodes.filter { $0 !== leader } + [leader]
        }

        @Test(arguments: nodes) func everyRecipePrintsItsDocumentedOutput(at node: Int) throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            try Self.run(at: Self.followersFirst(in: cluster)[node].apiPort)
        }

        @Test(arguments: nodes) func everyTokenRecipePrintsItsDocumentedOutput(at node: Int) throws {
            let secured = try SecuredCluster(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(secured) }
            let page = TextFile.read(Repository.root + "/docs/security.md")
            let section = try #require(page.split(separator: "\n## ").first { $0.hasPrefix("Access tokens\n") })
            let port = try Self.followersFirst(in: secured.cluster)[node].apiPort
            let setUp = "ln -s \(secured.rootTokenFile) .\n"
            try Self.run(section, after: setUp, at: port)
        }

        @Test func everyReloadingRecipePrintsItsDocumentedOutput() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let page = TextFile.read(Repository.root + "/docs/reloading.md")
                .replacing("127.0.0.1:8000", with: "127.0.0.1:\(Ports.take())")
            try Self.run(page[...], at: node.process.apiPort)
        }

        /// Clients reach the cluster only through a proxy, configured as in docs/proxies.md.
        @Test func everyRecipeWorksBehindAProxy() throws {
            let cluster = ClusterProcess(flags: ["-forward-writes"] + ClusterProcess.stableLeaderFlags)
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let proxy = try NginxProxy(before: cluster)
            defer { extendLifetime((cluster, proxy)) }
            try Self.run(at: proxy.port)
        }
    }
}
