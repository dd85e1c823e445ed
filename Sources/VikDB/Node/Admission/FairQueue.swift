import DequeModule
import HeapModule
import VikPlatform
import VikStorage
import VikWire

/// Waiting writes, served by weighted fair queueing (Demers, Keshav and Shenker, 1989): tokens share by cost, and so do
/// the connections of each.
///
/// A connection has one request at a time, so each write stands for a connection. A token's writes of similar cost form
/// a *flow*, which is served in order of arrival, and whose weight is its part of the token's writes. The next write is
/// the one that would finish first if all flows were served at once, so a small one overtakes large ones unless
/// ``KeyOrder`` blocks it. A share may be too small for one large write, so a flow that is starved goes first.
///
/// Each write gets an ascending number. After ``takeTurn(among:at:)`` has returned one, the caller must remove or
/// requeue that write. Until then it blocks later writes to its keys.
struct FairQueue {
    /// Flows that the caller can hold back together.
    struct Group: Hashable {
        fileprivate static let count: Int = 8

        private static let addsDeadlinesBit: Int = 1
        private static let isBulkBit: Int = 2
        private static let needsPrefetchBit: Int = 4

        /// The sum of the bits above that apply, which is less than ``count``.
        fileprivate let position: Int

        var addsDeadlines: Bool { position & Self.addsDeadlinesBit != 0 }
        var isBulk: Bool { position & Self.isBulkBit != 0 }
        var needsPrefetch: Bool { position & Self.needsPrefetchBit != 0 }

        fileprivate init(position: Int) { self.position = position }

        init(_ cost: WriteCost) {
            var bits = 0
            if cost.deadlines > 0 { bits |= Self.addsDeadlinesBit }
            if cost.class == .bulk { bits |= Self.isBulkBit }
            if cost.needsPrefetch { bits |= Self.needsPrefetchBit }
            position = bits
        }
    }

    /// A set of groups.
    struct Groups {
        private var bits: UInt8 = 0

        init(where isIncluded: (Group) -> Bool) {
            for position in 0..<Group.count where isIncluded(Group(position: position)) { bits |= 1 << position }
        }

        func contains(_ group: Group) -> Bool { bits & (1 << group.position) != 0 }
    }

    private struct FlowKey: Hashable {
        let token: TokenID
        /// The costs in a flow differ by less than a factor of two.
        let magnitude: Int
        let group: Group

        init(_ write: ClientWrite) {
            token = write.proposal.stamp.token
            group = Group(write.cost)
            magnitude = write.cost.amount.leadingZeroBitCount
        }
    }

    private final class Flow {
        let key: FlowKey
        /// Orders flows that are otherwise equal, so that simulations are deterministic.
        let serial: UInt64
        /// The numbers of its writes, and of those that wait for their turn. Both are ascending, and may include writes
        /// that have left, though not at the front.
        var members = Deque<UInt64>()
        var ready = Deque<UInt64>()
        var share = Share()
        /// The virtual time at which its next write starts.
        var start = 0.0
        /// Whether it has a ``Turn``.
        var isScheduled = false
        var lastTurn: NodeInstant = .start

        init(key: FlowKey, serial: UInt64) {
            self.key = key
            self.serial = serial
        }
    }

    /// A flow's claim to be served. The turn with the earliest virtual time of `finish` goes first.
    private struct Turn: Comparable {
        let finish: Double
        let flow: Flow

        static func < (left: Turn, right: Turn) -> Bool {
            (left.finish, left.flow.serial) < (right.finish, right.flow.serial)
        }

        static func == (left: Turn, right: Turn) -> Bool { left.flow === right.flow }
    }

    /// The number and the total cost of the waiting writes of one flow, or of one token.
    private struct Share {
        var count = 0
        var cost = 0

        mutating func change(by sign: Int, _ write: ClientWrite) {
            count += sign
            cost += sign * write.cost.inQueue
        }
    }

    /// Idle flows are dropped once there are this many more flows than twice the number of writes. That spreads the
    /// cost of the scan over many arrivals.
    private static let spareFlows: Int = 64

