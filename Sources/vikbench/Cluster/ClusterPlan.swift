import VikClient
import VikDB

/// The settings of one benchmark, already validated.
struct ClusterPlan: Sendable {
    enum Subject: Sendable {
        /// The number of in-process nodes, and how they authenticate each other.
        case nodes(Int, PeerSecurity)
        /// The number of node processes, and their executable.
        case processes(Int, program: String)
        case target(TargetCluster)
    }

    var subject: Subject
    /// Of each measured run.
    var length: RunLength
    var warmup: RunLength
    var runs: Int
    /// Each client count has its own runs.
    var clients: [Int]
    /// Operations per second of an open loop, or nil for a closed loop.
    var rate: Int?
    /// The share of operations that are gets.
    var readPercent: Int
    /// Whether a key is read before it is overwritten.
    var checksEveryPut: Bool
    var retries: RetryPolicy
    var keys: Int
    /// Whether each put is conditional on the version from the previous put to its key.
    var isConditional: Bool
    var valueSize: Int
    var seed: UInt64
    /// How many times to kill the leader after the runs.
    var leaderKills: Int?

    static let maximumOperations = 1_000_000_000
    static let maximumRate = 1_000_000
    /// The gateway's default connection limit.
    static let maximumClients = 10_000
    /// The expected value of each key is kept in memory, at 9 bytes per key.
    static let maximumKeys = 50_000_000
    static let maximumRuns = 100
    static let maximumLeaderKills = 1_000
    /// With fewer nodes, the survivors would not form a majority.
    static let leastNodesForFailover = 3
    /// A run also lasts for its final operation's latency, so it may not quite reach its rate.
    private static let leastShareOfRate: Double = 0.95

    var nodes: Int {
        switch subject {
        case .nodes(let count, _), .processes(let count, _): count
        case .target(let cluster): cluster.targets.count
        }
    }

    /// Nil for nodes that vikbench starts.
    var target: TargetCluster? { if case .target(let cluster) = subject { cluster } else { nil } }
    var keyFolder: String? { target?.keyFolder }
    var keyBytes: Int { Workload.keyBytes(in: keyFolder) }
    /// What the report calls an operation.
    var unit: String { readPercent == 0 && !checksEveryPut ? "put" : "operation" }

    var loopText: String { rate.map { "open loop of \(grouped($0)) \(unit)s/s" } ?? "closed loop" }
    var runText: String { "\(length.text(in: unit)) per run" + (readPercent == 0 ? "" : ", \(readPercent) % gets") }

    func name(ofNode node: Int) -> String {
        "node \(node + 1)" + (target.map { " (\($0.targets[node].address))" } ?? "")
    }

    /// The rest of a sentence about a run that fell short of the rate; nil if it did not.
    func shortfall(of run: RunFigures) -> String? {
        guard let rate, run.operationsPerSecond < Double(rate) * Self.leastShareOfRate else { return nil }
        let reached = "reached only \(decimal(run.operationsPerSecond, 0)) of \(grouped(rate)) \(unit)s/s"
        // An outage holds up a run at any rate.
        if let failures = run.failedAttempts, failures.total > 0 { return "\(reached), with \(failures.text)" }
        return "\(reached), so latency includes a growing backlog: lower --rate, or raise --clients"
    }

    /// Part of every report, because results of different modes must not be compared.
    var mode: String { route + (checksEveryPut ? ", every put checked" : "") }

    private var route: String {
        switch subject {
        case .nodes(_, let security):
            "in process, no client hop" + (isConditional ? ", conditional puts" : "")
                + (security == .none ? "" : ", encrypted by \(security.rawValue)")
        case .processes: "as processes, HTTP, JSON and Base64"
        case .target(let cluster): "\(cluster.trust == nil ? "HTTP" : "HTTPS"), JSON and Base64"
        }
    }
}
