import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The programs in `clients/examples`, each of which adds 1 to the same counter for every line of input.
    @Suite(.needs(.node, .go, .javac)) struct LanguageExampleTests {
        private static let folder = Repository.root.shellQuoted + "/clients/examples"
        private static let commands = [
            "node": "node \(folder)/example.mjs", "go": "./example", "java": "java \(folder)/VikDB.java",
        ]

        /// Feeds a program a few lines at a time until the file `stop` exists, and ends its input at `quit`.
        private static func script(_ name: String, _ command: String) -> String {
            """
            : >\(name).sent
            {
                until [ -e stop ]; do
                    pending=$(($(wc -l <\(name).sent) - $(grep -c ^counter: \(name).out)))
                    [ $pending -ge 20 ] || seq 10 | tee -a \(name).sent
                    sleep 0.05
                done
                touch \(name).stopped
                until [ -e quit ] || ! [ -e \(name).sent ]; do sleep 0.1; done
            } | VIKDB_TOKEN=$(cat demo.token) \(command)
            """
        }

        @Test func noUpdateIsLostOrRepeatedWhileLeadersAreKilledAndFrozen() throws {
            let secured = try SecuredCluster()
            let cluster = secured.cluster
            let shell = CommandShell(endpoints: secured.endpoints.map { $0 + "/" })
            let setUp = try shell.run(
                """
                set -e; export VIKDB_TOKEN_FILE=\(secured.rootTokenFile)
                vikdb token create demo -allow read:demo/,write:demo/ -timeout 1m >demo.token
                vikdb token create admin -allow admin >/dev/null
                vikdb token mode enforce
                vikdb put demo/counter 0 -ttl 1h
                GOCACHE=$PWD/cache GOPATH=$PWD/go go build -o example \(Self.folder)/example.go
                """)
            try #require(setUp.exit == .code(0), "\(setUp.errors)")
            let programs = try Self.commands.map { try shell.start($0.key, Self.script($0.key, $0.value)) }
            defer {
                for name in ["stop", "quit"] { TextFile.write("", to: shell.path(name)) }
                extendLifetime((secured, programs))
            }

            func lines(_ file: String) -> [Substring] { TextFile.read(shell.path(file)).split(separator: "\n") }
            func counts(_ name: String) -> [Int] {
                lines(name + ".out").compactMap { $0.wholeMatch(of: /counter: (\d+)/).flatMap { Int($0.1) } }
            }
            func waitForEach(_ what: String, _ isDone: (String) -> Bool) throws {
                for name in Self.commands.keys {
                    try poll(for: "\(what) of \(name): \(lines(name + ".err"))") { isDone(name) ? () : nil }
                }
            }
            func waitForProgress() throws {
                let before = Dictionary(uniqueKeysWithValues: Self.commands.keys.map { ($0, counts($0).count) })
                try waitForEach("updates") { counts($0).count > before[$0]! + 5 }
            }
            func waitForLeader() throws -> NodeProcess {
                let token = TextFile.read(secured.rootTokenFile).filter { !$0.isNewline }
                return try poll(for: "a leader") {
                    cluster.nodes.first { node in
                        let status = try? node.client(timeout: 2)
                            .request("GET", "/cluster/status", headers: ["Authorization: Bearer " + token])
                        return (try? status?.json())?.isLeader == true
                    }
                }
            }

            try waitForProgress()
            for _ in 0..<Repetitions.choose(sample: 1, exhaustive: 3) {
                let killed = try waitForLeader()
                killed.kill()
                try waitForProgress()
                try killed.start()
                try killed.waitUntilReady()
                let frozen = try waitForLeader()
                frozen.signal(SIGSTOP)
                defer { frozen.signal(SIGCONT) }
                try waitForProgress()
            }

            TextFile.write("", to: shell.path("stop"))
            try waitForEach("the last update") {
                access(shell.path($0 + ".stopped"), F_OK) == 0 && counts($0).count == lines($0 + ".sent").count
            }
            // A lost update would repeat a number, and one that was applied twice would skip a number.
            let all = Self.commands.keys.flatMap(counts).sorted()
            #expect(all == Array(1...all.count))
            try waitForEach("the current folder") { name in
                let state = lines(name + ".out").last { $0.hasPrefix("folder: ") }
                return state?.contains(#""demo/counter":"\#(all.count)""#) == true
            }
            let counter = try shell.run("vikdb get demo/counter -output json -token-file demo.token")
            #expect(counter.output.contains("expires_in"), "the updates keep the TTL: \(counter.output)")
            TextFile.write("", to: shell.path("quit"))
            for program in programs { #expect(try program.wait() == .code(0)) }
            for name in Self.commands.keys { #expect(lines(name + ".out").first == "demo/\(name): hello") }
        }
    }
}
