import DequeModule
import HeapModule
import VikWire

/// Waiting writes, served by weighted fair queueing (Demers, Keshav and Shenker, 1989): tokens share by cost, and so do
/// the connections of each.
///
/// A connection has one request at a time, so each write stands for a connection. A token's writes of similar cost form
/// a *flow*, which is served in order of arrival, and whose weight is its part of the token's writes. The next write is
/// the one that would finish first if all flows were served at once, so a small one overtakes large ones unless
/// ``KeyOrder`` blocks it.
struct FairQueue {
    /// Flows that the caller can hold back together.
    struct Group: Hashable {
        let isBulk: Bool
        let addsDeadlines: Bool

        static let all = [false, true].flatMap { isBulk in
            [false, true].map { Group(isBulk: isBulk, addsDeadlines: $0) }
        }

        init(isBulk: Bool, addsDeadlines: Bool) {
            self.isBulk = isBulk
            self.addsDeadlines = addsDeadlines
        }

        init(_ cost: WriteCost) { self.init(isBulk: cost.class == .bulk, addsDeadlines: cost.deadlines > 0) }

        fileprivate var position: Int { (isBulk ? 2 : 0) + (addsDeadlines ? 1 : 0) }
    }

    private struct FlowKey: Hashable {
        let token: TokenID
        /// The costs in a flow differ by less than a factor of two.
        let magnitude: Int
        let group: Group

        init(_ write: ClientWrite) {
            (token, group) = (write.proposal.stamp.token, Group(write.cost))
            magnitude = write.cost.amount.leadingZeroBitCount
        }
    }

    private final class Flow {
        let key: FlowKey
        /// Orders flows that are otherwise equal, so that simulations are deterministic.
        let serial: UInt64
        /// The numbers of its writes, and of those that are not blocked. Both are ascending, and may include writes
        /// that have left, though not at the front.
        var members = Deque<UInt64>()
        var ready = Deque<UInt64>()
        var share = Share()
        /// The virtual time at which its next write starts.
        var start = 0.0
        /// Whether it has a ``Turn``.
        var isScheduled = false

        init(key: FlowKey, serial: UInt64) {
            self.key = key
            self.serial = serial
        }
    }

    private struct Turn: Comparable {
        let finish: Double
        let flow: Flow

        static func < (left: Turn, right: Turn) -> Bool {
            (left.finish, left.flow.serial) < (right.finish, right.flow.serial)
        }

        static func == (left: Turn, right: Turn) -> Bool { left.flow === right.flow }
    }

    private struct Share {
        var count = 0
        var cost = 0

        mutating func change(by sign: Int, _ write: ClientWrite) {
            (count, cost) = (count + sign, cost + sign * write.cost.amount)
        }
    }

    private var writes: [UInt64: (write: ClientWrite, flow: Flow, wasBlocked: Bool)] = [:]
    /// The numbers of the oldest write, and of the next one to arrive.
    private var (oldestNumber, nextNumber): (UInt64, UInt64) = (0, 0)
    /// The numbers of the renewals, in the manner of ``Flow/members``.
    private var renewals = Deque<UInt64>()
    private var touches = QueuedTouches()
    private var flows: [FlowKey: Flow] = [:]
    private var tokens: [TokenID: Share] = [:]
    private var turns = [Heap<Turn>](repeating: Heap(), count: Group.all.count)
    private var order = KeyOrder()
    private var virtualTime = 0.0
    private(set) var count = 0
    private(set) var cost = 0

    var isEmpty: Bool { count == 0 }
    var oldest: ClientWrite? { isEmpty ? nil : writes[oldestNumber]?.write }
    var oldestRenewalArrival: NodeInstant? { renewals.first.flatMap { writes[$0]?.write.tick } }

    /// The arrival tick of the oldest write that `write` would queue behind in its flow, if there is one. A write
    /// that was blocked does not count, because its age says nothing about the speed of the flow.
    func oldestArrival(aheadOf write: ClientWrite) -> NodeInstant? {
        guard !isEmpty, let first = flows[FlowKey(write)]?.ready.first.flatMap({ writes[$0] }) else { return nil }
        return first.wasBlocked ? nil : first.write.tick
    }

    func hasTouch(of deadlines: [Deadline], arrivedBy tick: NodeInstant) -> Bool {
        !touches.last(for: deadlines, arrivedBy: tick).isEmpty
    }

