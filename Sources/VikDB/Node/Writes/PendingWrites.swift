import DequeModule
import NIOCore
import VikPlatform
import VikService
import VikWire

/// This node's proposals that have no reply yet, in log order, which is also the order of their deadlines.
struct PendingWrites {
    struct Pending {
        let index: LogIndex
        let term: Term
        let deadline: NodeInstant
        /// When it arrived and when it was proposed, on ``MonotonicClock``. Only metrics use them.
        let admitted: MonotonicInstant
        let since: MonotonicInstant
        let caller: Caller<WriteOutcome>
    }

    private var queue: Deque<Pending> = []
    /// The reads attached to transactions, by entry index. They are removed together with their write, because another
    /// entry may later take that index.
    private var reads: [LogIndex: TransactionReads] = [:]

    var count: Int { queue.count }
    var isEmpty: Bool { queue.isEmpty }

    /// - Parameter along: the reads that the client attached to the write.
    mutating func append(_ pending: Pending, reading along: TransactionReads?) {
        precondition(queue.last.map { $0.index < pending.index } ?? true, "proposals have increasing indexes")
        queue.append(pending)
        if let along { reads[pending.index] = along }
    }

    /// The reads attached to the entries up to `index`. If another leader's entry has taken an index, the results are
    /// discarded.
    func reads(through index: LogIndex) -> [LogIndex: TransactionReads] {
        reads.isEmpty ? [:] : reads.filter { $0.key <= index }
    }

    /// Removes and returns the first write, if its entry is not after `index`.
    mutating func popFirst(through index: LogIndex) -> Pending? {
        guard let first = queue.first, first.index <= index else { return nil }
        return removeFirst()
    }

    /// Removes and returns the write with this entry, unless it has been removed before.
    mutating func remove(at index: LogIndex, in term: Term) -> Pending? {
        let position = queue.partitioningIndex { $0.index >= index }
        guard position < queue.count, queue[position].index == index, queue[position].term == term else { return nil }
        let removed = queue.remove(at: position)
        forget(removed)
        return removed
    }

    /// Removes and returns the first write, if it has timed out.
    mutating func popFirst(expiredAt now: NodeInstant) -> Pending? {
        guard let first = queue.first, first.deadline <= now else { return nil }
        return removeFirst()
    }

    /// Removes and returns the last write, if its entry is after `index`.
    mutating func popLast(after index: LogIndex) -> Pending? {
        guard let last = queue.last, last.index > index else { return nil }
        queue.removeLast()
        forget(last)
        return last
    }

    private mutating func removeFirst() -> Pending {
        let first = queue.removeFirst()
        forget(first)
        return first
    }

    private mutating func forget(_ removed: Pending) {
        if !reads.isEmpty { reads[removed.index] = nil }
    }
}
