import NIOCore

/// When a run ends.
package enum RunLength: Sendable, Equatable {
    case operations(Int)
    case time(TimeAmount)

    var operations: Int? { if case .operations(let count) = self { count } else { nil } }
    var time: TimeAmount? { if case .time(let time) = self { time } else { nil } }

    var tenth: RunLength {
        switch self {
        case .operations(let count): .operations(count / 10)
        case .time(let time): .time(.nanoseconds(time.nanoseconds / 10))
        }
    }

    /// The most operations that the run can have; nil for a timed closed loop.
    func maximumOperations(at rate: Int?) -> Int? {
        switch self {
        case .operations(let count): count
        case .time(let time): rate.map { Int((Double($0) * time.inSeconds).rounded(.up)) }
        }
    }

    /// When the last operation may start; nil if there is no limit.
    ///
    /// An open loop gets a tenth longer for the operations that are overdue. Without them, a stall near the end would
    /// be missing from the percentiles. A run that needs even more time has missed its rate, and says so.
    package func deadline(at rate: Int?) -> TimeAmount? {
        time.map { rate == nil ? $0 : $0 + .nanoseconds($0.nanoseconds / 10) }
    }

    /// - Parameter unit: what the operations are called.
    func text(in unit: String) -> String {
        switch self {
        case .operations(let count): counted(count, unit)
        case .time(let time): secondsText(time)
        }
    }
}