    mutating func append(_ write: ClientWrite) {
        let (key, number) = (FlowKey(write), nextNumber)
        nextNumber += 1
        // Idle flows are kept for their virtual time, but not without limit.
        if flows.count > 2 * count + 64 { flows = flows.filter { $0.value.share.count > 0 } }
        let flow = flows[key] ?? Flow(key: key, serial: number)
        flows[key] = flow
        let isBlocked = order.add(number, write.proposal)
        writes[number] = (write, flow, isBlocked)
        flow.members.append(number)
        if write.cost.isRenewal { renewals.append(number) }
        touches.add(number, write)
        account(write, in: flow, sign: 1)
        if !isBlocked { makeReady(number) }
    }

    /// The cost of the next write among the groups that satisfy `isOpen`, which ``removeNext(in:)`` removes.
    mutating func next(where isOpen: (Group) -> Bool) -> WriteCost? {
        var first: Turn?
        for group in Group.all where isOpen(group) {
            while let turn = turns[group.position].min, turn.flow.ready.isEmpty {
                turns[group.position].removeMin().flow.isScheduled = false
            }
            if let turn = turns[group.position].min, first.map({ turn < $0 }) ?? true { first = turn }
        }
        return first.flatMap { writes[$0.flow.ready[0]]?.write.cost }
    }

    mutating func removeNext(in group: Group) -> ClientWrite {
        let turn = turns[group.position].removeMin()
        virtualTime = max(virtualTime, turn.flow.start)
        (turn.flow.start, turn.flow.isScheduled) = (turn.finish, false)
        return remove(turn.flow.ready[0])
    }

    mutating func removeOldest() -> ClientWrite { remove(oldestNumber) }

    /// Removes the writes that add deadlines from among the touches of these keys and the writes that block them.
    mutating func removeTTLWrites(delayingTouchesOf deadlines: [Deadline], arrivedBy tick: NodeInstant) -> [ClientWrite]
    {
        let numbers = order.includingBlockers(touches.last(for: deadlines, arrivedBy: tick))
        return numbers.filter { (writes[$0]?.write.cost.deadlines ?? 0) > 0 }.map { remove($0) }
    }

    /// Removes the newest write of the largest share, unless that of `write` would then be larger. Scans all flows, but
    /// is called only when the queue is full.
    mutating func evict(for write: ClientWrite) -> ClientWrite? {
        func rank(_ flow: Flow) -> (Int, Int, UInt64) { (tokens[flow.key.token]!.cost, flow.share.cost, flow.serial) }
        guard let largest = flows.values.filter({ $0.share.count > 0 }).max(by: { rank($0) < rank($1) }) else {
            return nil
        }
        let key = FlowKey(write)
        let (own, other) =
            key.token == largest.key.token
            ? (flows[key]?.share, largest.share) : (tokens[key.token], tokens[largest.key.token]!)
        guard (own?.cost ?? 0) + write.cost.amount < other.cost else { return nil }
        while writes[largest.members.last!] == nil { largest.members.removeLast() }
        return remove(largest.members.last!)
    }

    private mutating func remove(_ number: UInt64) -> ClientWrite {
        let (write, flow, _) = writes.removeValue(forKey: number)!
        account(write, in: flow, sign: -1)
        touches.remove(number, write)
        while let first = flow.members.first, writes[first] == nil { flow.members.removeFirst() }
        while let first = flow.ready.first, writes[first] == nil { flow.ready.removeFirst() }
        while let first = renewals.first, writes[first] == nil { renewals.removeFirst() }
        while oldestNumber < nextNumber, writes[oldestNumber] == nil { oldestNumber += 1 }
        for unblocked in order.remove(number) { makeReady(unblocked) }
        schedule(flow)
        if isEmpty { self = FairQueue() }
        return write
    }

    private mutating func account(_ write: ClientWrite, in flow: Flow, sign: Int) {
        (count, cost) = (count + sign, cost + sign * write.cost.amount)
        flow.share.change(by: sign, write)
        tokens[flow.key.token, default: Share()].change(by: sign, write)
        if tokens[flow.key.token]?.count == 0 { tokens[flow.key.token] = nil }
    }

    /// A write that was blocked regains its position, or each write to a popular key would wait for the whole flow.
    private mutating func makeReady(_ number: UInt64) {
        let flow = writes[number]!.flow
        flow.ready.insert(number, at: flow.ready.partitioningIndex { $0 >= number })
        schedule(flow)
    }

    private mutating func schedule(_ flow: Flow) {
        guard !flow.isScheduled, let first = flow.ready.first else { return }
        let weight = Double(flow.share.count) / Double(tokens[flow.key.token]!.count)
        (flow.start, flow.isScheduled) = (max(flow.start, virtualTime), true)
        let finish = flow.start + Double(writes[first]!.write.cost.amount) / weight
        turns[flow.key.group.position].insert(Turn(finish: finish, flow: flow))
    }
}
