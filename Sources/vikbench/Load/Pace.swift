import NIOCore

/// When the operations of an open loop are due: at even intervals, however late earlier ones were.
package struct Pace {
    private let perSecond: Int
    private var taken: Int = 0

    init(perSecond: Int) {
        self.perSecond = perSecond
    }

    /// The time from the start of the run.
    mutating func takeNext() -> TimeAmount {
        defer { taken += 1 }
        return TimeAmount(seconds: Double(taken) / Double(perSecond))
    }
}
