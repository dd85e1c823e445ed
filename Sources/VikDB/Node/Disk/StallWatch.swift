import VikWire

/// Detects an operation that is pending for too long, and decides when to log that. Counts in ticks.
struct StallWatch {
    enum Turn: Equatable {
        case began
        /// `longest` is how long the slowest operation was pending.
        case ended(longest: UInt64)
    }

    /// An operation that has been pending for this many ticks counts as stalled.
    let limit: UInt64
    /// The stall-free time that ends an episode. An intermittently slow disk thus produces two log lines in total, not
    /// two per write.
    let calm: UInt64
    private(set) var ticksOut: UInt64 = 0
    private var longest: UInt64 = 0
    /// Set from the first stall until the episode is over.
    private var lastStalledAt: UInt64?

    init(limit: UInt64, calm: UInt64) {
        self.limit = limit
        self.calm = calm
    }

    var isStalled: Bool { ticksOut >= limit }
    /// Whether it is stalled, or was within the last `calm` ticks.
    var isInEpisode: Bool { lastStalledAt != nil }

    /// - Parameter ticksOut: how long the current operation has been pending; 0 if there is none.
    mutating func observe(_ ticksOut: UInt64, at now: UInt64) -> Turn? {
        self.ticksOut = ticksOut
        if isStalled {
            defer { lastStalledAt = now }
            longest = max(longest, ticksOut)
            return lastStalledAt == nil ? .began : nil
        }
        guard let since = lastStalledAt, now - since >= calm else { return nil }
        defer {
            lastStalledAt = nil
            longest = 0
        }
        return .ended(longest: longest)
    }
}

/// Decides when to repeat a message about a persistent condition. It is logged immediately, then at intervals that
/// double up to a limit, and immediately again if the text changes. Counts in ticks.
struct Reminder {
    private let first: UInt64
    private let longest: UInt64
    private var text: String?
    private var next: UInt64 = 0
    private var interval: UInt64 = 0

    init(first: UInt64, longest: UInt64) {
        self.first = first
        self.longest = longest
    }

    /// Whether to log `text` now. Pass nil once the condition has cleared.
    mutating func isDue(_ text: String?, at now: UInt64) -> Bool {
        guard let text else {
            self.text = nil
            return false
        }
        if text != self.text {
            self.text = text
            interval = first
        } else if now < next {
            return false
        } else {
            interval = min(2 * interval, longest)
        }
        next = now + interval
        return true
    }
}
