import VikWire

/// Decides when each write may go on to the log or to the leader, and rejects those that would wait too long.
///
/// The log is applied in order, so this is the only place where one write can overtake another. A write is *released*
/// once the ``WriteWindow`` has room for it and, unless it is reserved, the ``WritePace`` allows its cost. Until then
/// it waits in a ``FairQueue``.
struct WriteAdmission {
    /// An idle queue saves up the credit of this much time.
    private static let burstTicks = 10

    private var reserved = FairQueue()
    private var ordinary = FairQueue()
    var window: WriteWindow
    /// The cost that the pace allows now; nil for no limit.
    private var credit: Int?
    /// The cost of the write that is waiting for credit. It pays in advance, so that no debt holds up small writes.
    private var awaitedCredit = 0
    /// How much of the credit small writes may take from that write. They get up to a quarter of the pace, or they
    /// would wait for seconds whenever it is the turn of a large write and the pace is low.
    private var overtakingCredit = 0
    /// How many keys may be given a TTL now; nil unless expiry is overdue. They are limited to half as many as expire,
    /// so the backlog shrinks however fast clients write. Below 0 after a large write.
    private var deadlineCredit: Int?
    /// The last arrival tick that was checked for deadlocks. Once is enough, because later writes block no earlier one.
    private var checkedThrough: NodeInstant?
    /// The total cost of the writes released so far, except reserved ones.
    private(set) var releasedCost: UInt64 = 0
    private let options: NodeOptions

    init(_ options: NodeOptions) {
        self.options = options
        let largest = min(options.windowBytes.upperBound, options.raft.maxUncommittedBytes / 2)
        window = WriteWindow(bounds: min(options.windowBytes.lowerBound, largest)...largest)
    }

    var count: Int { reserved.count + ordinary.count }
    var isEmpty: Bool { reserved.isEmpty && ordinary.isEmpty }
    /// Whether writes are waiting for flushes and merges, rather than for each other.
    var isPaced: Bool { awaitedCredit > 0 && !ordinary.isEmpty }

    // MARK: Limits

    /// Call once per tick.
    mutating func tick(pace: Int?) {
        window.tick()
        credit = pace.map { min((credit ?? Self.burstTicks * $0) + $0, max(Self.burstTicks * $0, awaitedCredit)) }
        overtakingCredit = pace.map { min(overtakingCredit + $0 / 4, Self.burstTicks * $0) } ?? 0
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
        guard window.admits(cost.class, inFlight: inFlight) else { return false }
        if cost.class == .reserved { return reserved.isEmpty }
        guard ordinary.isEmpty, cost.amount <= credit ?? .max, cost.deadlines == 0 || deadlineCredit ?? 1 > 0 else {
            return false
        }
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
        if cost.deadlines > 0, let deadlineCredit, deadlineCredit <= 0 { return .expiryBehind }
        return awaitedCredit > 0 && cost.class != .reserved ? .engineBehind : .overloaded
    }

    // MARK: Departures

    /// Removes and returns the next write that the limits allow. Those whose clients have left are rejected instead.
    mutating func release(inFlight: WriteLoad, now: NodeInstant, _ replies: inout ReplyBatch) -> ClientWrite? {
        while let write = nextReserved(inFlight) ?? nextOrdinary(inFlight) {
            guard write.tick == now || !write.caller.hasLeft else {
                replies.append(.notApplied(.overloaded), to: write.caller)
                continue
            }
            if write.cost.class != .reserved { charge(write.cost) }
            return write
        }
        return nil
    }

    private mutating func nextReserved(_ inFlight: WriteLoad) -> ClientWrite? {
        guard !reserved.isEmpty, window.admits(.reserved, inFlight: inFlight),
            let cost = reserved.next(where: { _ in true })
        else { return nil }
        return reserved.removeNext(in: FairQueue.Group(cost))
    }

    private mutating func nextOrdinary(_ inFlight: WriteLoad) -> ClientWrite? {
        awaitedCredit = 0
        let (window, acceptsDeadlines) = (window, deadlineCredit ?? 1 > 0)
        func isOpen(_ group: FairQueue.Group) -> Bool {
            window.admits(group.isBulk ? .bulk : .small, inFlight: inFlight)
                && (acceptsDeadlines || !group.addsDeadlines)
        }
        guard let cost = ordinary.next(where: isOpen) else { return nil }
        guard let credit, cost.amount > credit else { return ordinary.removeNext(in: FairQueue.Group(cost)) }
        awaitedCredit = cost.amount
        guard let small = ordinary.next(where: { !$0.isBulk && isOpen($0) }),
            small.amount <= min(credit, overtakingCredit)
        else { return nil }
        overtakingCredit -= small.amount
        return ordinary.removeNext(in: FairQueue.Group(small))
    }

    private mutating func charge(_ cost: WriteCost) {
        releasedCost += UInt64(cost.amount)
        credit? -= cost.amount
        deadlineCredit? -= cost.deadlines
    }

    /// Removes and returns the writes that wait for expiry, while the expiry of `due` waits for them because of a
    /// touch. Releasing them instead would let any client bypass the limit on new deadlines.
    ///
    /// - Parameter tick: when `due` was found; before the current tick.
    mutating func removeDeadlocked(with due: [Deadline], arrivedBy tick: NodeInstant) -> [ClientWrite] {
        guard let deadlineCredit, deadlineCredit <= 0, checkedThrough != tick else { return [] }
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
