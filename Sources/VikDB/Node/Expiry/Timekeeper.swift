import VikWire

/// Advances the cluster's clock while this node is the leader, and expires the keys and leases that are due.
///
/// This is the only place where a monotonic clock decides anything (invariant 37). It errs on the safe side by counting
/// only the time during which this leader could have accepted a renewal, so nothing expires because the cluster was
/// unavailable.
package struct Timekeeper {
    enum Step {
        case scan(from: DeadlineScan.Start)
        /// Propose a clock entry with the current time and these due deadlines.
        case propose([Deadline])
    }

    /// A longer turn of the loop means that the machine was suspended or the process was stopped.
    private static let longestTurn: UInt64 = 100_000_000
    /// Only this many of every 1,000 milliseconds count, because clocks drift and the next leader's may be slower.
    private static let countedOfThousand: UInt64 = 999
    /// A leader that fails takes the time since its last clock entry with it. So while a key or lease is pending, the
    /// interval between entries is a hundredth of its remaining time or a tenth of the term so far, whichever is less,
    /// clamped to these bounds.
    private static let intervals: ClosedRange<UInt64> = 100...60_000
    /// The minimum milliseconds between scans unless there is a backlog, so that frequent expiries are batched.
    private static let batching: UInt64 = 100
    /// A backlog counts as overdue once its oldest deadline passed this many milliseconds ago.
    private static let overdueAfter: UInt64 = 500
    /// The milliseconds of serving time that a client gets to repeat a renewal.
    private static let retryTime: UInt64 = 1_000

    private var term: Term = 0
    /// Nanoseconds.
    private var servedTime: UInt64 = 0
    private var lastTurn: UInt64 = 0
    private var isServing = false
    /// The serving time in this leader's last clock entry.
    private var proposedAt: UInt64 = 0

    /// The result of the last scan, until the deadlines that it found are proposed.
    private var scan: DeadlineScan?
    private var start = DeadlineScan.Start()
    /// The earliest deadline added since the last scan.
    private var firstNew = ClusterTime.never
    private var isScanning = false
    /// The earliest value of ``served`` at which to scan again.
    private var scanAt: UInt64 = 0
    /// The earliest value of ``served`` at which anything may expire.
    private var expireAt: UInt64 = 0
    /// The clock entry that is expiring the due deadlines; 0 if there is none.
    private(set) var pendingEntry: LogIndex = 0
    /// Whether deadlines fall due faster than they are expired.
    private(set) var isOverdue = false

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

    /// Whether this leader has counted time that a key or lease may be waiting for, and has not logged it.
    func hasUnloggedTime(in term: Term) -> Bool {
        guard term == self.term, served > proposedAt else { return false }
        return scan.map { !$0.due.isEmpty || min($0.next, firstNew) < .never } ?? true
    }

    /// Whether a key or lease may be waiting for the clock.
    var awaitsExpiry: Bool { isScanning || firstNew < .never || scan.map { $0.nextExpiry < .never } ?? (term > 0) }

    /// What to do next, if anything.
    ///
    /// - Parameters:
    ///   - applied: the last applied index.
    ///   - firstNew: the earliest deadline added since the last call.
    mutating func step(applied: LogIndex, firstNew: ClusterTime) -> Step? {
        self.firstNew = min(self.firstNew, firstNew)
        guard applied >= pendingEntry, !isScanning else { return nil }
        pendingEntry = 0
        guard served >= expireAt else { return nil }
        if let due = scan?.due, !due.isEmpty { return .propose(due) }
        guard served >= scanAt else { return nil }
        guard let scan, !scan.isCut, self.firstNew >= scan.nextExpiry else { return beginScan() }
        guard scan.next < .never else { return nil }
        let time = scan.clock.time(after: served, in: term)
        guard scan.next >= time else { return beginScan() }
        // Forgetting idempotency keys late does no harm.
        let wanted =
            scan.nextExpiry == .never ? .max : min(scan.nextExpiry.milliseconds(since: time) / 100, served / 10)
        let interval = min(max(wanted, Self.intervals.lowerBound), Self.intervals.upperBound)
        return served >= proposedAt + interval ? .propose([]) : nil
    }

    private mutating func beginScan() -> Step {
        if firstNew < .never { start.rewind(to: firstNew) }
        (isScanning, firstNew) = (true, .never)
        return .scan(from: start)
    }

    /// The deadlines that the last scan found due, and that have yet to be proposed.
    var dueDeadlines: [Deadline] { scan?.due ?? [] }

    /// Called when a renewal is rejected: the time since the last turn does not count.
    mutating func interrupt() { isServing = false }

    /// Called when a renewal is rejected after a long wait, a part of which has counted. Its retry must come first.
    mutating func awaitRetry() { expireAt = served + Self.retryTime }

    /// - Returns: false if the scan is from an earlier term.
    mutating func finish(_ scan: DeadlineScan, in term: Term) -> Bool {
        guard term == self.term else { return false }
        (self.scan, start, isScanning) = (scan, scan.start, false)
        scanAt = scan.hasBacklog ? served : served + Self.batching
        isOverdue = scan.hasBacklog && scan.lateness >= Self.overdueAfter
        return true
    }

    /// Records that a clock entry was proposed at `index`.
    mutating func proposed(at index: LogIndex, expires: Bool) {
        proposedAt = served
        if expires { (pendingEntry, scan) = (index, nil) }
    }
}
