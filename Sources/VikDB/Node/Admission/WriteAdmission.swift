import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Decides when each write may go on to the log or to the leader, and rejects those that would wait too long.
///
/// The log is applied in order, so this is the only place where one write can overtake another. A write waits in a
/// ``FairQueue`` until the limits allow it: the ``WriteWindow`` and, unless it has priority, the ``WritePace``. Then it
/// is *released*, or first prefetched and measured.
///
/// Admission knows expiry only as an ``ExpiryStatus``, and access tokens only as the id in each write. It never replies
/// to a write that it returns: the caller must propose, forward or reject that write.
struct WriteAdmission {
    enum Turn {
        case release(ClientWrite)
        case prefetch(Proposal, PrefetchTicket)
    }

    /// A waiting write's payload is copied if its buffer is this much larger than rounding explains.
    private static let maxSpareBytes: Int = 512

    private var renewals = FairQueue()
    private var reserved = FairQueue()
    private var ordinary = FairQueue()
    var window: WriteWindow
    private(set) var pace = WritePace()
    private var paceCredit = PaceCredit()
    private var deadlineCredit = DeadlineCredit()
    private var prefetches: ActivePrefetches
    /// The last arrival tick that was checked for deadlocks. Once is enough, because later writes block no earlier one.
    private var checkedThrough: NodeInstant?
    /// The total cost of the writes released so far, except those with priority.
    private(set) var releasedCost: UInt64 = 0
    private let options: NodeOptions
    private let readAheadBytes: Int

    /// - Parameter readAheadBytes: no bulk write is prefetched while the waiting writes have read this much.
    init(_ options: NodeOptions, readAheadBytes: Int) {
        self.options = options
        self.readAheadBytes = readAheadBytes
        prefetches = ActivePrefetches(maxCost: options.windowBytes.lowerBound)
        // The window stays well below the amount at which the core rejects proposals.
        let largest = min(options.windowBytes.upperBound, options.raft.maxUncommittedBytes / 2)
        let smallest = min(options.windowBytes.lowerBound, largest)
        window = WriteWindow(bounds: smallest...largest)
    }

    var count: Int { renewals.count + reserved.count + ordinary.count }
    var isEmpty: Bool { renewals.isEmpty && reserved.isEmpty && ordinary.isEmpty }
    /// Whether writes are waiting for flushes and merges, rather than for each other.
    var isPaced: Bool { paceCredit.isExhausted && !ordinary.isEmpty }

    /// The first invariant that does not hold, as a formula; nil if all do.
    func violatedInvariant() -> String? {
        let isBounded = max(renewals.count, reserved.count, ordinary.count) <= options.maxWaitingWrites
        return renewals.violatedInvariant() ?? reserved.violatedInvariant() ?? ordinary.violatedInvariant()
            ?? firstViolated([("no queue exceeds maxWaitingWrites", isBounded)])
    }

    private mutating func withQueue<Value>(of class: WriteCost.Class, _ body: (inout FairQueue) -> Value) -> Value {
        switch `class` {
        case .renewal: body(&renewals)
        case .reserved: body(&reserved)
        case .small, .bulk: body(&ordinary)
        }
    }

    // MARK: Limits

    /// Whether the limits allow one more write of this class and group.
    private func allows(_ class: WriteCost.Class, _ group: FairQueue.Group, inFlight: WriteLoad) -> Bool {
        var limitedAs = `class`
        if group.needsPrefetch {
            guard prefetches.hasRoom(for: `class`) else { return false }
            if `class` == .bulk {
                guard ordinary.readBytes < readAheadBytes else { return false }
                // It may turn out to be small, so it is measured whenever a small write could go.
                limitedAs = .small
            }
        }
        guard window.admits(limitedAs, inFlight: inFlight) else { return false }
        if group.addsDeadlines, deadlineCredit.isExhausted { return false }
        return paceCredit.allows(limitedAs)
    }

    /// Call once per tick.
    ///
    /// - Parameter paceLimit: the cost that may be released per tick; nil for no limit.
    mutating func tick(paceLimit: Int?, now: NodeInstant) {
        window.tick()
        paceCredit.refill(pace: paceLimit)
        requeueSlowPrefetches(at: now)
        guard now >= .start + options.starvationTime else { return }
        renewals.promoteFlows(waitingSince: now - options.starvationTime)
        reserved.promoteFlows(waitingSince: now - options.starvationTime)
        ordinary.promoteFlows(waitingSince: now - options.starvationTime)
    }

    /// Stops waiting for the measurement of a write, and assumes that it fills the smallest window. Otherwise a write
    /// whose keys take longer to read than it may wait would never be served.
    private mutating func requeueSlowPrefetches(at now: NodeInstant) {
        let timeout = 2 * options.starvationTime
        for ticket in prefetches.tickets where now - ticket.since == timeout {
            requeue(ticket, MeasuredWork(bytes: options.windowBytes.lowerBound))
        }
    }

