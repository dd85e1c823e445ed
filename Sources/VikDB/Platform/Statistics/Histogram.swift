import NIOCore

/// A histogram whose buckets double in width.
package struct Histogram: Sendable, Equatable {
    /// The upper bounds of all buckets but the last, which has none.
    package let bounds: [UInt64]
    /// One count for each bound, and one for the last bucket.
    package private(set) var counts: [UInt64]
    package private(set) var sum: UInt64 = 0

    package init(from first: UInt64, buckets: Int) {
        bounds = (0..<buckets).map { first << UInt64($0) }
        counts = Array(repeating: 0, count: buckets + 1)
    }

    /// For times in nanoseconds: from 31 us to 4 s.
    package static var times: Histogram { Histogram(from: 31_250, buckets: 18) }

    package mutating func observe(_ value: UInt64, times count: UInt64 = 1) {
        // The bucket is the number of times that the first bound must be doubled to reach `value`.
        let scaled = (value + bounds[0] - 1) / bounds[0]
        let bucket = scaled <= 1 ? 0 : UInt64.bitWidth - (scaled - 1).leadingZeroBitCount
        counts[min(bucket, bounds.count)] += count
        sum &+= value * count
    }

    /// `time` must not be negative.
    package mutating func observe(_ time: TimeAmount, times count: UInt64 = 1) {
        observe(UInt64(time.nanoseconds), times: count)
    }

    package var count: UInt64 { counts.reduce(0, +) }
}
