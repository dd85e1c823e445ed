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
        /// Nil in the reports of earlier versions, like the other optional fields that every run has.
        var mean: Double?
    }

    struct Gets: Sendable, Codable {
        var served: Int
        var perSecond: Double
        var latency: Latency

        enum CodingKeys: String, CodingKey {
            case served
            case perSecond = "per_second"
            case latency = "latency_us"
        }
    }

    var commitsPerSecond: Double
    var latency: Latency
    /// Nil if there were none.
    var gets: Gets?
    var elapsedSeconds: Double?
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
    var failedAttempts: FailureCounts?
    var abandoned: Int?
    var firstFailure: String?
    /// Nil for the medians of several runs.
    var seconds: [SecondFigures]?
    var wrongValues = WrongValues()
    /// Why the run ended early.
    var stopReason: String?
    var isInterrupted: Bool = false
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
        case unknown, abandoned, gets
        case elapsedSeconds = "elapsed_seconds"
        case failedAttempts = "failed_attempts"
        case seconds = "each_second"
        case firstFailure = "first_failure"
    }

    init(_ record: RunRecord, _ timeline: Timeline, elapsed: ClockReading.Elapsed) {
        let wallSeconds = elapsed.wallTime.inSeconds
        acknowledged = Int(record.puts.totalCount)
        let commits = Double(max(acknowledged, 1))
        commitsPerSecond = rounded(Double(acknowledged) / wallSeconds)
        latency = Latency(record.puts)
        let served = Int(record.gets.totalCount)
        if served > 0 {
            gets = Gets(served: served, perSecond: rounded(Double(served) / wallSeconds), latency: Latency(record.gets))
        }
        elapsedSeconds = (wallSeconds * 1e6).rounded() / 1e6
        clientCPUPerCommit = rounded(elapsed.threadTime.inMicroseconds / commits)
        processCPUPerCommit = rounded(elapsed.processTime.inMicroseconds / commits)
        notApplied = record.notApplied
        unknown = record.unknown
        failedAttempts = record.failures
        abandoned = record.abandoned
        firstFailure = record.firstFailure
        seconds = record.seconds
        curve = LatencyCurve(record.puts)
        self.timeline = timeline
    }

    var operationsPerSecond: Double { commitsPerSecond + (gets?.perSecond ?? 0) }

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
        latency = Latency(mediansOf: runs.map(\.latency))
        let allGets = runs.compactMap(\.gets)
        if !allGets.isEmpty {
            gets = Gets(
                served: allGets.reduce(0) { $0 + $1.served }, perSecond: rounded(median(allGets.map(\.perSecond))),
                latency: Latency(mediansOf: allGets.map(\.latency)))
        }
        elapsedSeconds = median(runs.map { $0.elapsedSeconds ?? 0 })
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
        failedAttempts = FailureCounts(sumOf: runs.compactMap(\.failedAttempts))
        abandoned = runs.reduce(0) { $0 + ($1.abandoned ?? 0) }
        firstFailure = runs.compactMap(\.firstFailure).first
        curve = LatencyCurve(mediansOf: runs.map(\.curve))
    }
}

extension RunFigures.Latency {
    fileprivate init(_ nanoseconds: Latencies) {
        func microseconds(_ percentile: Double) -> Double {
            rounded(Double(nanoseconds.valueAtPercentile(percentile)) / 1_000)
        }
        self.init(
            p50: microseconds(50), p90: microseconds(90), p99: microseconds(99), p999: microseconds(99.9),
            max: rounded(Double(nanoseconds.maxRecorded) / 1_000), mean: rounded(nanoseconds.mean / 1_000))
    }

    fileprivate init(mediansOf runs: [Self]) {
        func middle(_ figure: (Self) -> Double) -> Double { rounded(median(runs.map(figure))) }
        self.init(
            p50: middle(\.p50), p90: middle(\.p90), p99: middle(\.p99), p999: middle(\.p999), max: middle(\.max),
            mean: middle { $0.mean ?? 0 })
    }
}
