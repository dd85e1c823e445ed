import NIOCore
import VikWire

/// The pauses before retries. They double with each failure in a row, up to a limit.
package struct ExponentialBackoff: Sendable {
    private let first: Duration
    private let longest: Duration
    /// Nil if the pauses have no jitter.
    private var random: SplitMix64?
    private var failures: Int = 0
    /// The end of the pause that ``fail(at:)`` began.
    package private(set) var until: Duration = .zero

    /// - Parameter jitterSeed: shortens each pause by up to half, so that nodes that failed together do not retry
    ///   together. The same seed gives the same pauses.
    package init(first: Duration, longest: Duration, jitterSeed: UInt64? = nil) {
        precondition(first > .zero && first <= longest)
        self.first = first
        self.longest = longest
        random = jitterSeed.map { SplitMix64(seed: $0) }
    }

    /// The pause without jitter.
    ///
    /// - Parameter count: at least 1.
    package func pause(afterFailures count: Int) -> Duration {
        var pause = first
        for _ in 1..<count {
            guard pause < longest else { break }
            pause *= 2
        }
        return min(pause, longest)
    }

    /// Counts a failure, and returns the pause that follows it.
    package mutating func nextPause() -> Duration {
        failures += 1
        let ceiling = pause(afterFailures: failures)
        guard let number = random?.next() else { return ceiling }
        let maxJitter = UInt64(TimeAmount(ceiling).nanoseconds / 2)
        return ceiling - .nanoseconds(number % (maxJitter + 1))
    }

    /// Continues as if the pauses had already reached their limit.
    package mutating func skipToLongest() {
        while pause(afterFailures: failures + 1) < longest { failures += 1 }
    }

    /// Begins the next pause, for a caller that polls ``allowsAttempt(at:)`` instead of setting a timer.
    package mutating func fail(at now: Duration) {
        until = now + nextPause()
    }

    package func allowsAttempt(at now: Duration) -> Bool { now >= until }

    /// After a success.
    package mutating func reset() {
        failures = 0
        until = .zero
    }
}
