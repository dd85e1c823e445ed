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
            try #require(blocks.count >= 6)
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let mark = "-- next"
            let script = blocks.map(\.script).joined(separator: "echo '\(mark)'\n")
                .replacing("localhost:8080", with: "127.0.0.1:\(port)")
            TextFile.write(setUp + script, to: directory.path + "/recipes.sh")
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

        @Test(arguments: [0, 1, 2]) func everyTokenRecipePrintsItsDocumentedOutput(at node: Int) throws {
            let secured = try SecuredCluster()
            defer { extendLifetime(secured) }
            let page = TextFile.read(Repository.root + "/docs/security.md")
            let section = try #require(page.split(separator: "\n## ").first { $0.hasPrefix("Tokens\n") })
            let port = secured.cluster.nodes[node].apiPort
            let setUp = """
                ln -s \(Program.vikdb) \(secured.rootTokenFile) .; PATH=$PWD:$PATH; export VIKDB_ENDPOINTS=127.0.0.1:\(port)

                """
            try Self.run(section, after: setUp, at: port)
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
