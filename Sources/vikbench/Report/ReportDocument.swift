import VikClient
import VikDB
import VikWire

/// The JSON report: the medians, then every run. Figures that do not apply are left out.
struct ReportDocument: Encodable {
    private let report: Report

    enum CodingKeys: String, CodingKey {
        case verified, interrupted, problem, runs, series, settings, machine, version, date
        case uncheckedPuts = "unchecked_puts"
        case wrongGets = "wrong_gets"
        case failovers = "failover"
        case fdatasync = "fdatasync_us_p50"
        case verifiedKeys = "verified_keys"
    }

    init(_ report: Report) {
        self.report = report
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        if let series = report.series.first, report.plan.clients.count == 1 {
            // The medians share one object with the rest.
            try series.medians.encode(to: encoder)
            try container.encode(series.runs, forKey: .runs)
        } else {
            try container.encode(report.series.map(SeriesDocument.init), forKey: .series)
        }
        try container.encodeIfPresent(report.fdatasyncTime.map { rounded($0.inMicroseconds) }, forKey: .fdatasync)
        try container.encodeIfPresent(report.failovers, forKey: .failovers)
        try container.encode(report.isVerified, forKey: .verified)
        try container.encode(report.verifiedKeys, forKey: .verifiedKeys)
        try container.encodeIfPresent(report.problem, forKey: .problem)
        try container.encode(report.ending == .interrupted, forKey: .interrupted)
        try container.encode(report.wrongValues.count, forKey: .wrongGets)
        try container.encode(report.uncheckedPuts, forKey: .uncheckedPuts)
        try container.encode(report.date, forKey: .date)
        try container.encode(SettingsDocument(report.plan), forKey: .settings)
        try container.encode(report.machine, forKey: .machine)
        try container.encodeIfPresent(report.version, forKey: .version)
    }
}

/// The figures for one of several client counts.
private struct SeriesDocument: Encodable {
    let series: Series

    enum CodingKeys: String, CodingKey {
        case clients, runs
    }

    func encode(to encoder: any Encoder) throws {
        try series.medians.encode(to: encoder)
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(series.clients, forKey: .clients)
        try container.encode(series.runs, forKey: .runs)
    }
}

/// The flags that affect the results, and the resulting mode.
struct SettingsDocument: Codable {
    let mode: String
    let nodes: Int
    let targets: [String]?
    let prefix: String?
    /// A run, and likewise the warm-up, has either a number of operations or a duration.
    let ops: Int?
    let durationSeconds: Double?
    let warmup: Int?
    let warmupSeconds: Double?
    /// Nil in the reports of earlier versions, which had no gets.
    let reads: Int?
    let runs: Int
    /// Nil if there are several client counts.
    let clients: Int?
    let rate: Int?
    let keys: Int
    let valueSize: Int
    let seed: UInt64

    enum CodingKeys: String, CodingKey {
        case mode, nodes, targets, prefix, ops, warmup, reads, runs, clients, rate, keys, seed
        case durationSeconds = "duration_seconds"
        case warmupSeconds = "warmup_seconds"
        case valueSize = "value_size"
    }

    init(_ plan: ClusterPlan) {
        mode = plan.mode
        nodes = plan.nodes
        targets = plan.target?.targets.map(\.address)
        prefix = plan.keyFolder
        ops = plan.length.operations
        durationSeconds = plan.length.time?.inSeconds
        warmup = plan.warmup.operations
        warmupSeconds = plan.warmup.time?.inSeconds
        reads = plan.readPercent
        runs = plan.runs
        clients = plan.clients.count == 1 ? plan.clients[0] : nil
        rate = plan.rate
        keys = plan.keys
        valueSize = plan.valueSize
        seed = plan.seed
    }
}
