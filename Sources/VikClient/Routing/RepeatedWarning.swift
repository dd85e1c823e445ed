import Synchronization

/// Decides when to log a fault that needs a person: at once, and again for as long as it recurs. Thread-safe.
///
/// It depends on time alone. A flag would have to be cleared after every kind of recovery.
package final class RepeatedWarning: Sendable {
    private static let interval: Duration = .seconds(30)

    private let last = Mutex<ContinuousClock.Instant?>(nil)

    package init() {}

    package func isDue(at now: ContinuousClock.Instant = .now) -> Bool {
        last.withLock { last in
            if let last, now < last + Self.interval { return false }
            last = now
            return true
        }
    }
}
