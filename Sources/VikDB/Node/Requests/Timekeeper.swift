import VikWire

/// Advances the cluster's clock while this node is the leader, and expires the keys and leases that are due.
///
/// This is the only place where a monotonic clock decides anything (invariant 37). It errs on the safe side by counting
/// only the time during which this leader could have accepted a renewal, so nothing expires because the cluster was
/// unavailable.
package struct Timekeeper {
    enum Step {
        /// Scan the list of deadlines from this position.
        case look(from: [UInt8])
        /// Propose a clock entry with the current time and these due deadlines.
        case say([Deadline])
    }

    /// The maximum number and size of the keys and leases that one entry expires. Other writes wait for that entry.
    static let maxEnds = 300
    static let maxEndBytes = 256 << 10
    /// A longer turn of the loop means that the machine was suspended or the process was stopped.
    private static let longestTurn: UInt64 = 100_000_000
    /// Only this many of every 1,000 milliseconds count, because clocks drift and the next leader's may be slower.
    private static let countedOfThousand: UInt64 = 999
    /// While a deadline is pending, the interval between clock entries is a hundredth of the remaining time, clamped to
    /// these bounds. A leader change can delay an expiry by that much.
    private static let pauses: ClosedRange<UInt64> = 1_000...60_000
    private static let pausePart: UInt64 = 100
    /// The minimum milliseconds between rounds of expiry, so that frequent expiries are batched.
    private static let gathering: UInt64 = 100

    private var term: Term = 0
    /// Nanoseconds.
    private var servedTime: UInt64 = 0
    private var lastTurn: UInt64 = 0
    private var isServing = false
    /// The serving time in this leader's last clock entry.
    private var saidAt: UInt64 = 0

    /// The result of the last scan; nil if this leader has not scanned yet.
    private var listed: ListedDeadlines?
    /// No deadline is listed before this position.
    private var place = ListedDeadlines.start
    /// The earliest deadline added since the last scan.
    private var firstNew = UInt64.max
    private var isLooking = false
    /// The earliest value of ``served`` at which to scan again.
    private var looksAt: UInt64 = 0
    /// The pending entry that expires the due deadlines.
    private var ending: LogIndex?

    package init() {}

    /// Milliseconds of serving time since this node became the leader.
    package var served: UInt64 { servedTime / 1_000 * Self.countedOfThousand / 1_000_000 }

    /// - Parameters:
    ///   - now: in nanoseconds.
    ///   - isServing: whether the leader would accept a renewal from now on; nil if unchanged.
    /// - Returns: nanoseconds that were not counted.
    package mutating func count(to now: UInt64, in term: Term, isServing: Bool?) -> UInt64 {
        if term != self.term {
            self = Timekeeper()
            (self.term, lastTurn) = (term, now)
        }
        let passed = now - min(now, lastTurn)
        let counted = self.isServing ? min(passed, Self.longestTurn) : 0
        servedTime += counted
        (lastTurn, self.isServing) = (now, isServing ?? self.isServing)
        return passed - counted
    }

    /// What to do next, if anything.
    ///
    /// - Parameters:
    ///   - applied: the last applied index.
    ///   - firstNew: the earliest deadline added since the last call.
    mutating func step(applied: LogIndex, firstNew: UInt64) -> Step? {
        self.firstNew = min(self.firstNew, firstNew)
        if let ending {
            guard applied >= ending else { return nil }
            self.ending = nil
            // Some may be left, if there were many keys.
            if let first = listed?.due.first { place = ListedDeadlines.place(of: first) }
            looksAt = listed?.isCut ?? true ? served : served + Self.gathering
            listed = nil
        }
        guard !isLooking, served >= looksAt else { return nil }
        guard let listed else { return look() }
        guard listed.due.isEmpty else { return .say(listed.due) }
        let next = min(listed.next?.time ?? .max, self.firstNew)
        guard next < .max else { return nil }
        let time = listed.clock.time(after: served, in: term)
        guard next >= time else { return look() }
        let pause = min(max((next - time) / Self.pausePart, Self.pauses.lowerBound), Self.pauses.upperBound)
        return served >= saidAt + pause ? .say([]) : nil
    }

    private mutating func look() -> Step {
        isLooking = true
        if firstNew < .max {
            let new = ListedDeadlines.place(from: firstNew)
            if new.precedes(place) { place = new }
            firstNew = .max
        }
        return .look(from: place)
    }

    /// Called when a renewal is rejected: the time since the last turn does not count.
    mutating func interrupt() { isServing = false }

    /// - Returns: how many milliseconds the first deadline is overdue; nil if none is due.
    mutating func found(_ listed: ListedDeadlines, in term: Term) -> UInt64? {
        guard term == self.term else { return nil }
        isLooking = false
        self.listed = listed
        guard let first = listed.due.first else {
            if let next = listed.next { place = ListedDeadlines.place(of: next) }
            return nil
        }
        return listed.clock.time(after: served, in: term) - first.time
    }

    /// Records that a clock entry was proposed. `index` is its index if it expires anything, and nil otherwise.
    mutating func hasSaid(ending index: LogIndex?) {
        saidAt = served
        ending = index ?? ending
    }
}
