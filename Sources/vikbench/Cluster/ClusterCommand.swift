import ArgumentParser
import VikDB
import VikWire

/// `vikbench`: parses the flags, runs one benchmark and prints the report.
struct ClusterCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vikbench",
        abstract: "Measures how fast a VikDB cluster commits writes, then reads every acknowledged key back.",
        discussion: """
            By default the nodes run in this process, with real files and loopback TCP, and clients call the leader \
            directly. With --processes or --target, each client sends PUT /kv/:key over its own connection (check \
            ulimit -n). Temporary files are removed on exit, but keys written to a --target remain. To measure only \
            the log and the engine, see vikbench storage --help.

            A closed loop slows down with the cluster. With --rate, latency counts from when a put was due, so pauses \
            show in full; use enough clients for all pending puts. A failed put is not retried: its client waits 10 \
            ms, finds the leader and continues.

            Figures, by JSON name (times are in microseconds):

              commits_per_second        acknowledged puts / duration of the run
              latency_us                request to response, acknowledged puts only
              leader_stages_us          mean per stage of vikdb_write_stage_seconds
              entries_per_fdatasync     the leader's mean group commit size
              wire_bytes_per_commit     all peer traffic, excluding TCP headers
              cpu_us_per_commit         user and system time of nodes and clients
              node_cpu_us_per_commit    the nodes' CPU time, with --processes
              client_cpu_us_per_commit  the client thread's CPU time
              fdatasync_us_p50          median time to overwrite and sync 4 KiB
              not_applied, unknown      failed puts; first_failure has the reason
              verified, verified_keys   the result of reading the keys back

            Leader figures are omitted if the leader changed, and node and disk figures with --target. The JSON report \
            has medians and summed counts at the top level and each run in "runs"; with several client counts, both \
            move into "series". It also records "settings", "machine" and "version".

            With --kill-leader, 64 clients write at --rate (default: 200) while the leader is killed at a random \
            moment and then restarted. The times, which include finding the new leader, are in "failover" (median_ms, \
            max_ms, all_ms).

            --compare needs the same mode, load, value size, nodes and clients. It calls a difference clear if it \
            exceeds the range of the runs on both sides, which is not a significance test.

            Finally, a linearizable read of each key on each node must return the last acknowledged value, or one \
            whose outcome was unknown, within 30 seconds. Benchmarks that share a cluster therefore need different \
            seeds. The exit status is 0 if all keys are correct, 64 for an invalid flag, and 1 otherwise.
            """)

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
    @Option(help: ArgumentHelp("Puts per measured run.", valueName: "count"))
    var ops = 100_000
    @Option(
        help: ArgumentHelp(
            "Clients, each with at most one pending put. With several counts, their runs are interleaved.",
            valueName: "count,…"))
    var clients = ClientCounts([64])
    @Option(
        help: ArgumentHelp(
            "Puts per second, in an open loop (default: a closed loop, where each client sends its next put as soon as "
                + "the previous one completes).",
            valueName: "count"))
    var rate: Int?
    @Option(help: ArgumentHelp("Value size, from 6 bytes to 1 MiB.", valueName: "bytes"))
    var valueSize = 256
    @Flag(help: "Make each put conditional on its key's previous version. In-process nodes only.")
    var conditional = false
    @Option(help: ArgumentHelp("Number of 12-byte keys that the puts cycle through.", valueName: "count"))
    var keys = 100_000
    @Option(help: ArgumentHelp("Seed for keys and values (default: random, printed).", valueName: "number"))
    var seed: UInt64?
    @Option(
        help: ArgumentHelp("Closed-loop warm-up puts per client count (default: a tenth of --ops).", valueName: "count")
    )
    var warmup: Int?
    @Option(help: ArgumentHelp("Measured runs. The report has the median, lowest and highest.", valueName: "count"))
    var runs = 1
    @Option(help: ArgumentHelp("Also write the report to this file as JSON.", valueName: "file"))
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
        help: ArgumentHelp(
            "Benchmark these running nodes instead: http://host:port,… or https://host:port,…", valueName: "urls"))
    var target: String?
    @Option(
        help: ArgumentHelp(
            "CA certificates to trust for https targets, in PEM (default: the system's).",
            valueName: "file"))
    var tlsCaFile: String?
    @Option(
        help: ArgumentHelp(
            "File with a token for --target, which may read and write the benchmark's keys. Environment: VIKDB_TOKEN "
                + "for the token itself, or VIKDB_TOKEN_FILE. Followers forward such puts, so list the leader first.",
            valueName: "file"))
    var tokenFile: String?

    mutating func run() throws {
        let plan = try ClusterPlan(self)
        let earlier = try compare.map { path in try EarlierReport(path: path, for: plan) }
        let json = try json.map { path in try OutputFile("--json", path: path) }
        let page = try self.report.map { path in try OutputFile("--report", path: path) }
        let report = try measure(plan)
        let comparison = earlier.map { Comparison($0, with: report) }
        print(report.text, terminator: "")
        if let comparison { print(comparison.text, terminator: "") }
        try json?.write(json: ReportDocument(report))
        let command = ["vikbench"] + CommandLine.arguments.dropFirst()
        try page?.write(
            ReportPage(report: report, comparison: comparison, command: command.joined(separator: " ")).text)
        if !report.isVerified { throw ExitCode.failure }
    }

    private func measure(_ plan: ClusterPlan) throws -> Report {
        defer { ProgressLine.clear() }
        switch plan.subject {
        case .nodes(let count, let security):
            return try ClusterBenchmark.inProcess(plan, nodes: count, security, parent: dir)
        case .processes(let count, let program):
            return try ClusterBenchmark.asProcesses(plan, nodes: count, program: program, parent: dir)
        case .targets(let targets, let trust, let token):
            return try ClusterBenchmark.overHTTP(plan, targets: targets, trust, token: token)
        }
    }
}
