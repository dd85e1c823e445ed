import Histogram
import NIOCore

/// The figures of one measured run, with their names in the JSON report.
struct RunFigures: Sendable, Codable {
    struct Latency: Sendable, Codable {
        var p50: Double
        var p90: Double
        var p99: Double
        var p999: Double
        var max: Double
    }

    var commitsPerSecond: Double
    var latency: Latency
    /// This and the next four are nil if the nodes' internals are unavailable or the figure does not apply.
    var entriesPerFdatasync: Double?
    var leaderStages: [Stage: Double]?
    var wireBytesPerCommit: Double?
    var cpuPerCommit: Double?
    var nodeCPUPerCommit: Double?
    var clientCPUPerCommit: Double
    var acknowledged: Int
    var notApplied: Int
    var unknown: Int
    var firstFailure: String?
    /// Used only for charts.
    var curve = LatencyCurve()
    var timeline = Timeline()
    private var processCPUPerCommit = 0.0

    enum CodingKeys: String, CodingKey {
        case commitsPerSecond = "commits_per_second"
        case latency = "latency_us"
        case entriesPerFdatasync = "entries_per_fdatasync"
        case leaderStages = "leader_stages_us"
        case wireBytesPerCommit = "wire_bytes_per_commit"
        case cpuPerCommit = "cpu_us_per_commit"
        case nodeCPUPerCommit = "node_cpu_us_per_commit"
        case clientCPUPerCommit = "client_cpu_us_per_commit"
        case acknowledged
        case notApplied = "not_applied"
        case unknown
        case firstFailure = "first_failure"
    }

    init(_ puts: Puts, _ histogram: Latencies, _ timeline: Timeline, elapsed: ClockReading.Elapsed) {
        func microseconds(_ percentile: Double) -> Double {
            rounded(Double(histogram.valueAtPercentile(percentile)) / 1_000)
        }
        let commits = Double(max(puts.acknowledged, 1))
        commitsPerSecond = rounded(Double(puts.acknowledged) / elapsed.wallTime.inSeconds)
        latency = Latency(
            p50: microseconds(50), p90: microseconds(90), p99: microseconds(99), p999: microseconds(99.9),
            max: rounded(Double(histogram.maxRecorded) / 1_000))
        clientCPUPerCommit = rounded(elapsed.threadTime.inMicroseconds / commits)
        processCPUPerCommit = rounded(elapsed.processTime.inMicroseconds / commits)
        acknowledged = puts.acknowledged
        notApplied = puts.notApplied
        unknown = puts.unknown
        firstFailure = puts.firstFailure
        curve = LatencyCurve(histogram)
        self.timeline = timeline
    }

    /// Adds the figures derived from the nodes' counters.
    mutating func add(from start: SystemCounters, to end: SystemCounters) {
        let commits = Double(max(acknowledged, 1))
        wireBytesPerCommit = rounded(Double(end.wireBytes - start.wireBytes) / commits)
        if let startCPU = start.nodeTime, let endCPU = end.nodeTime {
            nodeCPUPerCommit = rounded((endCPU - startCPU).inMicroseconds / commits)
        } else {
            cpuPerCommit = processCPUPerCommit
        }
        // Each leader counts its own writes, so the remaining figures need the same leader at the start and end.
        guard start.leader == end.leader else { return }
        if end.leaderGroups > start.leaderGroups {
            entriesPerFdatasync = rounded(
                Double(end.leaderEntries - start.leaderEntries) / Double(end.leaderGroups - start.leaderGroups))
        }
        let stages = end.leaderStages.compactMap { stage, total in
            total.mean(since: start.leaderStages[stage] ?? StageTotal()).map { (stage, rounded($0)) }
        }
        if stages.count == Stage.allCases.count { leaderStages = Dictionary(uniqueKeysWithValues: stages) }
    }
}

extension RunFigures {
    /// The median of each figure over the runs, and the sum of each count.
    init(mediansOf runs: [RunFigures]) {
        func middleIfAny(_ figure: (RunFigures) -> Double?) -> Double? {
            let values = runs.compactMap(figure)
            return values.isEmpty ? nil : rounded(median(values))
        }
        func middle(_ figure: (RunFigures) -> Double) -> Double {
            rounded(median(runs.map(figure)))
        }
        commitsPerSecond = middle { $0.commitsPerSecond }
        latency = Latency(
            p50: middle { $0.latency.p50 }, p90: middle { $0.latency.p90 }, p99: middle { $0.latency.p99 },
            p999: middle { $0.latency.p999 }, max: middle { $0.latency.max })
        entriesPerFdatasync = middleIfAny { $0.entriesPerFdatasync }
        if runs.contains(where: { $0.leaderStages != nil }) {
            leaderStages = Stage.allCases.reduce(into: [:]) { medians, stage in
                medians[stage] = middleIfAny { $0.leaderStages?[stage] }
            }
        }
        wireBytesPerCommit = middleIfAny { $0.wireBytesPerCommit }
        cpuPerCommit = middleIfAny { $0.cpuPerCommit }
        nodeCPUPerCommit = middleIfAny { $0.nodeCPUPerCommit }
        clientCPUPerCommit = middle { $0.clientCPUPerCommit }
        acknowledged = runs.reduce(0) { $0 + $1.acknowledged }
        notApplied = runs.reduce(0) { $0 + $1.notApplied }
        unknown = runs.reduce(0) { $0 + $1.unknown }
        firstFailure = runs.compactMap(\.firstFailure).first
        curve = LatencyCurve(mediansOf: runs.map(\.curve))
    }
}

/// The result of reading back from one node.
struct ReadBackFigures: Sendable {
    var keys: Int
    var wrong: Int
    var unanswered: Int
    var firstFailure: String?

    var isRight: Bool { wrong == 0 && unanswered == 0 }
}