    /// The waiting writes by their numbers. `wasBlocked` says that a write has waited for another, or for a prefetch.
    private var writes: [UInt64: (write: ClientWrite, flow: Flow, wasBlocked: Bool)] = [:]
    /// The numbers of the oldest write, and of the next one to arrive.
    private var oldestNumber: UInt64 = 0
    private var nextNumber: UInt64 = 0
    private var touches = QueuedTouches()
    private var flows: [FlowKey: Flow] = [:]
    private var lastSerial: UInt64 = 0
    private var tokens: [TokenID: Share] = [:]
    /// The turns of the scheduled flows, indexed by the position of their group.
    private var turns = [Heap<Turn>](repeating: Heap(), count: Group.count)
    /// The flows that go first, at most one of each group, beginning with the one that has waited longest.
    private var starved: [Flow] = []
    private var order = KeyOrder()
    /// The latest start of any turn taken. A flow that was idle starts here, so it gains nothing from its pause.
    private var virtualTime = 0.0
    private(set) var count = 0
    /// The total of ``WriteCost/inQueue``.
    private(set) var cost = 0
    /// The total of ``WriteCost/readBytes``. Blocked writes do not count, or they could keep their own blocker from
    /// being prefetched.
    private(set) var readBytes: Int = 0

    var isEmpty: Bool { count == 0 }
    var oldest: ClientWrite? { isEmpty ? nil : writes[oldestNumber]?.write }

    /// The arrival tick of the oldest write that `write` would queue behind in its flow, if there is one. A write
    /// that was blocked does not count, because its age says nothing about the speed of the flow.
    func oldestArrival(aheadOf write: ClientWrite) -> NodeInstant? {
        guard !isEmpty, let flow = flows[FlowKey(write)], let number = flow.ready.first else { return nil }
        guard let first = writes[number], !first.wasBlocked else { return nil }
        return first.write.tick
    }

    /// Whether a write that arrived at `tick` or earlier touches a key with one of these deadlines.
    func hasTouch(of deadlines: [Deadline], arrivedBy tick: NodeInstant) -> Bool {
        !touches.last(for: deadlines, arrivedBy: tick).isEmpty
    }

    /// - Parameter number: of a write that is still in the queue.
    subscript(number: UInt64) -> ClientWrite { writes[number]!.write }

    mutating func append(_ write: ClientWrite) {
        let number = nextNumber
        nextNumber += 1
        let isBlocked = order.add(number, write.proposal)
        touches.add(number, write)
        join(number, write, wasBlocked: isBlocked)
        if !isBlocked || write.cost.prefetchesOutOfOrder { makeReady(number) }
    }

    /// Chooses the next write of the `open` groups. It keeps blocking later writes to its keys until the caller
    /// removes it, and gets another turn only through ``requeue(_:measured:)``.
    mutating func takeTurn(among open: Groups, at now: NodeInstant) -> UInt64? {
        guard let flow = takeStarvedFlow(among: open) ?? takeFairTurn(among: open) else { return nil }
        flow.lastTurn = now
        let number = flow.ready.removeFirst()
        trim(flow)
        schedule(flow)
        return number
    }

    private mutating func takeStarvedFlow(among open: Groups) -> Flow? {
        let position = starved.firstIndex { flow in !flow.ready.isEmpty && open.contains(flow.key.group) }
        guard let position else { return nil }
        return starved.remove(at: position)
    }

    /// Takes the turn that finishes first among the `open` groups, and advances the virtual time to its start.
    private mutating func takeFairTurn(among open: Groups) -> Flow? {
        var first: Turn?
        for position in turns.indices {
            // A flow keeps its turn when its last ready write leaves by another way. Such turns are dropped here.
            while let turn = turns[position].min, turn.flow.ready.isEmpty {
                let dropped = turns[position].removeMin()
                dropped.flow.isScheduled = false
            }
            guard let turn = turns[position].min, open.contains(turn.flow.key.group) else { continue }
            first = min(first ?? turn, turn)
        }
        guard let flow = first?.flow else { return nil }
        let turn = turns[flow.key.group.position].removeMin()
        virtualTime = max(virtualTime, flow.start)
        flow.start = turn.finish
        flow.isScheduled = false
        return flow
    }

