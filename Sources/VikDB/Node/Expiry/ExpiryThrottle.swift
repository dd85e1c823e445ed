import DequeModule
import VikWire

/// Delays writes with a TTL while expiry is overdue. They may then add half as many keys as expire, so the backlog
/// shrinks however fast clients write. Other writes and lease renewals never wait here.
struct ExpiryThrottle {
    struct Write {
        let proposal: Proposal
        let caller: Caller<WriteOutcome>
        /// How many keys it gives a TTL.
        let keys: Int
        /// The tick at which it is rejected.
        let deadline: UInt64
    }

    /// The maximum size of the delayed writes. A single one may exceed it.
    private static let maxBytes = 32 << 20

    private var delayed: Deque<Write> = []
    private var bytes = 0
    /// How many keys may be admitted now. Below 0 after a large write, which the next clock entries pay for.
    private var credit = 0

    var count: Int { delayed.count }

    /// - Returns: false if the queue is full.
    mutating func delay(_ write: Write) -> Bool {
        guard delayed.isEmpty || bytes + write.proposal.bytes <= Self.maxBytes else { return false }
        delayed.append(write)
        bytes += write.proposal.bytes
        return true
    }

    /// Records that a clock entry expires this many deadlines.
    mutating func earn(for deadlines: Int) {
        credit = min(credit + deadlines / 2, deadlines)
    }

    /// Removes and returns the oldest write, if it may proceed.
    mutating func popAdmitted(isOverdue: Bool) -> Write? {
        guard let first = delayed.first, credit > 0 || !isOverdue else { return nil }
        credit = isOverdue ? credit - first.keys : 0
        return removeFirst()
    }

    mutating func popExpired(at now: UInt64) -> Write? {
        delayed.first.map { $0.deadline <= now } == true ? removeFirst() : nil
    }

    private mutating func removeFirst() -> Write {
        let first = delayed.removeFirst()
        bytes -= first.proposal.bytes
        return first
    }
}

extension Proposal {
    /// The maximum number of keys that this write gives a TTL.
    var keysWithTTL: Int {
        guard kind == .transaction, level >= .lifetimes, let transaction = try? Transaction(from: payload) else {
            return 0
        }
        return [transaction.then, transaction.otherwise].reduce(0) { most, branch in
            max(most, branch.count(where: \.mayAddDeadline))
        }
    }
}

extension Transaction.Operation {
    /// A touch only moves a deadline, and like a renewal it must not wait.
    fileprivate var mayAddDeadline: Bool {
        switch self {
        case .put(_, _, .limited), .increment(_, _, .some): true
        case .put, .increment, .touch, .delete, .deleteRange: false
        }
    }
}