    /// - Parameter space: for a full disk, what may be written before a sweep must have reclaimed space.
    mutating func updatePace(_ backlog: EngineBacklog, space: Headroom?, now: NodeInstant) {
        pace.update(backlog, space: space, now: now)
    }

    /// Lets writes go before the next tick, because the backlog has been worked off since the last one.
    mutating func removePaceLimit() { paceCredit.removeLimit() }

    // MARK: Expiry

    /// Limits new deadlines for as long as expiry is overdue.
    mutating func follow(_ expiry: ExpiryStatus) { deadlineCredit.setExpiry(isOverdue: expiry.isOverdue) }

    /// Records that a clock entry expires this many deadlines.
    mutating func noteExpiry(of deadlines: Int) { deadlineCredit.earn(expired: deadlines) }

    /// Whether a timely renewal of any lease, or a timely touch of a key that is due, is waiting here.
    func holdsTimelyRenewal(for expiry: ExpiryStatus) -> Bool {
        if let oldest = renewals.oldest, oldest.tick <= expiry.foundAt { return true }
        return ordinary.hasTouch(of: expiry.dueDeadlines, arrivedBy: expiry.foundAt)
    }

    /// Removes and returns the writes that wait for expiry, while expiry waits for them because of a touch. Releasing
    /// them instead would let any client bypass the limit on new deadlines.
    ///
    /// Call this only at the start of a tick, so that no more writes can arrive in the tick of the last scan.
    mutating func removeDeadlocked(with expiry: ExpiryStatus) -> [ClientWrite] {
        guard deadlineCredit.isExhausted, checkedThrough != expiry.foundAt else { return [] }
        checkedThrough = expiry.foundAt
        return ordinary.removeTTLWrites(delayingTouchesOf: expiry.dueDeadlines, arrivedBy: expiry.foundAt)
    }

    // MARK: Arrivals

    /// Releases a write without queueing it, if no other is waiting and the limits allow it.
    mutating func releaseAtOnce(_ cost: WriteCost, inFlight: WriteLoad) -> Bool {
        let isQueueEmpty = withQueue(of: cost.class) { $0.isEmpty }
        guard isQueueEmpty, !cost.needsPrefetch else { return false }
        guard allows(cost.class, FairQueue.Group(cost), inFlight: inFlight) else { return false }
        charge(cost)
        return true
    }

    /// Queues a write, or rejects it or others if there are too many.
    ///
    /// - Parameter released: the writes that were released and have no reply yet, and the cost of those among them
    ///   that have not been proposed or forwarded.
    /// - Returns: the writes to reject.
    mutating func enqueue(_ write: ClientWrite, released: (count: Int, cost: Int)) -> [ClientWrite] {
        var write = write
        // A forwarded write is a slice of a receive buffer, all of which it would keep in memory.
        let payload = write.proposal.payload
        if payload.storageCapacity > 2 * payload.readableBytes + Self.maxSpareBytes {
            write.proposal.payload = ByteBufferAllocator().buffer(buffer: payload)
        }
        // Writes with priority have limits of their own, so that other writes cannot crowd them out.
        let counted = write.cost.class.hasPriority ? (count: 0, cost: 0) : released
        return withQueue(of: write.cost.class) { [options] in Self.enqueue(write, in: &$0, released: counted, options) }
    }

    private static func enqueue(
        _ write: ClientWrite, in queue: inout FairQueue, released: (count: Int, cost: Int), _ options: NodeOptions
    ) -> [ClientWrite] {
        // A write that has waited this long is about to be rejected, so one behind it has no chance.
        let hopelessWait = 3 * options.maxQueueTime / 4
        if let arrival = queue.oldestArrival(aheadOf: write), write.tick - arrival >= hopelessWait { return [write] }

        let maxCount = options.maxWaitingWrites - released.count
        let maxCost = options.raft.maxUncommittedBytes - released.cost
        var rejected: [ClientWrite] = []
        while queue.count >= maxCount || queue.cost >= maxCost {
            guard let evicted = queue.evict(for: write) else { return rejected + [write] }
            rejected.append(evicted)
        }
        queue.append(write)
        return rejected
    }

    /// The reason to give for a write of this cost that would have to wait too long: the limit that holds it back.
    func overload(_ cost: WriteCost) -> Rejection {
        if cost.deadlines > 0, deadlineCredit.isExhausted { return .expiryBehind }
        if !cost.class.hasPriority, paceCredit.isExhausted { return .engineBehind }
        return .overloaded
    }

    // MARK: Departures

    /// What to do with the next write that the limits allow. Those whose clients have left are rejected instead.
    mutating func takeTurn(inFlight: WriteLoad, now: NodeInstant, _ replies: inout ReplyBatch) -> Turn? {
        while let (number, write) = next(inFlight: inFlight, now: now) {
            // Only a write that has waited since an earlier tick is checked for a client that has left.
            if write.tick < now, write.caller.hasLeft {
                remove(number, of: write.cost.class)
                replies.append(.notApplied(.overloaded), to: write.caller)
                continue
            }
            // The write stays in its queue during the prefetch, and gets another turn once it is measured.
            if write.cost.needsPrefetch {
                let ticket = prefetches.begin(number, write.cost, at: now)
                return .prefetch(write.proposal, ticket)
            }
            remove(number, of: write.cost.class)
            charge(write.cost)
            return .release(write)
        }
        return nil
    }

