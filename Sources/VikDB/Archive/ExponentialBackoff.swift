/// The length of the pause before a retry. It doubles with each failure in a row, up to a limit.
package struct ExponentialBackoff: Sendable {
    private let first: Duration
    private let longest: Duration

    /// - Parameter first: must be positive.
    package init(first: Duration, longest: Duration) {
        self.first = first
        self.longest = longest
    }

    /// - Parameter count: at least 1.
    package func pause(afterFailures count: Int) -> Duration {
        var pause = first
        for _ in 1..<count {
            guard pause < longest else { break }
            pause *= 2
        }
        return min(pause, longest)
    }
}
