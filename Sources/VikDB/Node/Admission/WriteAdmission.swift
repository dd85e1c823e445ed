import VikWire

/// Decides when each write may go on to the log or to the leader, and rejects those that would wait too long.
///
/// The log is applied in order, so this is the only place where one write can overtake another. A write waits in a
/// ``FairQueue`` until the limits allow it: the ``WriteWindow`` and, unless it is reserved, the ``WritePace``. Then it
/// is *released*, or first prefetched and measured.
struct WriteAdmission {
    enum Turn {
        case release(ClientWrite)
        case prefetch(Proposal, PrefetchTicket)
    }

    /// An idle queue saves up the credit of this much time.
    private static let burstTicks = 10

    private var reserved = FairQueue()
    private var ordinary = FairQueue()
    var window: WriteWindow
    /// What the pace allows; nil for no limit. A write may take more than is left, and later ones wait for the debt.
    private var credit: Int?
    /// A quarter of the pace, with which small writes continue during that debt.
    private var smallCredit: Int = 0
    /// How many keys may be given a TTL now; nil unless expiry is overdue. They are limited to half as many as expire,
    /// so the backlog shrinks however fast clients write. Below 0 after a large write.
    private var deadlineCredit: Int?
    private var prefetches: ActivePrefetches
    /// The last arrival tick that was checked for deadlocks. Once is enough, because later writes block no earlier one.
    private var checkedThrough: NodeInstant?
    /// The total cost of the writes released so far, except reserved ones.
    private(set) var releasedCost: UInt64 = 0
    private let options: NodeOptions

    init(_ options: NodeOptions) {
        self.options = options
        prefetches = ActivePrefetches(maxCost: options.windowBytes.lowerBound)
        let largest = min(options.windowBytes.upperBound, options.raft.maxUncommittedBytes / 2)
        window = WriteWindow(bounds: min(options.windowBytes.lowerBound, largest)...largest)
    }

    var count: Int { reserved.count + ordinary.count }
    var isEmpty: Bool { reserved.isEmpty && ordinary.isEmpty }
    /// Whether writes are waiting for flushes and merges, rather than for each other.
    var isPaced: Bool { !hasCredit && !ordinary.isEmpty }

    /// The first invariant that does not hold, as a formula; nil if all do.
    func violatedInvariant() -> String? {
        let isBounded = max(reserved.count, ordinary.count) <= options.maxWaitingWrites
        return reserved.violatedInvariant() ?? ordinary.violatedInvariant()
            ?? firstViolated([("no queue exceeds maxWaitingWrites", isBounded)])
    }

    // MARK: Limits

    private var hasCredit: Bool { credit ?? 1 > 0 }
    private var acceptsDeadlines: Bool { deadlineCredit ?? 1 > 0 }

    /// Whether the limits allow one more write of this class and group.
    private func allows(_ class: WriteCost.Class, _ group: FairQueue.Group, inFlight: WriteLoad) -> Bool {
        guard window.admits(`class`, inFlight: inFlight) else { return false }
        if group.needsPrefetch, !prefetches.hasRoom(for: `class`) { return false }
        if group.addsDeadlines, !acceptsDeadlines { return false }
        return switch `class` {
        case .reserved: true
        case .small: hasCredit || smallCredit > 0
        case .bulk: hasCredit
        }
    }

    /// Call once per tick.
    mutating func tick(pace: Int?, now: NodeInstant) {
        window.tick()
        credit = pace.map { min((credit ?? Self.burstTicks * $0) + $0, Self.burstTicks * $0) }
        smallCredit = pace.map { min(smallCredit + $0 / 4, Self.burstTicks * $0) } ?? 0
        // Otherwise a write whose keys take longer to read than it may wait would never be served.
        for ticket in prefetches.tickets where now - ticket.since == 2 * options.starvationTime {
            requeue(ticket, MeasuredWork(bytes: options.windowBytes.lowerBound))
        }
        guard now >= .start + options.starvationTime else { return }
        reserved.promoteFlows(waitingSince: now - options.starvationTime)
        ordinary.promoteFlows(waitingSince: now - options.starvationTime)
    }

    /// The backlog has been worked off since the last tick.
    mutating func removePace() { credit = nil }

    mutating func setExpiry(isOverdue: Bool) { deadlineCredit = isOverdue ? deadlineCredit ?? 0 : nil }

    /// Records that a clock entry expires this many deadlines.
    mutating func noteExpiry(of deadlines: Int) {
        deadlineCredit = deadlineCredit.map { min($0 + deadlines / 2, deadlines) }
    }

    /// Whether a lease renewal, or a touch of a key in `due`, has been waiting since `tick` or earlier.
    func mayHoldRenewal(of due: [Deadline], arrivedBy tick: NodeInstant) -> Bool {
        (reserved.oldestRenewalArrival ?? .never) <= tick || ordinary.hasTouch(of: due, arrivedBy: tick)
    }

    // MARK: Arrivals

