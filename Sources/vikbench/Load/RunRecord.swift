import Histogram
import NIOCore

/// What happened in one second of a run, with the names in the JSON report. An operation counts in the second in which
/// it succeeded.
package struct SecondFigures: Sendable, Codable {
    /// From 0. A run's last second is incomplete.
    package var second: Int
    package var commits: Int
    /// Nil if no put succeeded.
    package var p99: Double?
    /// Both are nil if no get succeeded.
    package var gets: Int?
    package var getP99: Double?
    package var failedAttempts: Int

    enum CodingKeys: String, CodingKey {
        case second, commits, gets
        case p99 = "p99_us"
        case getP99 = "get_p99_us"
        case failedAttempts = "failed_attempts"
    }
}

/// The latencies and failures of one run, as a whole and by second. Times count from the start of the run, and must not
/// decrease. It reads no clock, and a success allocates only if it is the first in its second.
package struct RunRecord {
    private struct Second {
        /// Two digits keep it small enough to evaluate and replace every second.
        private static let empty = Latencies(
            highestTrackableValue: RunRecord.longestLatency / 1_000, numberOfSignificantValueDigits: .two)

        /// In microseconds.
        var puts: Latencies = Second.empty
        var gets: Latencies = Second.empty
        var failedAttempts: Int = 0
    }

    /// Thirty days in nanoseconds. An open loop that falls behind has latencies as long as the run.
    private static let longestLatency: UInt64 = 30 * 86_400 * 1_000_000_000

    /// Nanoseconds from an operation's start (in an open loop, its due time) to its success, including all retries.
    private(set) var puts = Latencies(highestTrackableValue: RunRecord.longestLatency)
    private(set) var gets = Latencies(highestTrackableValue: RunRecord.longestLatency)
    /// Failed attempts at puts, by outcome.
    package private(set) var notApplied: Int = 0
    package private(set) var unknown: Int = 0
    /// Failed attempts at puts and gets.
    package private(set) var failures = FailureCounts()
    private(set) var firstFailure: String?
    /// Operations that never succeeded.
    private(set) var abandoned: Int = 0
    private var pastSeconds: [SecondFigures] = []
    private var current = Second()

    package init() {}

    var successes: Int { Int(puts.totalCount + gets.totalCount) }

    package var seconds: [SecondFigures] { pastSeconds + [currentFigures] }

    package mutating func addSuccess(of operation: Operation, latency: TimeAmount, at time: TimeAmount) {
        advance(to: time)
        let nanoseconds = min(UInt64(latency.nanoseconds), Self.longestLatency)
        switch operation {
        case .put:
            puts.record(nanoseconds)
            current.puts.record(nanoseconds / 1_000)
        case .get:
            gets.record(nanoseconds)
            current.gets.record(nanoseconds / 1_000)
        }
    }

    package mutating func addFailure(_ failure: AttemptFailure, of operation: Operation, at time: TimeAmount) {
        advance(to: time)
        current.failedAttempts += 1
        failures.add(failure.cause)
        firstFailure = firstFailure ?? failure.reason
        guard case .put = operation else { return }
        if failure.kind == .unknown { unknown += 1 } else { notApplied += 1 }
    }

    mutating func addAbandoned() {
        abandoned += 1
    }

    private mutating func advance(to time: TimeAmount) {
        while time >= .seconds(Int64(pastSeconds.count + 1)) {
            pastSeconds.append(currentFigures)
            current = Second()
        }
    }

    private var currentFigures: SecondFigures {
        func p99(_ latencies: Latencies) -> Double? {
            latencies.totalCount == 0 ? nil : Double(latencies.valueAtPercentile(99))
        }
        let gets = Int(current.gets.totalCount)
        return SecondFigures(
            second: pastSeconds.count, commits: Int(current.puts.totalCount), p99: p99(current.puts),
            gets: gets == 0 ? nil : gets, getP99: p99(current.gets), failedAttempts: current.failedAttempts)
    }
}
