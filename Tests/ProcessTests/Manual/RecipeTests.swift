import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Runs the examples and the blocks of the manual, and compares their output with what they document.
    @Suite(.needs(.curl, .git, .jq, .nginx, .pkill)) struct RecipeTests {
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
        private static func run(_ page: Substring, after setUp: String = "", at port: Int) throws {
            let blocks = blocks(in: page)
            try #require(blocks.count >= 2)
            try run(blocks, after: setUp, at: port)
        }

        private static func runCurlRecipes(at port: Int) throws {
            try run([Block(script: Example.curlRecipes.text, output: Example.curlRecipes.output)], at: port)
        }

        private static func run(_ blocks: [Block], after setUp: String = "", at port: Int) throws {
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
            try Self.runCurlRecipes(at: Self.followersFirst(in: cluster)[node].apiPort)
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
            try Self.run(TextFile.read(Repository.root + "/docs/reloading.md")[...], at: node.process.apiPort)
        }

        /// Runs a script beside a copy of an example.
        private static func run(_ script: String, with example: String) throws -> Finished {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let text = Example(example).text.replacing("127.0.0.1:8000", with: "127.0.0.1:\(Ports.take())")
                .replacing("localhost:8080", with: "127.0.0.1:\(node.process.apiPort)")
            TextFile.write(text, to: shell.path(example))
            return try shell.run("chmod +x \(example)\n" + script)
        }

        @Test func nginxIsReloadedOnceForEachDeploymentAndUndo() throws {
            let script = """
                deploy() { vikdb sync site web/ -delete -trim >sync.log; }
                await() { until [ "$(grep -c loaded reloads)" = "$1" ] && [ -s nginx.pid ]; do sleep 0.1; done; }
                mkdir site; echo 10.0.0.1:80 >site/a; echo 10.0.0.2:80 >site/b; deploy
                : >reloads; vikdb watch -state web/ -limit 3 -- ./render-nginx.sh >reloads &
                await 1; mv site/a site/c; echo 10.0.0.2:81 >site/b; deploy
                await 2; eval "$(sed -n 's/^To take this back: //p' sync.log) -yes" >/dev/null
                wait; cat reloads; nginx -p "$PWD" -e error.log -c nginx.conf -s stop
                """
            let run = try Self.run(script, with: "render-nginx.sh")
            let first = "loaded server 10.0.0.1:80; server 10.0.0.2:80;\n"
            #expect(run.output == first + "loaded server 10.0.0.2:81; server 10.0.0.1:80;\n" + first, "\(run.errors)")
        }

        @Test func programIsRestartedWithItsVariablesAsText() throws {
            let script = #"""
                vikdb put env/GREETING hello >/dev/null
                vikdb watch -state env/ -limit 2 -- ./restart-with-environment.sh &
                until [ -s app.log ]; do sleep 0.1; done
                vikdb put env/GREETING "it's \$HOME" >/dev/null; wait
                until [ "$(wc -l <app.log)" = 2 ]; do sleep 0.1; done
                cat app.log; kill "$(cat app.pid)"
                """#
            let run = try Self.run(script, with: "restart-with-environment.sh")
            #expect(run.output == "started with hello\nstarted with it's $HOME\n", "\(run.errors)")
        }

        @Test func curlLoopPrintsEachNewStateOfAFolder() throws {
            let script = """
                timeout 100 ./follow-folder.sh >states &
                await() { until grep -qs "$1" states; do sleep 0.1; done; }
                await '{}'; vikdb put app/mode live >/dev/null; await live; kill $!; cat states
                """
            let run = try Self.run(script, with: "follow-folder.sh")
            #expect(run.output == "{}\n{\"app/mode\":\"live\"}\n", "\(run.errors)")
        }

        /// Clients reach the cluster only through a proxy, configured by deploy/proxies/nginx.conf.
        @Test func everyRecipeWorksBehindAProxy() throws {
            let cluster = ClusterProcess(flags: ["-forward-writes"] + ClusterProcess.stableLeaderFlags)
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let proxy = try NginxProxy(before: cluster)
            defer { extendLifetime((cluster, proxy)) }
            try Self.runCurlRecipes(at: proxy.port)
        }

        /// Runs a script in `sh`, with the functions of the curl recipes.
        private static func runWithFunctions(_ script: String, at port: Int) throws -> Finished {
            let shell = CommandShell(endpoints: ["127.0.0.1:\(port)"])
            defer { extendLifetime(shell) }
            let functions = Example.curlRecipes.functions
            TextFile.write("node=127.0.0.1:\(port)\n" + functions + script, to: shell.path("recipe.sh"))
            return try shell.run("timeout 100 sh recipe.sh")
        }

        /// Each of a function's requests in turn goes to a node that is down, or to one that has no majority.
        @Test(arguments: [false, true]) func functionReturnsTwoIfAnyRequestFails(isRunning: Bool) throws {
            let node = try SingleNode()
            let cluster = ClusterProcess(flags: ["-request-wait", "300"])
            defer { extendLifetime((node, cluster)) }
            let failing = cluster.nodes[0]
            if isRunning {
                try failing.start()
                try failing.waitUntilServing()
            }
            let script = """
                vikdb put queue/1 job >/dev/null; vikdb put jobs/1 job >/dev/null
                curl() {
                  case "$*" in
                    *"$part"*) command curl "$@" --connect-to ::127.0.0.1:\(failing.apiPort) --retry 0 ;;
                    *) command curl "$@" ;;
                  esac
                }
                try() { part=$1; shift; "$@"; status=$?; [ $status = 2 ] || echo "$* at $part: $status"; }
                try /raw/ read_key queue/1
                try /raw/ increment visits
                try /raw/ lock backup me
                try /lease grant 5
                try /lease renew 1
                try /kv/range take
                try /raw/ take
                try DELETE take
                try /kv/range claim
                try /raw/ claim
                try /raw/ allow ada 2 60
                echo done
                """
            let run = try Self.runWithFunctions(script, at: node.process.apiPort)
            #expect(run.output == "done\n", "\(run.errors)")
        }

        @Test(arguments: ["taken by", "empty", "nothing to do", "throttled"])
        func nodeThatIsDownIsNotTakenForAnAnswer(answer: String) throws {
            let block = try #require(Example.curlRecipes.steps.first { $0.contains("echo \"" + answer) })
            // Such a loop would wait for the node.
            let script = String(block).replacing("until claim;", with: "until true;")
            let run = try Self.runWithFunctions(script, at: Ports.take())
            #expect(!run.output.contains(answer) && run.errors.contains("curl: (7)"), "\(run.output)\(run.errors)")
        }

        /// A node gives such a page after very many deleted keys.
        @Test(arguments: [("take", "queue/", "job\n"), ("claim", "jobs/", "jobs/1\n")])
        func consumerReadsBeyondAnEmptyPage(call: String, prefix: String, output: String) throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let script = """
                vikdb put \(prefix)1 job >/dev/null
                curl() {
                  case "$*" in
                    *prefix=*) echo '{"items":[],"index":1,"more":true,"next_path":"/kv/range?start=\(prefix)"}' ;;
                    *) command curl "$@" ;;
                  esac
                }
                \(call)
                """
            let run = try Self.runWithFunctions(script, at: node.process.apiPort)
            #expect(run.output == output, "\(run.errors)")
        }

        @Test func valueThatBeginsWithAnAtSignIsNotAFileName() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let script = "write_key k @recipe.sh 'If-None-Match: *'; read_key k"
            let run = try Self.runWithFunctions(script, at: node.process.apiPort)
            #expect(run.output == "200@recipe.sh", "\(run.errors)")
        }

        /// A block of the manual for a node at `port`, and an archive in the current directory.
        private static func block(containing part: String, of page: String, at port: Int) throws -> String {
            let drill = "set -- archive shop/\n" + TextFile.read(Repository.root + "/deploy/restore-drill.sh")
            return try (page == "restore-drill.sh" ? drill : ManualPage(page).block(containing: part))
                .replacing("localhost:8080", with: "127.0.0.1:\(port)")
                .replacing("localhost:8090", with: "127.0.0.1:\(Ports.take())")
                .replacing("/var/lib/private/vikdb-backup/", with: "")
                .replacing("/var/lib/vikdb", with: "data")
        }

        /// The backups are cut short, the directory `site` is no repository, and ssh loses its connection at the end.
        @Test(arguments: [
            ("backups.md", "vikdb export archive"), ("backups.md", "-data-dir restored"), ("restore-drill.sh", ""),
            ("etcd.md", "vikdb export backup.vik"), ("reloading.md", "current-release"),
            ("disaster-recovery.md", "restore now.vik"), ("disaster-recovery.md", "sudo tar"),
        ])
        func blockFailsAndStoresNothingIfItsSourceFails(page: String, part: String) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let setUp = """
                mkdir -p site archive data/wal data/sstables; echo 10.0.0.1:80 >site/b; echo 'gitdir: none' >site/.git
                vikdb backup - | head -c -1 | tee now.vik >backup.vik
                sudo() { "$@"; }; systemctl() { :; }; ssh() { tar -c archive; return 255; }; export -f sudo ssh
                """
            let block = try Self.block(containing: part, of: page, at: node.process.apiPort)
            let run = try shell.run(setUp + block)
            #expect(run.exit != .code(0) && !run.output.contains("imported"), "\(run.output)\(run.errors)")
            #expect(try shell.run("vikdb scan -count").output == "0\n")
        }

        @Test func failedBackupDoesNotVerifyAnEarlierFile() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let block = try Self.block(containing: "-verify backup.vik", of: "backups.md", at: node.process.apiPort)
            #expect(try shell.run(block).exit == .code(0))
            node.process.kill()
            let run = try shell.run(block.replacing(" -endpoints", with: " -timeout 1s -endpoints"))
            #expect(run.exit != .code(0) && run.output == "", "\(run.output)")
        }

        @Test func drillShowsTheRestoredKeysAndLeavesNothingBehind() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            try shell.run("vikdb put shop/open yes; vikdb backup archive")
            let block = try Self.block(containing: "", of: "restore-drill.sh", at: node.process.apiPort)
            let run = try shell.run(block)
            #expect(run.exit == .code(0) && run.output.hasSuffix("shop/open\tyes\n"), "\(run.output)\(run.errors)")
            #expect(try shell.run("ls -d drill*").output == "")

            let second = try shell.run("mkdir drill; echo kept >drill/other\n" + block)
            #expect(try second.exit != .code(0) && shell.run("cat drill/other").output == "kept\n")
        }
    }
}
