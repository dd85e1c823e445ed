import NIOCore
import VikPlatform
import VikStorage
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
    private static let longestTurn: TimeAmount = .milliseconds(100)
    /// Only this many of every 1,000 milliseconds count, because clocks drift and the next leader's may be slower.
    private static let countedOfThousand: UInt64 = 999
    /// A leader that fails takes the time since its last clock entry with it. So while a key or lease is pending, the
    /// interval between entries is a hundredth of its remaining time or a tenth of the term so far, whichever is less,
    /// clamped to these bounds.
    private static let intervals: ClosedRange<ClusterDuration> = .milliseconds(100) ... .seconds(60)
    /// The minimum time between scans unless there is a backlog, so that frequent expiries are batched.
    private static let batching: ClusterDuration = .milliseconds(100)
    /// A backlog counts as overdue once its oldest deadline passed this long ago.
    private static let overdueAfter: ClusterDuration = .milliseconds(500)
    /// The serving time that a client gets to repeat a renewal.
    private static let retryTime: ClusterDuration = .seconds(1)
    /// The gateway asks the cluster to remember idempotency keys for longer, to make up for it.
    private static let maxLagForKeys: ClusterDuration = .seconds(1)

    private var term: Term = 0
    private var servedTime: TimeAmount = .zero
    private var lastTurn: MonotonicInstant = .distantPast
    private var isServing = false
    /// The serving time in this leader's last clock entry.
    private var proposedAt: ClusterDuration = .zero

    /// The result of the last scan, until the deadlines that it found are proposed.
    private var scan: DeadlineScan?
    private var start = DeadlineScan.Start()
    /// The earliest deadline added since the last scan.
    private var firstNew = ClusterTime.never
    private var isScanning = false
    /// The earliest value of ``served`` at which to scan again.
    private var scanAt: ClusterDuration = .zero
    /// The earliest value of ``served`` at which anything may expire.
    private var expireAt: ClusterDuration = .zero
    /// The clock entry that is expiring the due deadlines; 0 if there is none.
    private(set) var pendingEntry: LogIndex = 0
    /// Whether deadlines fall due faster than they are expired.
    private(set) var isOverdue = false

    package init() {}

    /// The serving time since this node became the leader.
    package var served: ClusterDuration {
        let countedNanoseconds = UInt64(servedTime.nanoseconds) / 1_000 * Self.countedOfThousand
        return .milliseconds(countedNanoseconds / 1_000_000)
    }

    /// Counts the time since the last call, if the leader was serving then. A new term starts again from zero.
    ///
    /// - Parameter isServing: whether the leader would accept a renewal from now on; nil if unchanged.
    /// - Returns: the time that was not counted.
    package mutating func count(to now: MonotonicInstant, in term: Term, isServing: Bool?) -> TimeAmount {
        if term != self.term {
            self = Timekeeper()
            self.term = term
            lastTurn = now
        }
        let passed = now.duration(since: lastTurn)
        let counted = self.isServing ? min(passed, Self.longestTurn) : .zero
        servedTime += counted
        lastTurn = now
        if let isServing { self.isServing = isServing }
        return passed - counted
    }

    /// Whether this leader has counted time that a key or lease may be waiting for, and has not logged it.
    func hasUnloggedTime(in term: Term) -> Bool {
        guard term == self.term, served > proposedAt else { return false }
        // Without the result of a scan, any deadline may be pending.
        guard let scan else { return true }
        return !scan.due.isEmpty || scan.next < .never || firstNew < .never
    }

    /// Whether the clock is too far behind to record an idempotency key.
    func isClockOutdated(in term: Term) -> Bool { term == self.term && served >= proposedAt + Self.maxLagForKeys }

    /// Whether a key or lease may be waiting for the clock.
    var awaitsExpiry: Bool {
        if isScanning || firstNew < .never { return true }
        if let scan { return scan.nextExpiry < .never }
        // Without the result of a scan, any deadline may be pending once this node has begun to count time.
        return term > 0
    }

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
        // The last scan still shows what is due next, unless it was cut short or an earlier deadline has been added.
        guard let scan, !scan.isCut, self.firstNew >= scan.nextExpiry else { return beginScan() }
        guard scan.next < .never else { return nil }
        let time = scan.clock.time(after: served, in: term)
        if scan.next < time { return beginScan() }
        // Nothing is due, but the time must be logged now and then.
        let interval = entryInterval(nextExpiry: scan.nextExpiry, at: time)
        return served >= proposedAt + interval ? .propose([]) : nil
    }

    /// The time between clock entries that expire nothing, as ``intervals`` describes it.
    private func entryInterval(nextExpiry: ClusterTime, at time: ClusterTime) -> ClusterDuration {
        // Only idempotency keys are pending, and forgetting them late does no harm.
        guard nextExpiry < .never else { return Self.intervals.upperBound }
        let remaining = nextExpiry.duration(since: time)
        let wanted: ClusterDuration = min(remaining / 100, served / 10)
        return min(max(wanted, Self.intervals.lowerBound), Self.intervals.upperBound)
    }

    private mutating func beginScan() -> Step {
        if firstNew < .never { start.rewind(to: firstNew) }
        isScanning = true
        firstNew = .never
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
        self.scan = scan
        start = scan.start
        isScanning = false
        scanAt = scan.hasBacklog ? served : served + Self.batching
        isOverdue = scan.hasBacklog && scan.lateness >= Self.overdueAfter
        return true
    }

    /// The scan could not read a table, and is repeated after a while.
    mutating func failScan(in term: Term) {
        guard term == self.term else { return }
        isScanning = false
        scan = nil
        scanAt = served + Self.retryTime
    }

    /// Records that a clock entry was proposed at `index`.
    mutating func proposed(at index: LogIndex, expires: Bool) {
        proposedAt = served
        if expires {
            pendingEntry = index
            scan = nil
        }
    }
}
