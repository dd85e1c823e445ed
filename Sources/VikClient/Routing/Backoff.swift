/// Pauses between retries. They start at 50 ms and double up to a second.
struct Backoff {
    private static let shortest: Duration = .milliseconds(50)
    private static let longest: Duration = .seconds(1)
    /// Enough to reach ``longest``.
    private static let maxDoublings: Int = 5

    private var pauses = 0
    private let dialer: Dialer

    init(_ dialer: Dialer) {
        self.dialer = dialer
    }

    /// - Parameter number: counts the pauses in a row, from 1.
    static func pause(number: Int) -> Duration {
        let doublings = min(number - 1, maxDoublings)
        return min(shortest * (1 << doublings), longest)
    }

    mutating func pause(notBeyond deadline: Instant? = nil) async {
        pauses += 1
        await dialer.pause(Self.pause(number: pauses), notBeyond: deadline)
    }
}

extension Dialer {
    /// Has jitter, so that clients do not all return at once. Returns early if the task is cancelled.
    func pause(_ duration: Duration, notBeyond deadline: Instant?) async {
        var end = Instant.now + duration * Double.random(in: 0.75...1)
        if let deadline { end = min(end, deadline) }
        await sleep(until: end)
    }
}
