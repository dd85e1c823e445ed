import VikPlatform
import VikWire

/// Detects an operation that is pending for too long, and decides when to log that.
struct StallWatch {
    enum Turn: Equatable {
        case began
        /// `longest` is how long the slowest operation was pending.
        case ended(longest: NodeDuration)
    }

    /// An operation that has been pending for this long counts as stalled.
    let limit: NodeDuration
    /// The stall-free time that ends an episode. An intermittently slow disk thus produces two log lines in total, not
    /// two per write.
    let calm: NodeDuration
    private(set) var delay: NodeDuration = .zero
    private var longest: NodeDuration = .zero
    /// Set from the first stall until the episode is over.
    private var lastStalledAt: NodeInstant?

    init(limit: NodeDuration, calm: NodeDuration) {
        self.limit = limit
        self.calm = calm
    }

    var isStalled: Bool { delay >= limit }
    /// Whether it is stalled, or was within the last `calm`.
    var isInEpisode: Bool { lastStalledAt != nil }

    /// - Parameter delay: how long the current operation has been pending; 0 if there is none.
    /// - Returns: whether an episode of stalls has just begun or ended; nil if neither.
    mutating func observe(_ delay: NodeDuration, at now: NodeInstant) -> Turn? {
        self.delay = delay
        if isStalled {
            let beginsEpisode = lastStalledAt == nil
            lastStalledAt = now
            longest = max(longest, delay)
            return beginsEpisode ? .began : nil
        }
        guard let since = lastStalledAt, now - since >= calm else { return nil }
        let turn = Turn.ended(longest: longest)
        lastStalledAt = nil
        longest = .zero
        return turn
    }
}
