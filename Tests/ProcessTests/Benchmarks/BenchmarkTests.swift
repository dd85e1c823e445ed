import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct BenchmarkTests {
        private struct Figures: Decodable {
            struct Series: Decodable {
                let clients: Int
                let commitsPerSecond: Double
                let runs: [Run]
            }

            struct Run: Decodable {
                let acknowledged: Int
            }

            struct Failover: Decodable {
                let medianMs: Double
                let maxMs: Double
                let allMs: [Double]
            }

            let verified: Bool
            let verifiedKeys: Int
            let commitsPerSecond: Double?
            let leaderStagesUs: [String: Double]?
            let series: [Series]?
            let failover: Failover?

            init(json path: String) throws {
                let decoder = JSONDecoder()
                decoder.keyDecodingStrategy = .convertFromSnakeCase
                self = try decoder.decode(Figures.self, from: Data(TextFile.bytes(path)))
            }
        }

        /// A short run must verify its writes and report that in both text and JSON.
        @Test func benchmarkVerifiesWhatItWrote() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let json = directory.path + "/report.json"
            let run = try Finished(
                Program.vikbench,
                ["--nodes", "3", "--ops", "2000", "--dir", directory.path, "--json", json])
            #expect(run.exit == .code(0), "\(run.errors)")
            // The rate and the latencies are a paragraph of their own.
            #expect(run.output.contains(/\n\ncommits\/s .*\n(latency .*\n){6}\n/), "\(run.output)")
            #expect(run.output.contains("verified: all"))
            let figures = try Figures(json: json)
            #expect(figures.verified)
            #expect(figures.verifiedKeys > 0)
        }

        /// Each client count appears in the table, the JSON, the HTML report and a later comparison.
        @Test func severalClientCountsAreMeasuredAndComparedInOneRun() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let json = "/report.json"
            let page = "/report.html"
            let scratch = "/<b>&"
            mkdir(directory.path + scratch, 0o700)
            let puts: Int = Repetitions.choose(sample: 100, exhaustive: 500)
            // With several nodes, an election would make some puts fail.
            let flags = ["--nodes", "1", "--ops", "\(puts)", "--runs", "2", "--dir", directory.path + scratch]
            let files = ["--json", directory.path + json, "--report", directory.path + page]
            let run = try Finished(Program.vikbench, flags + ["--clients", "2,16"] + files)
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains(/\nclients +2 +16\ncommits\/s +[\d,]+ +[\d,]+\n/))
            let series = try #require(try Figures(json: directory.path + json).series)
            #expect(series.map(\.clients) == [2, 16])
            for one in series {
                #expect(one.commitsPerSecond > 0)
                #expect(one.runs.map(\.acknowledged) == [puts, puts])
            }

            let text = TextFile.read(directory.path + page)
            #expect(text.hasPrefix("<!doctype html>") && text.contains("<polyline") && text.contains("16 clients"))
            #expect(text.contains(/<h1>[\d,]+ commits\/s with/))
            #expect(text.contains("/&lt;b&gt;&amp;") && !text.contains("<b>&"))
            #expect(!text.contains("://") && !text.contains("<script") && !text.contains("url("))

            let comparison = ["--compare", directory.path + json]
            let later = try Finished(Program.vikbench, flags + ["--clients", "16"] + comparison)
            #expect(later.exit == .code(0), "\(later.errors)")
            #expect(later.output.contains(/\n16 clients +before +now +ratio +clear\ncommits\/s .* (yes|no)\n/))
            let other = try Finished(
                Program.vikbench, flags + ["--clients", "8", "--value-size", "9"] + comparison)
            #expect(other.exit == .code(1))
            #expect(other.errors.contains("values was 256 B and is 9 B, the number of clients was 2, 16 and is 8"))
        }

        /// The killed nodes restart and have every acknowledged write.
        @Test func failoverIsMeasured() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let json = directory.path + "/report.json"
            let run = try Finished(
                Program.vikbench,
                [
                    "--processes", "--kill-leader", "2", "--ops", "500", "--clients", "8", "--dir", directory.path,
                    "--json", json,
                ], within: 120)
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains("3 nodes as processes") && run.output.contains("the leader was killed 2 times"))
            let figures = try Figures(json: json)
            #expect(figures.verified)
            let failover = try #require(figures.failover)
            #expect(failover.allMs.count == 2)
            // No election starts sooner than this, unless the leader had already stalled when it was killed.
            #expect(failover.maxMs > 100)
            #expect(failover.maxMs == failover.allMs.max() && failover.medianMs <= failover.maxMs)
            #expect(try FileManager.default.contentsOfDirectory(atPath: directory.path) == ["report.json"])
        }

        private static let startedNodes: [Int] = Repetitions.choose(sample: [2], exhaustive: [1, 2, 3])

        /// No node outlives the benchmark, even if the node is still starting or the benchmark cannot clean up.
        @Test(arguments: [SIGINT, SIGHUP, SIGKILL], startedNodes)
        func noNodeOutlivesTheBenchmark(_ signal: Int32, started: Int) throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let logs = TemporaryDirectory()
            defer { extendLifetime(logs) }
            let run = try ChildProcess(
                Program.vikbench, ["--processes", "--ops", "100000000", "--dir", directory.path],
                logs: logs.path + "/run")
            _ = try poll(everyMilliseconds: 0, for: "nodes") {
                nodes(in: directory.path) >= started ? true : nil
            }
            run.signal(signal)
            let exit = try run.wait()
            #expect(exit == (signal == SIGKILL ? .signal(SIGKILL) : .code(128 + signal)))
            _ = try poll(for: "the nodes' end") { nodes(in: directory.path) == 0 ? true : nil }
            // A node that was being spawned takes a moment to show its flags.
            usleep(200_000)
            #expect(nodes(in: directory.path) == 0)
            if signal != SIGKILL {
                #expect(try FileManager.default.contentsOfDirectory(atPath: directory.path) == [])
            }
        }

        /// Counts the node processes that keep their files in `directory`.
        private func nodes(in directory: String) -> Int {
            let processes = (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []
            return processes.filter { Int($0) != nil }.count { process in
                let command = TextFile.read("/proc/\(process)/cmdline")
                return command.contains("-wal-path") && command.contains(directory)
            }
        }

        /// An open loop never exceeds its rate, however fast the cluster is.
        @Test func openLoopNeverExceedsItsRate() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let json = directory.path + "/report.json"
            let run = try Finished(
                Program.vikbench,
                ["--nodes", "1", "--ops", "600", "--rate", "500", "--dir", directory.path, "--json", json])
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains("open loop of 500 puts/s"))
            let figures = try Figures(json: json)
            #expect(try #require(figures.commitsPerSecond) <= 501)
            // The stages are omitted if the leader changes, which cannot happen with one node.
            let stages = try #require(figures.leaderStagesUs)
            #expect(stages.keys.sorted() == ["answer", "apply", "log", "queue", "replicate"])
            #expect(try #require(stages["log"]) > 0 && run.output.contains("log, % of it"))
        }

        /// Benchmarks nodes that are already running, through their API.
        @Test func benchmarkDrivesARunningCluster() throws {
            let cluster = ClusterProcess(flags: ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            // List the leader last, so that the first puts are redirected. Redirects are not errors.
            let leader = try cluster.waitForLeader()
            let nodes = cluster.nodes.filter { $0 !== leader } + [leader]
            let targets = nodes.map { "http://\($0.host):\($0.apiPort)" }.joined(separator: ",")
            let run = try Finished(
                Program.vikbench, ["--target", targets, "--ops", "1000", "--clients", "8", "--keys", "500"])
            #expect(run.exit == .code(0), "\(run.errors)")
            #expect(run.output.contains("verified: all"))
            #expect(!run.output.contains("failed puts"))
        }

        @Test(arguments: [
            (["--nodes", "0"], "--nodes"), (["--clients", "4,0"], "--clients is 0"), (["--clients", "4,4"], "twice"),
            (["--clients", "4,"], "--clients"), (["--kill-leader", "1"], "--processes"),
            (["--processes", "--vikdb", "/nowhere"], "/nowhere"),
            (["--processes", "--nodes", "2", "--kill-leader", "1"], "3 nodes"),
            (["--target", "http://localhost:1", "--processes"], "--target"),
            (["--ops", "5", "--duration", "1s"], "only one"), (["--reads", "100"], "0 to 99"),
            (["--prefix", "a/"], "requires --target"), (["--target", "localhost:1", "--prefix", "a\nb"], "printable"),
            (["--value-size", "2MiB"], "1MiB"), (["--json", "-", "--report", "-"], "different files"),
        ])
        func invalidFlagIsAOneLineUsageError(_ flags: [String], _ named: String) throws {
            let run = try Finished(Program.vikbench, flags)
            #expect(run.exit == .code(64))
            #expect(run.errors.contains(named), "\(run.errors)")
            #expect(run.errors.split(separator: "\n").count == 1)
        }
    }
}
