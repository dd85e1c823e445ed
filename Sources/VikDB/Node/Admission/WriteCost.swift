import NIOCore
import VikWire

/// An estimate of the work that a write causes, in bytes of a large value that take as long.
struct WriteCost {
    enum Class {
        /// Renewals, revocations, and token, history and archive commands, which never wait for other writes.
        case reserved
        case small
        case bulk
    }

    private static let perOperation = 256
    /// For an operation or condition of a transaction, which reads its key.
    private static let perLookup = 1_024
    private static let perRevocation = 4 << 10
    /// Also bounds the number of waiting range deletes, with each of which ``KeyOrder`` compares a new write.
    private static let perRangeDelete = 64 << 10
    private static let maxSmall = 32 << 10

    let amount: Int
    let `class`: Class
    /// The maximum number of keys that it gives a TTL.
    private(set) var deadlines = 0
    /// Whether it renews leases, so that expiry must not overtake it.
    private(set) var isRenewal = false
    /// Whether it touches keys, so that their expiry must not overtake it.
    private(set) var touchesKeys = false

    var extendsLifetimes: Bool { isRenewal || touchesKeys }

    init(_ proposal: Proposal) {
        var (work, isReserved) = (Self.perLookup, false)
        switch proposal.kind {
        case .command:
            let operations: UInt32 = proposal.payload.getInteger(at: proposal.payload.readerIndex) ?? 1
            work = Int(operations) * Self.perOperation
        case .transaction:
            guard let transaction = try? Transaction(from: proposal.payload) else { break }
            let branches = [transaction.then, transaction.otherwise]
            work += transaction.conditions.count * Self.perLookup + branches.joined().reduce(0) { $0 + Self.of($1) }
            let reads = proposal.reads.map { $0.then + $0.otherwise } ?? []
            work +=
                (transaction.conditions.count { $0.end != nil } + reads.count { $0.end != nil }) * Self.perRangeDelete
            deadlines = branches.reduce(0) { max($0, $1.count(where: \.mayAddDeadline)) }
            touchesKeys = branches.joined().contains(where: \.isTouch)
        case .lease:
            switch try? LeaseCommand(from: proposal.payload) {
            case .renew(let leases): (work, isReserved, isRenewal) = (leases.count * Self.perLookup, true, true)
            case .end: (work, isReserved) = (Self.perRevocation, true)
            case .grant, .grantChosen, nil: break
            }
        case .token, .history, .archive: isReserved = true
        case .noOp, .configuration, .clock, .cleanup: break
        }
        amount = proposal.bytes + work
        self.class = isReserved ? .reserved : amount <= Self.maxSmall ? .small : .bulk
    }

    private static func of(_ operation: Transaction.Operation) -> Int {
        operation.rangeOfManyKeys == nil ? perLookup : perRangeDelete
    }
}

/// The total cost of some writes, by class.
struct WriteLoad {
    private(set) var reserved = 0
    private(set) var small = 0
    private(set) var bulk = 0

    /// Everything that is not reserved.
    var ordinary: Int { small + bulk }
    var total: Int { reserved + ordinary }

    mutating func add(_ cost: WriteCost) { change(cost.class, by: cost.amount) }
    mutating func remove(_ cost: WriteCost) { change(cost.class, by: -cost.amount) }

    private mutating func change(_ class: WriteCost.Class, by amount: Int) {
        switch `class` {
        case .reserved: reserved += amount
        case .small: small += amount
        case .bulk: bulk += amount
        }
    }

    static func + (left: Self, right: Self) -> Self {
        Self(reserved: left.reserved + right.reserved, small: left.small + right.small, bulk: left.bulk + right.bulk)
    }

    static func - (left: Self, right: Self) -> Self {
        Self(reserved: left.reserved - right.reserved, small: left.small - right.small, bulk: left.bulk - right.bulk)
    }
}

/// A client's write that has not been proposed or forwarded yet.
struct ClientWrite {
    var proposal: Proposal
    let caller: Caller<WriteOutcome>
    let cost: WriteCost
    /// When it arrived: the tick and, for metrics, the time on ``MonotonicClock``.
    let tick: NodeInstant
    let since = MonotonicClock.nanoseconds
}

extension Transaction.Operation {
    var isTouch: Bool { if case .touch = self { true } else { false } }

    /// Nil unless this deletes a range that can hold more than its first key. etcd's routes delete a single key as a
    /// range, so that a missing one causes no event.
    var rangeOfManyKeys: KeyRange? {
        guard case .deleteRange(let start, let end, _) = self else { return nil }
        let holdsOneKey = end.count == start.count + 1 && end.last == 0 && end.starts(with: start)
        return holdsOneKey ? nil : KeyRange(start: start, end: end)
    }

    /// A touch only moves a deadline, and like a renewal it must not wait for expiry.
    fileprivate var mayAddDeadline: Bool {
        switch self {
        case .put(_, _, .limited), .increment(_, _, .some): true
        case .put, .increment, .touch, .delete, .deleteRange: false
        }
    }
}