    /// Lets flows go first that have waited for a turn since `tick` or earlier. Scans all flows if a write is that old.
    mutating func promoteFlows(waitingSince tick: NodeInstant) {
        starved = []
        guard let oldest, oldest.tick <= tick else { return }
        var waiting: [(since: NodeInstant, flow: Flow)] = []
        for flow in flows.values {
            guard let first = flow.ready.first else { continue }
            let since = max(flow.lastTurn, self[first].tick)
            if since <= tick { waiting.append((since, flow)) }
        }
        waiting.sort { ($0.since, $0.flow.serial) < ($1.since, $1.flow.serial) }
        for (_, flow) in waiting {
            let isGroupTaken = starved.contains { $0.key.group == flow.key.group }
            if !isGroupTaken { starved.append(flow) }
        }
    }

    /// Gives a write that was prefetched a turn at its real cost, unless it has been removed or requeued. If it is
    /// blocked, it gets that turn later.
    mutating func requeue(_ number: UInt64, measured work: MeasuredWork) {
        guard let (estimated, flow, _) = writes[number], estimated.cost.needsPrefetch else { return }
        writes[number] = nil
        var write = estimated
        account(write, in: flow, sign: -1)
        let position = flow.members.partitioningIndex { $0 >= number }
        flow.members.remove(at: position)
        trim(flow)
        write.cost = write.cost.corrected(by: work)
        join(number, write, wasBlocked: true)
        if !order.isBlocked(number) { makeReady(number) }
    }

    mutating func removeOldest() -> ClientWrite { remove(oldestNumber) }

    /// Removes the writes that add deadlines from among the touches of these keys and the writes that block them.
    mutating func removeTTLWrites(delayingTouchesOf deadlines: [Deadline], arrivedBy tick: NodeInstant) -> [ClientWrite]
    {
        let numbers = order.includingBlockers(touches.last(for: deadlines, arrivedBy: tick))
        var removed: [ClientWrite] = []
        for number in numbers {
            // A blocker may have been rejected already.
            guard let waiting = writes[number], waiting.write.cost.deadlines > 0 else { continue }
            removed.append(remove(number))
        }
        return removed
    }

    /// Removes the newest write of the largest share, unless that of `write` would then be larger. Scans all flows, but
    /// is called only when the queue is full.
    mutating func evict(for write: ClientWrite) -> ClientWrite? {
        guard let largest = largestFlow else { return nil }
        let key = FlowKey(write)
        // Within one token the flows are compared, and otherwise the tokens.
        let ownCost: Int
        let largestCost: Int
        if key.token == largest.key.token {
            ownCost = flows[key]?.share.cost ?? 0
            largestCost = largest.share.cost
        } else {
            ownCost = tokens[key.token]?.cost ?? 0
            largestCost = tokens[largest.key.token]!.cost
        }
        guard ownCost + write.cost.inQueue < largestCost else { return nil }
        // The list of members may end with writes that have left.
        while writes[largest.members.last!] == nil { largest.members.removeLast() }
        return remove(largest.members.last!)
    }

    /// The most expensive flow of the most expensive token; nil if no write is waiting.
    private var largestFlow: Flow? {
        func rank(_ flow: Flow) -> (Int, Int, UInt64) { (tokens[flow.key.token]!.cost, flow.share.cost, flow.serial) }
        let active = flows.values.filter { $0.share.count > 0 }
        return active.max { rank($0) < rank($1) }
    }

    /// Removes a write, which must still be in the queue, and gives a turn to those that only it has blocked.
    mutating func remove(_ number: UInt64) -> ClientWrite {
        let (write, flow, _) = writes.removeValue(forKey: number)!
        account(write, in: flow, sign: -1)
        if !order.isBlocked(number) { readBytes -= write.cost.readBytes }
        touches.remove(number, write)
        trim(flow)
        while oldestNumber < nextNumber, writes[oldestNumber] == nil { oldestNumber += 1 }
        for unblocked in order.remove(number) {
            let hasGotTurn = self[unblocked].cost.prefetchesOutOfOrder
            if !hasGotTurn { makeReady(unblocked) }
        }
        if isEmpty { startAfresh() }
        return write
    }

