import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Runs the blocks of docs/recipes.md in order, in one shell, and compares their output with the page.
    @Suite struct RecipeTests {
        private struct Block {
            var script = ""
            var output = ""
        }

        private static func blocks() -> [Block] {
            var blocks: [Block] = []
            var language = ""
            for line in TextFile.read(Repository.root + "/docs/recipes.md").split(
                separator: "\n", omittingEmptySubsequences: false)
            {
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
        private static func run(at port: Int) throws {
            let blocks = blocks()
            try #require(blocks.count >= 6)
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = "-- next"
            let script = blocks.map(\.script).joined(separator: "echo '\(mark)'\n")
                .replacing("localhost:8080", with: "127.0.0.1:\(port)")
            TextFile.write(script, to: directory.path + "/recipes.sh")
            let run = try Finished("/bin/sh", ["-c", "cd \(directory.path) && sh recipes.sh"], within: 60)
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output == blocks.map(\.output).joined(separator: mark + "\n"), "\(run.errors)")
        }

        @Test(arguments: [0, 1, 2]) func everyRecipePrintsItsDocumentedOutput(at node: Int) throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            try Self.run(at: cluster.nodes[node].apiPort)
        }

        /// Clients reach the cluster only through a proxy, configured as in docs/operations.md.
        @Test func everyRecipeWorksBehindAProxy() throws {
            let cluster = ClusterProcess(flags: ["-forward-writes"])
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let proxy = try NginxProxy(before: cluster)
            defer { extendLifetime((cluster, proxy)) }
            try Self.run(at: proxy.port)
        }
    }
}
