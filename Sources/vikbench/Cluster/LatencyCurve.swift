import Glibc
import Histogram

/// Latencies at percentiles approaching 100, with the same number of points for each additional nine.
struct LatencyCurve: Sendable {
    /// Ten points between 90 % and 99 %, ten more up to 99.9 %, and so on.
    private static let pointsPerNine = 10.0

    /// In microseconds. Point n is the percentile with n / 10 nines.
    private(set) var microseconds: [Double] = []

    init() {}

    /// The curve ends where the next point would rest on a single put.
    init(_ histogram: Latencies) {
        guard histogram.totalCount > 0 else { return }
        let last = Int(log10(Double(histogram.totalCount)) * Self.pointsPerNine)
        microseconds = (0...last).map { point in
            let percentile = 100 * (1 - pow(10, -Self.nines(point)))
            return Double(histogram.valueAtPercentile(percentile)) / 1_000
        }
    }

    /// The median of each point that all runs have.
    init(mediansOf curves: [LatencyCurve]) {
        let points = curves.map(\.microseconds.count).min() ?? 0
        microseconds = (0..<points).map { point in median(curves.map { $0.microseconds[point] }) }
    }

    /// 1 is the 90th percentile, 2 the 99th, and 3 the 99.9th.
    static func nines(_ point: Int) -> Double { Double(point) / pointsPerNine }
}
