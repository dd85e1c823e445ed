/// The time from each leader kill to the next acknowledged put, in milliseconds.
struct Failovers: Sendable, Codable {
    var median: Double
    var max: Double
    var all: [Double]
    /// Puts per second during the trial, and its failed attempts.
    var rate: Int
    var notApplied: Int
    var unknown: Int
    /// Nil in the reports of earlier versions.
    var failedAttempts: FailureCounts?

    enum CodingKeys: String, CodingKey {
        case rate, unknown
        case median = "median_ms"
        case max = "max_ms"
        case all = "all_ms"
        case notApplied = "not_applied"
        case failedAttempts = "failed_attempts"
    }

    init(_ milliseconds: [Double], rate: Int, _ puts: RunFigures) {
        median = rounded(VikBench.median(milliseconds))
        max = milliseconds.max() ?? 0
        all = milliseconds
        self.rate = rate
        notApplied = puts.notApplied
        unknown = puts.unknown
        failedAttempts = puts.failedAttempts
    }
}
