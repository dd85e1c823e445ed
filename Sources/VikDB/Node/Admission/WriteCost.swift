import NIOCore
import VikWire

/// The work that a write causes, in bytes of a large value that take as long. It is estimated from the request, and
/// measured before the write is proposed wherever the request does not bound it.
struct WriteCost {
    enum Class {
        /// Renewals, revocations, and token, history and archive commands, which never wait for other writes.
        case reserved
        case small
        case bulk
    }

    /// For a put or delete that reads nothing.
    private static let perOperation = 256
    /// For an operation or condition of a transaction, which reads its key.
    private static let perLookup = 1_024
    private static let perRevocation = 4 << 10
    /// Bounds the number of waiting range deletes, with each of which ``KeyOrder`` compares a new write.
    private static let perRangeDelete = 64 << 10
    /// A write that costs more than this is a bulk write.
    private static let maxSmall = 32 << 10
    /// This many keys hold up other writes only briefly, even if none is in memory.
    private static let fewKeys: Int = 32

    private(set) var amount: Int
    private(set) var `class`: Class
    /// The maximum number of keys that it gives a TTL.
    private(set) var deadlines = 0
    /// Whether it renews leases, so that expiry must not overtake it.
    private(set) var isRenewal = false
    /// Whether it touches keys, so that their expiry must not overtake it.
    private(set) var touchesKeys = false
    /// Whether it may read or rewrite so much that ``KeyPrefetch`` must go first.
    var needsPrefetch: Bool = false

    var extendsLifetimes: Bool { isRenewal || touchesKeys }

    init(_ proposal: Proposal) {
        amount = proposal.bytes
        self.class = .small
        switch proposal.kind {
        case .command:
            // The payload of a command begins with the number of its operations.
            let operations: UInt32 = proposal.payload.getInteger(at: proposal.payload.readerIndex) ?? 1
            amount += Int(operations) * Self.perOperation
        case .transaction:
            amount += Self.perLookup
            if let transaction = try? Transaction(from: proposal.payload) { add(transaction, proposal.reads) }
        case .lease:
            switch try? LeaseCommand(from: proposal.payload) {
            case .renew(let leases):
                amount += leases.count * Self.perLookup
                self.class = .reserved
                isRenewal = true
            case .end:
                amount += Self.perRevocation
                self.class = .reserved
                needsPrefetch = true
            case .grant, .grantChosen, nil: amount += Self.perLookup
            }
        case .token, .history, .archive:
            amount += Self.perLookup
            self.class = .reserved
        case .noOp, .configuration, .clock, .cleanup: amount += Self.perLookup
        }
        classify()
    }

    private mutating func add(_ transaction: Transaction, _ reads: TransactionReads?) {
        let branches = [transaction.then, transaction.otherwise]
        amount += transaction.conditions.count * Self.perLookup
        for operation in branches.joined() {
            amount += operation.rangeOfManyKeys == nil ? Self.perLookup : Self.perRangeDelete
        }
        // Only one of the branches runs.
        for branch in branches { deadlines = max(deadlines, branch.count(where: \.mayAddDeadline)) }
        touchesKeys = branches.joined().contains(where: \.isTouch)
        needsPrefetch = touchesKeys || transaction.maxKeysRead(with: reads) > Self.fewKeys
    }

    private mutating func classify() {
        guard self.class != .reserved else { return }
        self.class = amount <= Self.maxSmall ? .small : .bulk
    }

    /// This cost, raised to what a trial run of the write has measured.
    func corrected(by work: MeasuredWork) -> WriteCost {
        var cost = self
        cost.amount = max(amount, work.bytes + work.keys * Self.perOperation)
        cost.needsPrefetch = false
        cost.classify()
        return cost
    }
}

extension Transaction.Operation {
    /// A touch only moves a deadline, and like a renewal it must not wait for expiry.
    fileprivate var mayAddDeadline: Bool {
        switch self {
        case .put(_, _, .limited), .increment(_, _, .some): true
        case .put, .increment, .touch, .delete, .deleteRange: false
        }
    }
}
