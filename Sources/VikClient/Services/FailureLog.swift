/// Decides which errors of a service are worth a line, so that a retry every second does not fill the log. It has
/// no clock and does no I/O.
struct FailureLog {
    /// Of different errors between two successes.
    private static let maxReported: Int = 32

    private var failingSince: ContinuousClock.Instant?
    /// The errors that have been reported since the last success. Their codes would not tell a node that is down from
    /// one that is back and rejects the certificate.
    private var reported: Set<String> = []

    /// Whether to report an error.
    ///
    /// - Parameter delay: how long requests must have been failing.
    mutating func noteFailure(_ message: String, at now: ContinuousClock.Instant, delay: Duration) -> Bool {
        let start = failingSince ?? now
        failingSince = start
        return now - start >= delay && reported.count < Self.maxReported && reported.insert(message).inserted
    }

    /// Whether to report the recovery.
    mutating func noteSuccess() -> Bool {
        defer { self = FailureLog() }
        return !reported.isEmpty
    }
}
