import DequeModule
import HeapModule
import VikWire

/// Waiting writes, served by weighted fair queueing (Demers, Keshav and Shenker, 1989): tokens share by cost, and so do
/// the connections of each.
///
/// A connection has one request at a time, so each write stands for a connection. A token's writes of similar cost form
/// a *flow*, which is served in order of arrival, and whose weight is its part of the token's writes. The next write is
/// the one that would finish first if all flows were served at once, so a small one overtakes large ones unless
/// ``KeyOrder`` blocks it. A share may be too small for one large write, so a flow that is starved goes first.
struct FairQueue {
    /// Flows that the caller can hold back together.
    struct Group: Hashable {
        fileprivate static let count: Int = 8

        /// One bit for each of the properties below.
        fileprivate let position: Int

        var addsDeadlines: Bool { position & 1 != 0 }
        var isBulk: Bool { position & 2 != 0 }
        var needsPrefetch: Bool { position & 4 != 0 }

        fileprivate init(position: Int) { self.position = position }

        init(_ cost: WriteCost) {
            position = (cost.deadlines > 0 ? 1 : 0) | (cost.class == .bulk ? 2 : 0) | (cost.needsPrefetch ? 4 : 0)
        }
    }

    /// A set of groups.
    struct Groups {
        private var bits: UInt8 = 0

        init(where isIncluded: (Group) -> Bool) {
            for position in 0..<Group.count where isIncluded(Group(position: position)) { bits |= 1 << position }
        }

        func contains(_ group: Group) -> Bool { bits & 1 << group.position != 0 }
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
    private var lastSerial: UInt64 = 0
    private var tokens: [TokenID: Share] = [:]
    /// By the position of the group.
    private var turns = [Heap<Turn>](repeating: Heap(), count: Group.count)
    /// The flows that go first, at most one of each group, beginning with the one that has waited longest.
    private var starved: [Flow] = []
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

    /// - Parameter number: of a write that is still in the queue.
    subscript(number: UInt64) -> ClientWrite { writes[number]!.write }

    mutating func append(_ write: ClientWrite) {
        let number = nextNumber
        nextNumber += 1
        let isBlocked = order.add(number, write.proposal)
        if write.cost.isRenewal { renewals.append(number) }
        touches.add(number, write)
        join(number, write, wasBlocked: isBlocked)
        if !isBlocked { makeReady(number) }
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
        starved.firstIndex { !$0.ready.isEmpty && open.contains($0.key.group) }.map { starved.remove(at: $0) }
    }

    private mutating func takeFairTurn(among open: Groups) -> Flow? {
        var first: Turn?
        for position in turns.indices {
            while let turn = turns[position].min, turn.flow.ready.isEmpty {
                turns[position].removeMin().flow.isScheduled = false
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
        for (_, flow) in waiting where !starved.contains(where: { $0.key.group == flow.key.group }) {
            starved.append(flow)
        }
    }

    /// Gives a write that was prefetched a turn at its real cost, unless it has been removed or requeued.
    mutating func requeue(_ number: UInt64, measured work: MeasuredWork) {
        guard let (estimated, flow, _) = writes[number], estimated.cost.needsPrefetch else { return }
        writes[number] = nil
        var write = estimated
        account(write, in: flow, sign: -1)
        flow.members.remove(at: flow.members.partitioningIndex { $0 >= number })
        trim(flow)
        write.cost = write.cost.corrected(by: work)
        join(number, write, wasBlocked: true)
        makeReady(number)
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

    mutating func remove(_ number: UInt64) -> ClientWrite {
        let (write, flow, _) = writes.removeValue(forKey: number)!
        account(write, in: flow, sign: -1)
        touches.remove(number, write)
        trim(flow)
        while let first = renewals.first, writes[first] == nil { renewals.removeFirst() }
        while oldestNumber < nextNumber, writes[oldestNumber] == nil { oldestNumber += 1 }
        for unblocked in order.remove(number) { makeReady(unblocked) }
        if isEmpty { startAfresh() }
        return write
    }

    /// Numbers are not reused, because a prefetch may outlast its write.
    private mutating func startAfresh() {
        let number = nextNumber
        self = FairQueue()
        oldestNumber = number
        nextNumber = number
    }

    private mutating func join(_ number: UInt64, _ write: ClientWrite, wasBlocked: Bool) {
        // Idle flows are kept for their virtual time, but not without limit.
        if flows.count > 2 * count + 64 { flows = flows.filter { $0.value.share.count > 0 } }
        let key = FlowKey(write)
        lastSerial += 1
        let flow = flows[key] ?? Flow(key: key, serial: lastSerial)
        flows[key] = flow
        writes[number] = (write, flow, wasBlocked)
        flow.members.insert(number, at: flow.members.partitioningIndex { $0 >= number })
        account(write, in: flow, sign: 1)
    }

    private func trim(_ flow: Flow) {
        while let first = flow.members.first, writes[first] == nil { flow.members.removeFirst() }
        while let first = flow.ready.first, writes[first] == nil { flow.ready.removeFirst() }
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

    /// The first invariant that does not hold, as a formula; nil if all do.
    func violatedInvariant() -> String? {
        guard !isEmpty || !writes.isEmpty else { return nil }
        let shares = [flows.values.map(\.share), Array(tokens.values)]
        return firstViolated([
            ("count is the number of writes", count == writes.count),
            ("cost is that of the writes", cost == writes.values.reduce(0) { $0 + $1.write.cost.amount }),
            ("the shares of flows, and of tokens, add up", shares.allSatisfy { $0.reduce(0) { $0 + $1.cost } == cost }),
            ("the oldest write is in the queue", writes[oldestNumber] != nil),
            ("a flow with a ready write has a turn", flows.values.allSatisfy { $0.ready.isEmpty || $0.isScheduled }),
            (
                "a flow's first ready write is its own",
                flows.values.allSatisfy { flow in flow.ready.first.map { writes[$0]?.flow === flow } ?? true }
            ),
        ])
    }
}
