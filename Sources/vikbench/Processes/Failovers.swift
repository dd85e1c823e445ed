/// The time from each leader kill to the next acknowledged put, in milliseconds.
struct Failovers: Sendable, Codable {
    var median: Double
    var max: Double
    var all: [Double]
    /// Puts per second during the trial, and the outcomes of the unacknowledged puts.
    var rate: Int
    var notApplied: Int
    var unknown: Int

    enum CodingKeys: String, CodingKey {
        case rate, unknown
        case median = "median_ms"
        case max = "max_ms"
        case all = "all_ms"
        case notApplied = "not_applied"
    }

    init(_ milliseconds: [Double], rate: Int, _ puts: RunFigures) {
        median = rounded(VikBench.median(milliseconds))
        max = milliseconds.max() ?? 0
        all = milliseconds
        self.rate = rate
        notApplied = puts.notApplied
        unknown = puts.unknown
    }
}