    private mutating func remove(_ number: UInt64, of class: WriteCost.Class) {
        withQueue(of: `class`) { _ = $0.remove(number) }
    }

    /// Takes the turn of the next write that the limits allow, by priority. The write stays in its queue.
    private mutating func next(inFlight: WriteLoad, now: NodeInstant) -> (UInt64, ClientWrite)? {
        if !renewals.isEmpty {
            let open = FairQueue.Groups { allows(.renewal, $0, inFlight: inFlight) }
            if let number = renewals.takeTurn(among: open, at: now) { return (number, renewals[number]) }
        }
        if !reserved.isEmpty {
            let open = FairQueue.Groups { allows(.reserved, $0, inFlight: inFlight) }
            if let number = reserved.takeTurn(among: open, at: now) { return (number, reserved[number]) }
        }
        let open = FairQueue.Groups { group in allows(group.isBulk ? .bulk : .small, group, inFlight: inFlight) }
        guard let number = ordinary.takeTurn(among: open, at: now) else { return nil }
        return (number, ordinary[number])
    }

    /// Counts a released write against the pace and the limit on new deadlines. Writes with priority are free.
    private mutating func charge(_ cost: WriteCost) {
        guard !cost.class.hasPriority else { return }
        releasedCost += UInt64(cost.amount)
        paceCredit.spend(cost.amount)
        deadlineCredit.spend(cost.deadlines)
    }

    mutating func finishPrefetch(_ ticket: PrefetchTicket, _ work: MeasuredWork) {
        prefetches.end(ticket)
        requeue(ticket, work)
    }

    private mutating func requeue(_ ticket: PrefetchTicket, _ work: MeasuredWork) {
        withQueue(of: ticket.class) { $0.requeue(ticket.number, measured: work) }
    }

    /// Removes and returns the oldest write, if it arrived at `tick` or earlier.
    mutating func removeOldest(arrivedBy tick: NodeInstant) -> ClientWrite? {
        if let write = renewals.oldest, write.tick <= tick { return renewals.removeOldest() }
        if let write = reserved.oldest, write.tick <= tick { return reserved.removeOldest() }
        guard let write = ordinary.oldest, write.tick <= tick else { return nil }
        return ordinary.removeOldest()
    }
}

/// Limits how many keys may be given a TTL while expiry is overdue. They are limited to half as many as expire, so the
/// backlog shrinks however fast clients write.
struct DeadlineCredit {
    /// The number of deadlines that may be added now. Negative after a large write; nil unless expiry is overdue.
    private var credit: Int?

    var isExhausted: Bool {
        guard let credit else { return false }
        return credit <= 0
    }

    /// The limit sets in without credit, and ends as soon as expiry has caught up.
    mutating func setExpiry(isOverdue: Bool) {
        if !isOverdue {
            credit = nil
        } else if credit == nil {
            credit = 0
        }
    }

    /// Records that a clock entry expires this many deadlines. No more than that many can be saved up.
    mutating func earn(expired: Int) {
        guard let saved = credit else { return }
        credit = min(saved + expired / 2, expired)
    }

    mutating func spend(_ deadlines: Int) { credit? -= deadlines }
}

/// Enforces the ``WritePace`` as a token bucket: each tick adds credit, and each released write spends its cost.
///
/// A write may spend more than is left, or a large one could never go. Bulk writes then wait until the debt is paid.
/// Small writes continue meanwhile on a credit of their own, which grows at a quarter of the pace.
struct PaceCredit {
    /// An idle queue saves up the credit of this many ticks, so that a short burst is not delayed.
    private static let burstTicks: Int = 10

    /// Negative during a debt; nil while there is no pace.
    private var credit: Int?
    private var smallCredit: Int = 0

    /// Whether only small writes may go, if any.
    var isExhausted: Bool {
        guard let credit else { return false }
        return credit <= 0
    }

    func allows(_ class: WriteCost.Class) -> Bool {
        switch `class` {
        case .renewal, .reserved: true
        case .small: !isExhausted || smallCredit > 0
        case .bulk: !isExhausted
        }
    }

    /// Call once per tick.
    ///
    /// - Parameter pace: the cost allowed per tick; nil for no limit.
    mutating func refill(pace: Int?) {
        guard let pace else {
            credit = nil
            smallCredit = 0
            return
        }
        let maxCredit = Self.burstTicks * pace
        // A pace that has just set in starts with a full bucket.
        let saved = credit ?? maxCredit
        credit = min(saved + pace, maxCredit)
        smallCredit = min(smallCredit + pace / 4, maxCredit)
    }

    /// Lifts the limit until the next ``refill(pace:)``.
    mutating func removeLimit() { credit = nil }

    mutating func spend(_ amount: Int) {
        if isExhausted { smallCredit -= amount }
        credit? -= amount
    }
}
