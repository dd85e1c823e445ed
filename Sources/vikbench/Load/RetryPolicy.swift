import NIOCore

/// Decides what a client does after a failed attempt.
package struct RetryPolicy: Sendable {
    package enum Decision: Equatable {
        case retry(after: TimeAmount)
        /// Continue with the next operation.
        case abandon
        /// End the run, because each remaining operation would fail in the same way.
        case stop
    }

    /// How long to retry an operation after its first failure.
    let timeout: TimeAmount

    /// A pause is a tenth of the wait so far, within these bounds. That adds little to the latency, and does not flood
    /// a cluster without a leader.
    private static let pauses: ClosedRange<TimeAmount> = .milliseconds(10) ... .milliseconds(100)

    package init(timeout: TimeAmount) {
        self.timeout = timeout
    }

    /// - Parameters:
    ///   - wait: the time since the operation first failed.
    ///   - othersSucceeded: whether any operation has succeeded in that time.
    package func decision(after failure: AttemptFailure, failingFor wait: TimeAmount, othersSucceeded: Bool) -> Decision
    {
        guard failure.kind != .permanent else { return .stop }
        guard wait < timeout else { return othersSucceeded ? .abandon : .stop }
        let tenth = TimeAmount.nanoseconds(wait.nanoseconds / 10)
        return .retry(after: min(max(tenth, Self.pauses.lowerBound), Self.pauses.upperBound))
    }
}
