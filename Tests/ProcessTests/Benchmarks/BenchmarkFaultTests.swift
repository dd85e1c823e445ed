import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// What vikbench reports when the cluster, the output or the user does not let it finish undisturbed.
    @Suite struct BenchmarkFaultTests {
        private struct Figures: Decodable {
            struct Run: Decodable {
                let acknowledged: Int
                let eachSecond: [Second]
            }

            struct Second: Decodable {
                let commits: Int
                let failedAttempts: Int
            }

            let verified: Bool
            let interrupted: Bool
            let notApplied: Int
            let unknown: Int
            let abandoned: Int
            let wrongGets: Int
            let uncheckedPuts: Int
            let commitsPerSecond: Double
            let latencyUs: [String: Double]
            let failedAttempts: [String: Int]
            let runs: [Run]

            init(json: String) throws {
                let decoder = JSONDecoder()
                decoder.keyDecodingStrategy = .convertFromSnakeCase
                self = try decoder.decode(Figures.self, from: Data(json.utf8))
            }
        }

        private static let benchmark = "exec vikbench --target $VIKDB_ENDPOINTS --warmup 0 --json - "

        private func waitForKeys(_ count: Int, _ shell: CommandShell) throws {
            try poll(for: "\(count) keys") { () throws -> Void? in
                let found = try shell.run("vikdb delete -prefix vikbench/ -dry-run").output.dropLast()
                return Int(found) ?? 0 >= count ? () : nil
            }
        }

        @Test func outageShowsInTheLatencyAndInEveryFormOfTheReport() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let run = try shell.start("run", Self.benchmark + "--rate 100 --duration 5s --report page.html")
            try waitForKeys(1, shell)
            node.process.kill()
            usleep(1_000_000)
            try node.process.start()
            #expect(try run.wait() == .code(0), "\(run.errors)")

            let figures = try Figures(json: run.output)
            let failures = figures.notApplied + figures.unknown
            #expect(figures.verified && failures > 0)
            #expect(try #require(figures.latencyUs["max"]) > 900_000)
            #expect(figures.failedAttempts.values.reduce(0, +) == failures)
            #expect(figures.runs[0].eachSecond.map(\.failedAttempts).reduce(0, +) == failures)
            #expect(figures.runs[0].eachSecond.map(\.commits).reduce(0, +) == figures.runs[0].acknowledged)
            #expect(run.errors.contains(/\nverified: .*failed attempts .*connection refused: .*\n$/), "\(run.errors)")
            let page = TextFile.read(shell.path("page.html"))
            #expect(page.contains("connection refused: ") && page.contains("<rect class=\"trouble\""))
            let leadsWithLatency = page.contains(/<h1>Commit latency of [\d.,]+ .?s \(p99: [\d.,]+ .?s\) at \d/)
            #expect(leadsWithLatency == !page.contains("reached only"))
            let later = try shell.run(Self.benchmark + "--rate 100 --ops 5 --compare run.out")
            #expect(later.errors.contains(/\ncause: connection refused +[1-9][\d,]* +0\b/), "\(later.errors)")
        }

        @Test func clusterThatStaysDownEndsTheBenchmarkWithAReport() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let run = try shell.start("run", Self.benchmark + "--rate 50 --duration 1h --timeout 1s --clients 1")
            // The second put shows that the first was acknowledged.
            try waitForKeys(2, shell)
            node.process.kill()
            #expect(try run.wait() == .code(1))
            #expect(try !Figures(json: run.output).verified)
            #expect(run.errors.contains("NOT VERIFIED: stopped after 0 of 1 run: nothing succeeded"), "\(run.errors)")
        }

        @Test(arguments: [SIGINT, SIGHUP])
        func signalReportsTheFinishedRunsAndTheirWrongGets(signal: Int32) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            // Each run writes one new key, and reads the earlier ones too.
            let run = try shell.start("run", Self.benchmark + "--rate 250 --ops 50 --reads 98 --runs 100 --clients 1")
            try waitForKeys(1, shell)
            try shell.run("vikdb delete -prefix vikbench/")
            try waitForKeys(3, shell)
            run.signal(signal)
            #expect(try run.wait() == .code(128 + signal))
            let figures = try Figures(json: run.output)
            #expect(figures.interrupted && !figures.verified && figures.runs.count >= 3 && figures.wrongGets > 0)
            #expect(run.errors.contains(/gets? returned .* is missing\)\n/))
            #expect(run.errors.contains(/NOT VERIFIED: .* wrong values; interrupted after/))
        }

        @Test func signalDuringTheWarmUpReportsLostPuts() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let run = try shell.start("run", "exec vikbench --target $VIKDB_ENDPOINTS --rate 20 --warmup 100000")
            try waitForKeys(2, shell)
            try shell.run("vikdb delete -prefix vikbench/")
            run.signal(SIGINT)
            #expect(try run.wait() == .code(130))
            #expect(run.errors.contains("wrong values; interrupted"), "\(run.errors)")
        }

        @Test func unreachableNodeIsReportedAsUncheckedAndNotAsWrong() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let closed = "127.0.0.1:\(Ports.take())"
            let alone = try shell.start("alone", "exec vikbench --target \(closed) --json report.json")
            let run = try shell.run("vikbench --target $VIKDB_ENDPOINTS,\(closed) --ops 20")
            #expect(run.exit == .code(1))
            #expect(run.output.contains("node 2 (\(closed)) could not be checked: "), "\(run.output)")
            #expect(run.output.contains("Connection refused") && !run.output.contains("WRONG"))

            #expect(try alone.wait() == .code(1))
            #expect(alone.errors.hasPrefix("vikbench: cannot use --target: ") && alone.output.isEmpty)
            #expect(access(shell.path("report.json"), F_OK) != 0)
        }

        @Test func addressesOfOneNodeAreNotReportedAsSeveralNodes() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run("vikbench --target $VIKDB_ENDPOINTS,$VIKDB_ENDPOINTS --ops 20")
            #expect(run.output.contains("correctly from each of 2 addresses"), "\(run.output)\(run.errors)")
        }

        /// Each attempt at a node that hangs takes seconds.
        @Test func retryGoesToAnotherNodeThanTheOneThatFailed() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let targets = "127.0.0.1:\(Ports.take()),$VIKDB_ENDPOINTS"
            let run = try shell.run("vikbench --target \(targets) --ops 5 --clients 1 --json -")
            #expect(try Figures(json: run.output).failedAttempts == ["connection refused": 1])
        }

        @Test func tokenForThePrefixSufficesAndThePrintedCommandDeletesOnlyTheBenchmarksKeys() throws {
            let secured = try SecuredCluster()
            let shell = CommandShell(endpoints: secured.endpoints)
            defer { extendLifetime((secured, shell)) }
            let root = "-token-file \(secured.rootTokenFile)"
            try shell.run(
                """
                vikdb put "it's/mine" 1; vikdb token create app -allow "read:it's/,write:it's/" > app
                vikdb token create reader -allow read-all > reader; vikdb token mode enforce \(root)
                """)
            for node in secured.cluster.nodes {
                try poll(for: "\(node.nodeName) enforcing tokens") { () throws -> Void? in
                    try node.client().request("GET", "/raw/k").status == 401 ? () : nil
                }
            }
            let benchmark = #"vikbench --target $VIKDB_ENDPOINTS --prefix "it's/" --keys 20 --clients 4"#
            let anonymous = try shell.run(benchmark)
            #expect(anonymous.exit == .code(1) && anonymous.errors.contains("set --token-file"), "\(anonymous.errors)")
            let reader = try shell.run(benchmark + " --token-file reader")
            #expect(reader.exit == .code(1) && reader.errors.contains("403 forbidden"), "\(reader.errors)")

            let run = try shell.run("VIKDB_TOKEN_FILE=app \(benchmark) --ops 200 --reads 50")
            #expect(run.exit == .code(0) && run.errors.contains("history"), "\(run.errors)")
            let command = try #require(run.errors.firstMatch(of: /delete them with: (.*)/)).1
            #expect(try shell.run("unset VIKDB_ENDPOINTS; \(command)").output == "20\n")
            #expect(try shell.run("vikdb get \"it's/mine\" \(root)").exit == .code(0))
        }

        @Test func leaderThatDiesUnaskedLeavesAReportAndNoFiles() throws {
            let scratch = TemporaryDirectory()
            let shell = CommandShell()
            defer { extendLifetime((scratch, shell)) }
            let run = try shell.start(
                "run", "exec vikbench --processes --rate 100 --duration 4s --warmup 0 --dir \(scratch.path)")
            kill(try poll(for: "a leader under load") { busyLeader(in: scratch.path) }, SIGKILL)
            #expect(try run.wait() == .code(1), "\(run.errors)")
            #expect(run.output.contains("could not be checked: its process has exited"), "\(run.output)")
            #expect(run.output.contains("commits/s") && !run.output.contains("bytes on the wire"))
            #expect(try FileManager.default.contentsOfDirectory(atPath: scratch.path) == [])
        }

        /// The process of the leader whose files are in `directory`, once it has taken some puts.
        private func busyLeader(in directory: String) -> pid_t? {
            let processes = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
            return processes.compactMap { pid_t($0) }.first { process in
                let command = TextFile.read("/proc/\(process)/cmdline")
                guard command.contains(directory), let address = command.firstMatch(of: /-addr.127\.0\.0\.1:(\d+)/)
                else { return false }
                let client = HTTPClient(host: "127.0.0.1", port: Int(address.1)!, timeout: 2)
                let metrics = (try? client.request("GET", "/metrics").text) ?? ""
                return metrics.contains("\nvikdb_is_leader 1") && metrics.contains(/synced_entries_total \d\d/)
            }
        }

        @Test func missedRateIsAWarningAndTheEnvironmentSelectsNoCluster() throws {
            let shell = CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"])
            let run = try shell.run(
                "vikbench --nodes 1 --dir . --clients 1 --rate 1000000 --ops 50 --reads 20 --value-size 1KiB")
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains(/warning: the run reached only [\d,]+ of 1,000,000 operations/))
            #expect(run.output.contains("values of 1,024 B") && run.output.contains("all 10 gets were correct"))
        }

        @Test func rateIsNotBlamedForARunWithFailedAttempts() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let targets = "127.0.0.1:\(Ports.take()),$VIKDB_ENDPOINTS"
            let run = try shell.run("vikbench --target \(targets) --rate 1000000 --ops 5 --clients 1")
            #expect(run.output.contains("puts/s, with 1 failed attempt (connection refused: 1)"), "\(run.output)")
            #expect(!run.output.contains("lower --rate"))
        }

        @Test func operationsThatATimedRunNeverStartedAreCounted() throws {
            let run = try CommandShell().run(
                "vikbench --nodes 1 --dir . --clients 1 --rate 1000000 --duration 500ms --warmup 0 --json -")
            let figures = try Figures(json: run.output)
            #expect(figures.runs[0].acknowledged + figures.abandoned == 500_000)
            #expect(run.errors.contains(/the latencies leave out [\d,]+ puts that never started/), "\(run.errors)")
        }

        @Test func everyClientConnectsBeforeTheRunEvenIfTheWarmUpIsShort() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let run = try shell.start(
                "run", "exec vikbench --target $VIKDB_ENDPOINTS --rate 1 --warmup 1 --duration 1h --clients 200")
            defer { run.kill() }
            // The first key is the warm-up's.
            try waitForKeys(2, shell)
            #expect(try FileManager.default.contentsOfDirectory(atPath: "/proc/\(run.id)/fd").count > 200)
        }

        /// The leader announces the address of an unrelated node. A follower that announces the same cannot redirect.
        @Test(arguments: [false, true])
        func putsGoThroughAFollowerAndNeverToAnAddressOutsideTheTarget(allAnnounceIt: Bool) throws {
            let stranger = try SingleNode()
            let shell = CommandShell(stranger)
            let cluster = ClusterProcess(nodes: 2, flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime((stranger, shell, cluster)) }
            for (place, node) in cluster.nodes.enumerated() {
                let host = allAnnounceIt || place == 0 ? "127.0.0.1" : "localhost"
                try node.start(adding: ["-advertise-addr", "\(host):\(stranger.process.apiPort)"])
            }
            let leader = try cluster.waitForLeader()
            let follower = try #require(cluster.nodes.first { $0 !== leader })
            try poll(for: "the follower to know the leader") { () throws -> Void? in
                let answer = try follower.client().request("PUT", "/kv/YQ", body: #"{"value":"eA=="}"#)
                return answer.text.contains(":\(stranger.process.apiPort)") ? () : nil
            }
            let run = try shell.run("vikbench --target \(follower.host):\(follower.apiPort) --ops 20 --clients 2")
            #expect(run.exit == .code(0) && run.errors.contains("puts go through a follower"), "\(run.errors)")
            #expect(try shell.run("vikdb delete -prefix vikbench/ -dry-run").output == "0\n")
        }

        /// Otherwise the first benchmark's values would hide the loss of the second's writes.
        @Test func benchmarksWithTheSameSeedShareNoKey() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            for _ in 0..<2 { #expect(try shell.run(Self.benchmark + "--ops 5 --clients 1 --seed 7").exit == .code(0)) }
            #expect(try shell.run("vikdb delete -prefix vikbench/ -dry-run").output == "10\n")
        }

        @Test func warmUpKeepsToTheRate() throws {
            let start = monotonicNanoseconds()
            let run = try CommandShell().run("vikbench --nodes 1 --dir . --rate 20 --warmup 31 --ops 1")
            #expect(run.exit == .code(0) && secondsSince(start) >= 1.5)
        }

        @Test(arguments: [
            "--nodes 1 --ops 5 --dir . > /dev/full", "--nodes 1 --ops 5 --dir . --json /dev/full", "--version >&-",
            "storage fillseq --num 5 --dir . > /dev/full",
        ])
        func outputThatCannotBeWrittenIsAnError(arguments: String) throws {
            let run = try CommandShell().run("vikbench " + arguments)
            #expect(run.exit == .code(1) && run.errors.hasPrefix("vikbench: cannot write "), "\(run.errors)")
        }

        @Test func clientsMayExceedTheSoftDescriptorLimit() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let run = try shell.run("ulimit -Sn 64; " + Self.benchmark + "--clients 100 --ops 100")
            #expect(run.exit == .code(0) && !run.errors.contains("open files"), "\(run.errors)")
        }

        @Test func versionIsThatOfTheNode() throws {
            let node = try Finished(Program.vikdb, ["-version"]).output
            #expect(try Finished(Program.vikbench, ["--version"]).output == node.replacing("vikdb", with: "vikbench"))
        }

        @Test func signalDuringTheOnlyRunReportsItAndReadsItsKeysBack() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let run = try shell.start("run", Self.benchmark + "--rate 2 --duration 1h --clients 5000")
            try waitForKeys(2, shell)
            run.signal(SIGINT)
            #expect(try run.wait() == .code(130))
            let figures = try Figures(json: run.output)
            #expect(figures.interrupted && figures.runs[0].acknowledged >= 2 && figures.abandoned < 100)
            #expect(figures.commitsPerSecond <= 2)
            #expect(run.errors.contains("keys read back correctly"), "\(run.errors)")
        }

        @Test(arguments: [("--ops 10", 0), ("--ops 25", 45), ("--ops 25 --verify-all", 0)])
        func onlyPutsThatTheirOwnRunOverwritesGoUnchecked(flags: String, unchecked: Int) throws {
            let run = try CommandShell().run(
                "vikbench --nodes 1 --dir . --clients 1 --keys 10 --runs 3 --json - " + flags)
            #expect(try Figures(json: run.output).uncheckedPuts == unchecked)
            #expect(run.errors.contains("overwritten unchecked") == (unchecked > 0))
        }

        @Test func failedStartReplacesAnOlderReport() throws {
            let run = try CommandShell().run(
                """
                vikbench --nodes 1 --dir . --ops 5 --json a --report b >/dev/null
                vikbench --dir missing --json a --report b; cat a b
                """)
            #expect(run.output.contains(#""verified" : false"#) && run.output.contains("NOT VERIFIED"), "\(run.output)")
        }

        @Test(arguments: ["--nodes 0", "--ops 1 --duration 1s", "--unknown", "--compare missing", "--report a"])
        func rejectedFlagsLeaveOlderReportsUnchanged(flags: String) throws {
            let run = try CommandShell().run(
                "echo figures >a; echo page >b; vikbench --json a --report b \(flags) || cat a b")
            #expect(run.output == "figures\npage\n", "\(run.errors)")
        }

        @Test(.tags(.realTime)) func clientsLeaveASilentNodeBeforeTheFullTimeout() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let flags = "--warmup 0 --json - --rate 50 --duration 1h --timeout 1s --clients 1"
            let run = try shell.start("run", "exec vikbench --target $VIKDB_ENDPOINTS,$VIKDB_ENDPOINTS " + flags)
            try waitForKeys(2, shell)
            node.process.signal(SIGSTOP)
            #expect(try run.wait() == .code(1))
            #expect(run.errors.contains("no response within 2.5 s"), "\(run.errors)")
        }

        @Test func missingMajorityIsBlamedOnTheNodesThatAreDown() throws {
            let cluster = ClusterProcess(nodes: 2)
            defer { extendLifetime(cluster) }
            try cluster.nodes[0].start()
            let addresses = cluster.nodes.map { "\($0.host):\($0.apiPort)" }
            let run = try CommandShell().run("vikbench --target " + addresses.joined(separator: ","))
            #expect(run.errors.contains("majority of its nodes: no response from \(addresses[1])"), "\(run.errors)")
        }
    }
}
