import VikClient
import VikDB

/// The settings of one benchmark, already validated.
struct ClusterPlan: Sendable {
    enum Subject: Sendable {
        /// The number of in-process nodes, and how they authenticate each other.
        case nodes(Int, PeerSecurity)
        /// The number of node processes, and their executable.
        case processes(Int, program: String)
        /// The nodes of a running cluster.
        case targets([APITarget], APITrust?, token: String?)
    }

    var subject: Subject
    /// Puts in each measured run.
    var operations: Int
    var warmup: Int
    var runs: Int
    /// Each client count has its own runs.
    var clients: [Int]
    /// Puts per second of an open loop, or nil for a closed loop.
    var rate: Int?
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
    /// The expected value of each key is kept in memory, at 8 bytes per key.
    static let maximumKeys = 50_000_000
    static let maximumRuns = 100
    static let maximumLeaderKills = 1_000
    /// With fewer nodes, the survivors would not form a majority.
    static let leastNodesForFailover = 3

    var nodes: Int {
        switch subject {
        case .nodes(let count, _), .processes(let count, _): count
        case .targets(let targets, _, _): targets.count
        }
    }

    /// Part of every report, because results of different modes must not be compared.
    var mode: String {
        switch subject {
        case .nodes(_, let security):
            "in process, no client hop" + (isConditional ? ", conditional puts" : "")
                + (security == .none ? "" : ", encrypted by \(security.rawValue)")
        case .processes: "as processes, HTTP, JSON and Base64"
        case .targets(_, nil, _): "HTTP, JSON and Base64"
        case .targets: "HTTPS, JSON and Base64"
        }
    }
}
