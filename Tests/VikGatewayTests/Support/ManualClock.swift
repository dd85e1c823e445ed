import Synchronization
import VikPlatform
import VikTestSupport

/// A node's expiry clock, which stands still until a test advances it.
final class ManualClock: Sendable {
    /// A node takes a longer step for a pause of its process, and does not count all of it.
    private static let maxStep: UInt64 = 100_000_000

    private let nanoseconds = Mutex((now: UInt64(0), target: UInt64(0)))

    func read() -> MonotonicInstant {
        nanoseconds.withLock {
            $0.now = min($0.now + Self.maxStep, $0.target)
            return MonotonicInstant(nanoseconds: $0.now)
        }
    }

    /// Returns once the node has seen the new time.
    func advance(milliseconds: UInt64) throws {
        nanoseconds.withLock { $0.target += milliseconds * 1_000_000 }
        try poll(for: "the node to read its clock") {
            nanoseconds.withLock { $0.now == $0.target } ? () : nil
        }
    }
}
