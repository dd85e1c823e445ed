import VikClient

/// Decides which errors of a registration are worth a line, so that a retry every second does not fill the log. It has
/// no clock and does no I/O.
struct RegistrationLog {
    private var failingSince: ContinuousClock.Instant?
    /// The errors that have been reported since the last success.
    private var reported: Set<VikError.Code> = []

    /// Whether to report an error.
    ///
    /// - Parameter delay: how long requests must have been failing.
    mutating func noteFailure(_ code: VikError.Code, at now: ContinuousClock.Instant, delay: Duration) -> Bool {
        let start = failingSince ?? now
        failingSince = start
        return now - start >= delay && reported.insert(code).inserted
    }

    /// Whether to report the recovery.
    mutating func noteSuccess() -> Bool {
        defer { self = RegistrationLog() }
        return !reported.isEmpty
    }
}
