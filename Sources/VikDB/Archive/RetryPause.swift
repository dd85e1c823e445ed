/// Spaces out the attempts at one kind of step: the pause doubles with each failure in a row.
struct RetryPause {
    private static let shortest: Duration = .milliseconds(250)

    private let backoff: ExponentialBackoff
    private var failures: Int = 0
    /// The end of the current pause.
    private(set) var until: Duration = .zero

    init(longest: Duration) { backoff = ExponentialBackoff(first: Self.shortest, longest: longest) }

    func allowsAttempt(at now: Duration) -> Bool { now >= until }

    mutating func fail(at now: Duration) {
        failures += 1
        until = now + backoff.pause(afterFailures: failures)
    }

    mutating func reset() {
        failures = 0
        until = .zero
    }
}