    /// Forgets all flows and the virtual time. Numbers are not reused, because a prefetch may outlast its write.
    private mutating func startAfresh() {
        let number = nextNumber
        self = FairQueue()
        oldestNumber = number
        nextNumber = number
    }

    /// Adds a write to its flow, without giving it a turn yet.
    private mutating func join(_ number: UInt64, _ write: ClientWrite, wasBlocked: Bool) {
        // Idle flows are kept for their virtual time, but not without limit.
        if flows.count > 2 * count + Self.spareFlows { flows = flows.filter { $0.value.share.count > 0 } }
        let key = FlowKey(write)
        lastSerial += 1
        let flow = flows[key] ?? Flow(key: key, serial: lastSerial)
        flows[key] = flow
        writes[number] = (write, flow, wasBlocked)
        let position = flow.members.partitioningIndex { $0 >= number }
        flow.members.insert(number, at: position)
        account(write, in: flow, sign: 1)
    }

    /// Drops the numbers of writes that have left from the front of the flow's lists.
    private func trim(_ flow: Flow) {
        while let first = flow.members.first, writes[first] == nil { flow.members.removeFirst() }
        while let first = flow.ready.first, writes[first] == nil { flow.ready.removeFirst() }
    }

    /// Updates the totals of the queue, the flow and the token.
    ///
    /// - Parameter sign: 1 for a write that arrives, and -1 for one that leaves.
    private mutating func account(_ write: ClientWrite, in flow: Flow, sign: Int) {
        count += sign
        cost += sign * write.cost.inQueue
        flow.share.change(by: sign, write)
        tokens[flow.key.token, default: Share()].change(by: sign, write)
        if tokens[flow.key.token]?.count == 0 { tokens[flow.key.token] = nil }
    }

    /// A write that was blocked regains its position, or each write to a popular key would wait for the whole flow.
    private mutating func makeReady(_ number: UInt64) {
        let (write, flow, _) = writes[number]!
        readBytes += write.cost.readBytes
        let position = flow.ready.partitioningIndex { $0 >= number }
        flow.ready.insert(number, at: position)
        schedule(flow)
    }

    /// Gives a flow with a ready write a turn, unless it has one. The turn lasts for the cost of that write divided by
    /// the flow's weight. The weights of a token's flows add up to 1, so all tokens get the same share.
    private mutating func schedule(_ flow: Flow) {
        guard !flow.isScheduled, let first = flow.ready.first else { return }
        let weight = Double(flow.share.count) / Double(tokens[flow.key.token]!.count)
        flow.start = max(flow.start, virtualTime)
        flow.isScheduled = true
        let finish = flow.start + Double(writes[first]!.write.cost.amount) / weight
        turns[flow.key.group.position].insert(Turn(finish: finish, flow: flow))
    }

    /// The first invariant that does not hold, as a formula; nil if all do.
    func violatedInvariant() -> String? {
        guard !isEmpty || !writes.isEmpty else { return nil }
        let costOfWrites = writes.values.reduce(0) { $0 + $1.write.cost.inQueue }
        let readBytesOfWrites = writes.reduce(0) { $0 + (order.isBlocked($1.key) ? 0 : $1.value.write.cost.readBytes) }
        let costOfFlows = flows.values.reduce(0) { $0 + $1.share.cost }
        let costOfTokens = tokens.values.reduce(0) { $0 + $1.cost }
        let readyFlowsHaveTurns = flows.values.allSatisfy { $0.ready.isEmpty || $0.isScheduled }
        let flowsOwnTheirFirstWrites = flows.values.allSatisfy { flow in
            guard let first = flow.ready.first else { return true }
            return writes[first]?.flow === flow
        }
        return firstViolated([
            ("count is the number of writes", count == writes.count),
            ("cost is that of the writes", cost == costOfWrites),
            ("readBytes is that of the writes that are not blocked", readBytes == readBytesOfWrites),
            ("the shares of flows, and of tokens, add up", costOfFlows == cost && costOfTokens == cost),
            ("the oldest write is in the queue", writes[oldestNumber] != nil),
            ("a flow with a ready write has a turn", readyFlowsHaveTurns),
            ("a flow's first ready write is its own", flowsOwnTheirFirstWrites),
        ])
    }
}
