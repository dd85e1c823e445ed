/// Spaces out the attempts at one kind of step: the pause doubles with each failure in a row.
struct RetryPause {
    private static let shortest: Duration = .milliseconds(250)

    private let longest: Duration
    private var pause: Duration = .zero
    /// The end of the current pause.
    private(set) var until: Duration = .zero

    init(longest: Duration) { self.longest = longest }

    func allowsAttempt(at now: Duration) -> Bool { now >= until }

    mutating func fail(at now: Duration) {
        pause = min(max(pause * 2, Self.shortest), longest)
        until = now + pause
    }

    mutating func reset() {
        pause = .zero
        until = .zero
    }
}
