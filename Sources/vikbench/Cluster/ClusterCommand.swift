import ArgumentParser
import Glibc
import VikClient
import VikCommandLine
import VikDB
import VikWire

/// `vikbench`: parses the flags, runs one benchmark and prints the report.
struct ClusterCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vikbench",
        abstract: "Measures how fast a VikDB cluster commits writes, then reads every acknowledged key back.",
        discussion: """
              vikbench --nodes 3 --ops 100000
              vikbench --processes --clients 1,64 --runs 5 --report report.html
              vikbench --target http://db1:8080 --rate 500 --duration 30s

            By default the nodes run in this process, with real files and loopback TCP, and clients call the leader \
            directly. With --processes or --target, each client sends PUT /kv/:key over its own connection, so ulimit \
            -Hn must exceed the number of clients. Temporary files are removed on exit. To measure only the log and \
            the engine, see vikbench storage --help.

            To measure a running cluster, list all its nodes in --target, with the leader first. vikbench sends \
            requests only to those addresses, and ignores VIKDB_ENDPOINTS. Set TLS and access tokens as for vikdb. If \
            the first node is a follower, it may forward the puts, which makes them slower.

            The keys that vikbench writes to such a cluster stay there, under --prefix, and it prints the command that \
            deletes them. Its writes also push older changes out of the cluster's history.

            By default, each client starts its next operation when the previous one has completed, so a pause of the \
            cluster delays only a few operations. With --rate, operations are due at fixed times, and latency counts \
            from then, so it shows pauses in full. Use enough --clients for all the operations that may be pending at \
            once.

            A failed operation is retried until --timeout, and its latency includes all attempts. Clients move to \
            another node if theirs has not responded for 2.5 s. The benchmark stops if nothing succeeds within \
            --timeout, or at a lasting error such as a full disk. It then reports the runs so far as not verified. \
            Ctrl-C stops the load too, and a second Ctrl-C also stops the reading back of the keys.

            With --reads, each client also reads keys that it has written, at the node that takes the puts. Half of \
            those gets read its latest key. Figures per commit then include the cost of the gets.

            Figures, by JSON name (latencies are in microseconds):

              commits_per_second        acknowledged puts / elapsed_seconds
              latency_us                start to acknowledgement of a put
              gets                      served, per_second and latency_us
              each_second               a run's commits, gets, p99 and failures
              leader_stages_us          mean per stage of vikdb_write_stage_seconds
              entries_per_fdatasync     the leader's mean group commit size
              wire_bytes_per_commit     all peer traffic, excluding TCP headers
              cpu_us_per_commit         user and system time of nodes and clients
              node_cpu_us_per_commit    the nodes' CPU time, with --processes
              client_cpu_us_per_commit  the client thread's CPU time
              fdatasync_us_p50          median time to overwrite and sync 4 KiB
              not_applied, unknown      failed attempts at puts, by outcome
              failed_attempts           by cause; first_failure has one in full
              abandoned                 due, but never started or never succeeded
              verified, verified_keys   the result of reading the keys back
              unchecked_puts            overwritten before any get
              wrong_gets                wrong values in and between the runs
              problem, interrupted      why the benchmark is not verified

            Figures about the leader are omitted if the leader changed, and figures about the nodes if a node died. \
            With --target, there are no figures about the nodes or the disk. The JSON report has medians and summed \
            counts at the top level and each run in "runs"; with several client counts, "series" has an entry of that \
            form for each count. It also records "settings", "machine", "version" and "date".

            With --kill-leader, 64 clients put at --rate (default: 200) while the leader is killed at a random \
            moment and then restarted. The times, which include finding the new leader, are in "failover" (median_ms, \
            max_ms, all_ms).

            --compare needs the same mode, load, value size, nodes and clients. It calls a difference clear if it is \
            larger than the spread between the runs of either report, and large enough to show in the printed digits. \
            That is not a significance test.

            After each run, vikbench reads that run's keys back, and at the end it reads every key from every node. A \
            get must return the last value that was acknowledged before the get began. It may also return the value of \
            a put whose outcome was unknown, because such a put can take effect late.

            The exit status is 0 if every node was checked and every get was correct, 64 for an invalid flag, 128 plus \
            the number of a signal, and 1 otherwise.
            """, version: Main.version)

    @Option(help: ArgumentHelp("Nodes to start (default: 3).", valueName: "count"))
    var nodes: Int?
    @Option(
        help: ArgumentHelp(
            "Encrypt traffic between in-process nodes with a generated secret or certificate "
                + "(default: none).",
            valueName: "none|secret|certificate"),
        transform: { text in
            guard let security = PeerSecurity(rawValue: text), security != .both else {
                throw ValidationError("expected none, secret or certificate")
            }
            return security
        })
    var peerSecurity: PeerSecurity?
    @Flag(help: "Run each node as a separate process with default flags, and use the HTTP API. Needs setpriv.")
    var processes = false
    @Option(
        help: ArgumentHelp(
            "The executable for --processes (default: vikdb next to vikbench).", valueName: "path"))
    var vikdb: String?
    @Option(
        help: ArgumentHelp(
            "After the runs, kill the leader this many times under a light load, and measure how long the cluster "
                + "takes to acknowledge the next put. Needs --processes and at least 3 nodes.",
            valueName: "times"))
    var killLeader: Int?
    @Option(help: .value("count", "Operations per measured run.", default: "\(ClusterPlan.defaultOperations)"))
    var ops: Int?
    @Option(
        help: .time(
            "The length of each run, instead of --ops. With --rate, overdue operations get up to a tenth longer.",
            in: durations),
        transform: FlagValues.duration(durations))
    var duration: Duration?
    @Option(help: .value("percent", "The share of operations that are linearizable gets, from 0 to 99."))
    var reads: Int = 0
    @Option(
        help: .time("How long to retry a failed operation.", in: timeouts, default: "30s"),
        transform: FlagValues.duration(timeouts))
    var timeout: Duration = .seconds(30)
    @Option(
        help: ArgumentHelp(
            "Clients, each with at most one pending operation. With several counts, their runs are interleaved.",
            valueName: "count,…"))
    var clients = ClientCounts([64])
    @Option(
        help: ArgumentHelp(
            "Operations per second, in an open loop (default: a closed loop, where each client starts its next "
                + "operation as soon as the previous one completes).",
            valueName: "count"))
    var rate: Int?
    @Option(
        help: .value("size", "Value size, from 6 bytes to 1MiB.", default: "256"),
        transform: FlagValues.size(Workload.stampBytes...WireLimits.maxValueBytes))
    var valueSize = 256
    @Flag(help: "Make each put conditional on its key's previous version. In-process nodes only.")
    var conditional = false
    @Option(help: ArgumentHelp("Number of keys that the puts cycle through.", valueName: "count"))
    var keys = 100_000
    @Flag(help: "Read each key before overwriting it, so that every put is checked. These gets count as operations.")
    var verifyAll: Bool = false
    @Option(help: ArgumentHelp("Seed for keys and values (default: random, printed).", valueName: "number"))
    var seed: UInt64?
    @Option(
        help: ArgumentHelp(
            "Warm-up operations per client count, at --rate (default: a tenth of a run).", valueName: "count")
    )
    var warmup: Int?
    @Option(help: ArgumentHelp("Measured runs. The report has the median, lowest and highest.", valueName: "count"))
    var runs = 1
    @Option(
        help: ArgumentHelp(
            "Also write the report to this file as JSON. With -, it goes to standard output, and the text to "
                + "standard error.",
            valueName: "file"))
    var json: String?
    @Option(
        help: ArgumentHelp(
            "Also write a self-contained HTML report with charts. It includes the full command line.", valueName: "file"
        ))
    var report: String?
    @Option(
        help: ArgumentHelp(
            "Compare with an earlier --json report.", valueName: "file"))
    var compare: String?
    @Option(
        help: ArgumentHelp(
            "Where to put the nodes' temporary directory (default: $TMPDIR or /tmp).", valueName: "dir"))
    var dir: String?
    @Option(
        help: .value("url,…", "Benchmark these running nodes instead: http://host:port or https://host:port."),
        transform: EndpointList.init)
    var target: EndpointList?
    @Option(
        help: .value(
            "text", "What the keys for --target begin with. A token needs read and write on it.",
            default: TargetCluster.defaultPrefix))
    var prefix: String?
    @OptionGroup(title: "Credentials for --target") var credentials: CredentialFlags

    private static let durations: ClosedRange<Duration> = .milliseconds(100) ... .seconds(86_400)
    private static let timeouts: ClosedRange<Duration> = .seconds(1) ... .seconds(3_600)

    mutating func run() throws {
        Interruption.watch()
        let plan = try ClusterPlan(self)
        let output = try ReportOutput(self, plan)
        for warning in plan.target?.warnings ?? [] { printNotice(warning) }
        let results = PartialReport(plan)
        Interruption.onSignal { Self.reportInterruption(results, to: output) }
        do {
            try ClusterBenchmark(plan: plan, results: results).run(in: dir)
        } catch {
            results.update { $0.ending = .failed("\(error)") }
        }
        try Interruption.postponed {
            if let signal = Interruption.interceptedSignal {
                Self.reportInterruption(results, to: output)
                Glibc.exit(SignalSet.exitStatus(for: signal))
            }
            guard let report = results.take() else { return }
            try output.write(report)
            if let problem = report.problem { throw BenchmarkError(problem) }
        }
    }

    private static func reportInterruption(_ results: PartialReport, to output: ReportOutput) {
        guard var report = results.take() else { return }
        report.ending = .interrupted
        if report.series.isEmpty { printNotice("\(report.problem ?? "interrupted"), so there is no report") }
        do {
            try output.write(report)
        } catch {
            printNotice("\(error)")
        }
    }
}

/// The value of `--clients`: one or more client counts, separated by commas.
struct ClientCounts: ExpressibleByArgument {
    let counts: [Int]

    init(_ counts: [Int]) {
        self.counts = counts
    }

    init?(argument: String) {
        let counts = argument.split(separator: ",", omittingEmptySubsequences: false).map { Int($0) }
        guard counts.allSatisfy({ $0 != nil }) else { return nil }
        self.init(counts.compactMap(\.self))
    }

    var defaultValueDescription: String { counts.map(String.init).joined(separator: ",") }
}