    /// Releases a write without queueing it, if no other is waiting and the limits allow it.
    mutating func releaseAtOnce(_ cost: WriteCost, inFlight: WriteLoad) -> Bool {
        guard cost.class == .reserved ? reserved.isEmpty : ordinary.isEmpty, !cost.needsPrefetch,
            allows(cost.class, FairQueue.Group(cost), inFlight: inFlight)
        else { return false }
        charge(cost)
        return true
    }

    /// Queues a write, or rejects it or others if there are too many.
    ///
    /// - Parameter released: the writes that were released and have no reply yet, and the cost of those among them
    ///   that have not been proposed or forwarded.
    /// - Returns: the writes to reject.
    mutating func enqueue(_ write: ClientWrite, released: (count: Int, cost: Int)) -> [ClientWrite] {
        let options = options
        func enqueue(in queue: inout FairQueue, count: Int, cost: Int) -> [ClientWrite] {
            // A write that has waited this long is about to be rejected, and this one is behind it.
            if let tick = queue.oldestArrival(aheadOf: write), write.tick - tick >= 3 * options.maxQueueTime / 4 {
                return [write]
            }
            var rejected: [ClientWrite] = []
            while queue.count + count >= options.maxWaitingWrites
                || queue.cost + cost >= options.raft.maxUncommittedBytes
            {
                guard let evicted = queue.evict(for: write) else { return rejected + [write] }
                rejected.append(evicted)
            }
            queue.append(write)
            return rejected
        }
        return write.cost.class == .reserved
            ? enqueue(in: &reserved, count: 0, cost: 0)
            : enqueue(in: &ordinary, count: released.count, cost: released.cost)
    }

    /// Why a write is rejected that would have to wait too long.
    func overload(_ cost: WriteCost) -> Refusal {
        if cost.deadlines > 0, !acceptsDeadlines { return .expiryBehind }
        return !hasCredit && cost.class != .reserved ? .engineBehind : .overloaded
    }

    // MARK: Departures

    /// What to do with the next write that the limits allow. Those whose clients have left are rejected instead.
    mutating func takeTurn(inFlight: WriteLoad, now: NodeInstant, _ replies: inout ReplyBatch) -> Turn? {
        while let (number, write) = next(inFlight: inFlight, now: now) {
            let hasLeft = write.tick < now && write.caller.hasLeft
            if write.cost.needsPrefetch, !hasLeft {
                return .prefetch(write.proposal, prefetches.begin(number, write.cost, at: now))
            }
            _ = write.cost.class == .reserved ? reserved.remove(number) : ordinary.remove(number)
            guard hasLeft else {
                charge(write.cost)
                return .release(write)
            }
            replies.append(.notApplied(.overloaded), to: write.caller)
        }
        return nil
    }

    private mutating func next(inFlight: WriteLoad, now: NodeInstant) -> (UInt64, ClientWrite)? {
        if !reserved.isEmpty {
            let open = FairQueue.Groups { allows(.reserved, $0, inFlight: inFlight) }
            if let number = reserved.takeTurn(among: open, at: now) { return (number, reserved[number]) }
        }
        let open = FairQueue.Groups { allows($0.isBulk ? .bulk : .small, $0, inFlight: inFlight) }
        return ordinary.takeTurn(among: open, at: now).map { ($0, ordinary[$0]) }
    }

    private mutating func charge(_ cost: WriteCost) {
        guard cost.class != .reserved else { return }
        releasedCost += UInt64(cost.amount)
        if !hasCredit { smallCredit -= cost.amount }
        credit? -= cost.amount
        deadlineCredit? -= cost.deadlines
    }

    mutating func finishPrefetch(_ ticket: PrefetchTicket, _ work: MeasuredWork) {
        prefetches.end(ticket)
        requeue(ticket, work)
    }

    private mutating func requeue(_ ticket: PrefetchTicket, _ work: MeasuredWork) {
        if ticket.class == .reserved {
            reserved.requeue(ticket.number, measured: work)
        } else {
            ordinary.requeue(ticket.number, measured: work)
        }
    }

    /// Removes and returns the writes that wait for expiry, while the expiry of `due` waits for them because of a
    /// touch. Releasing them instead would let any client bypass the limit on new deadlines.
    ///
    /// - Parameter tick: when `due` was found; before the current tick.
    mutating func removeDeadlocked(with due: [Deadline], arrivedBy tick: NodeInstant) -> [ClientWrite] {
        guard !acceptsDeadlines, checkedThrough != tick else { return [] }
        checkedThrough = tick
        return ordinary.removeTTLWrites(delayingTouchesOf: due, arrivedBy: tick)
    }

    /// Removes and returns the oldest write, if it arrived at `tick` or earlier.
    mutating func removeOldest(arrivedBy tick: NodeInstant) -> ClientWrite? {
        if let write = reserved.oldest, write.tick <= tick { return reserved.removeOldest() }
        guard let write = ordinary.oldest, write.tick <= tick else { return nil }
        return ordinary.removeOldest()
    }
}
