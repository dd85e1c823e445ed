import NIOCore
import VikStorage
import VikWire

/// The work that a write causes, in bytes of a large value that take as long. It is estimated from the request, and
/// measured before the write is proposed wherever the request does not bound it.
struct WriteCost {
    enum Class {
        case renewal
        /// Revocations, and token, history and archive commands.
        case reserved
        case small
        case bulk

        /// Whether such writes wait only for others of their class.
        var hasPriority: Bool { self == .renewal || self == .reserved }
    }

    /// For a put or delete that reads nothing.
    private static let perOperation = 256
    /// For an operation, condition or get of a transaction, which reads its key.
    private static let perLookup = 1_024
    private static let perRevocation = 4 << 10
    /// Bounds the number of waiting range deletes, with each of which ``KeyOrder`` compares a new write.
    private static let perQueuedRangeDelete = 64 << 10
    /// A write is a bulk write if it costs more than the first of these, or has read more than the second from tables.
    private static let maxSmall = 32 << 10
    private static let maxSmallReadBytes: Int = 256 << 10
    /// This many keys hold up other writes only briefly if they are in memory, which is quick to check.
    private static let fewKeys: Int = 32

    private(set) var amount: Int
    /// What its prefetch has read from tables, and what must therefore stay in the block cache until it is applied.
    private(set) var readBytes: Int = 0
    /// The maximum number of keys that it gives a TTL.
    private(set) var deadlines = 0
    private var rangeDeletes: Int = 0
    private(set) var `class`: Class
    /// Whether its prefetch has failed. Applying it would fail too.
    private(set) var isUnreadable: Bool = false
    /// Whether it touches keys, so that their expiry must not overtake it.
    private(set) var touchesKeys = false
    /// Whether it may read or rewrite so much that ``KeyPrefetch`` must go first.
    private(set) var needsPrefetch: Bool = false

    /// Whether it renews leases, so that expiry must not overtake it.
    var isRenewal: Bool { self.class == .renewal }
    var extendsLifetimes: Bool { isRenewal || touchesKeys }
    /// Whether its prefetch may overtake earlier writes to its keys. Otherwise writes that share one key would wait for
    /// the disk one after another. But what a touch or a range delete costs depends on those writes.
    var prefetchesOutOfOrder: Bool { needsPrefetch && self.class == .small && !touchesKeys }
    /// What it takes of the ``WriteWindow``. Its reads take nothing of the pace, since they cause no flush or merge.
    var inWindow: Int { max(amount, readBytes) }
    /// What it takes of the room in a ``FairQueue``.
    var inQueue: Int { amount + rangeDeletes * Self.perQueuedRangeDelete }

    /// - Parameter isCold: whether a transaction of a few single keys needs a prefetch all the same.
    init(_ proposal: Proposal, isCold: (Transaction) -> Bool) {
        amount = proposal.bytes
        self.class = .small
        switch proposal.outline {
        case .command: amount += Command.operationCount(of: proposal.payload) * Self.perOperation
        case .transaction(let transaction):
            amount += Self.perLookup
            add(transaction, proposal.reads)
            if !needsPrefetch { needsPrefetch = isCold(transaction) }
        case .lease(.renew(let leases)):
            amount += leases.count * Self.perLookup
            self.class = .renewal
        case .lease(.end):
            amount += Self.perRevocation
            self.class = .reserved
            needsPrefetch = true
        case .token, .record:
            amount += Self.perLookup
            self.class = .reserved
        case .lease(.grant), .lease(.grantChosen), .upkeep: amount += Self.perLookup
        }
        classify()
    }

    private mutating func add(_ transaction: Transaction, _ reads: TransactionReads?) {
        let gets = reads.map { $0.then.count + $0.otherwise.count } ?? 0
        amount += (transaction.conditions.count + gets) * Self.perLookup
        add(branch: transaction.then)
        add(branch: transaction.otherwise)
        needsPrefetch = touchesKeys || rangeDeletes > 0 || transaction.maxKeysRead(with: reads) > Self.fewKeys
    }

    private mutating func add(branch: [Transaction.Operation]) {
        amount += branch.count * Self.perLookup
        rangeDeletes += branch.count { $0.rangeOfManyKeys != nil }
        // Only one of the branches runs. A touch only moves a deadline, and like a renewal it must not wait for expiry.
        deadlines = max(deadlines, branch.count(where: \.traits.addsDeadline))
        touchesKeys = touchesKeys || branch.touches > 0
    }

    private mutating func classify() {
        guard !self.class.hasPriority else { return }
        // Measuring a range may take long, which must not hold up the prefetches of small writes.
        let hasUnmeasuredRange = needsPrefetch && rangeDeletes > 0
        let isBulk = amount > Self.maxSmall || readBytes > Self.maxSmallReadBytes || hasUnmeasuredRange
        self.class = isBulk ? .bulk : .small
    }

    /// This cost at a follower that awaits the leader's reply. A renewal may be waiting for the leader's engine, and
    /// must not hold up later ones. So it counts only for its size, and the leader limits its lookups.
    func whileForwarded(_ proposal: Proposal) -> WriteCost {
        var cost = self
        if isRenewal { cost.amount = proposal.bytes + Self.perLookup }
        return cost
    }

    /// This cost, with what a trial run of the write has measured. That may make it a small write, or a bulk write.
    func corrected(by work: MeasuredWork) -> WriteCost {
        var cost = self
        cost.amount = max(amount, work.bytes + work.keys * Self.perOperation)
        cost.readBytes = work.readBytes
        cost.needsPrefetch = false
        cost.isUnreadable = work.isUnreadable
        cost.classify()
        return cost
    }
}
