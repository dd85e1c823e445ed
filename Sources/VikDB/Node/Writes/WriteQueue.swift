import DequeModule
import NIOCore
import VikWire

/// The writes of this node's clients, from admission to response.
///
/// A write first waits to be proposed, for a while even without a known leader. Then it waits until its entry is
/// applied here.
struct WriteQueue {
    private struct Admitted {
        let caller: Caller<WriteOutcome>
        /// The tick until which it may wait for a leader.
        let deadline: UInt64
        /// On ``MonotonicClock``. Only metrics use it.
        let since: UInt64
    }

    /// In order of their deadlines.
    private var admitted: [Admitted] = []
    /// Their proposals, kept in a separate array because the core takes them in that form.
    private var proposals: [Proposal] = []
    /// The total size of the writes that have not been proposed yet.
    private(set) var admittedBytes = 0
    private var proposed = PendingWrites()

    var count: Int { admitted.count + proposed.count }
    /// Bytes of all writes that are not answered yet.
    var bytes: Int { admittedBytes + proposed.bytes }
    var hasAdmitted: Bool { !admitted.isEmpty }
    /// The highest level needed by any write that has not been proposed yet.
    private(set) var neededLevel = Level.first
    /// Whether a lease command has been admitted since the queue was last empty.
    private var hadLeaseCommand = false
    var mayHoldRenewal: Bool { hadLeaseCommand && hasAdmitted }

    mutating func admit(_ proposal: Proposal, _ caller: Caller<WriteOutcome>, deadline: UInt64) {
        hadLeaseCommand = mayHoldRenewal || proposal.kind == .lease
        admitted.append(
            Admitted(caller: caller, deadline: deadline, since: MonotonicClock.nanoseconds))
        proposals.append(proposal)
        admittedBytes += proposal.bytes
        neededLevel = max(neededLevel, proposal.level)
    }

    /// Proposes the admitted writes together, so that they share one allocation, one append and one sync. Those after a
    /// command that may revoke a token stay admitted.
    ///
    /// - Returns: the index of that command, if there was one.
    mutating func propose(to core: inout RaftCore, deadline: UInt64, _ replies: inout ReplyBatch) -> LogIndex? {
        let revocation =
            neededLevel < .tokens
            ? nil : proposals.firstIndex { $0.kind == .token && TokenCommand.mayRevoke($0.payload) }
        let count = revocation.map { $0 + 1 } ?? proposals.count
        guard let (first, term) = core.propose(revocation == nil ? proposals : Array(proposals[..<count])) else {
            // Too many bytes wait to be committed.
            refuseAdmitted(.overloaded, &replies)
            return nil
        }
        let since = MonotonicClock.nanoseconds
        for offset in 0..<count {
            let (write, bytes) = (admitted[offset], proposals[offset].bytes)
            proposed.append(
                PendingWrites.Pending(
                    index: first + UInt64(offset), term: term, deadline: deadline, admitted: write.since, since: since,
                    bytes: bytes, caller: write.caller),
                reading: proposals[offset].reads)
            admittedBytes -= bytes
        }
        admitted.removeFirst(count)
        proposals.removeFirst(count)
        if admitted.isEmpty { neededLevel = .first }
        return revocation.map { first + UInt64($0) }
    }

    /// Rejects the admitted writes whose authorization may no longer hold.
    ///
    /// - Returns: whether one of them was a renewal.
    mutating func rejectOutdated(unless isHonored: (AuthorizationStamp) -> Bool, _ replies: inout ReplyBatch) -> Bool {
        guard !proposals.allSatisfy({ isHonored($0.stamp) }) else { return false }
        var wasRenewal = false
        for write in takeAdmitted() {
            if isHonored(write.proposal.stamp) {
                admit(write.proposal, write.caller, deadline: write.deadline)
            } else {
                replies.append(.notApplied(.tokensChanged), to: write.caller)
                wasRenewal = wasRenewal || write.proposal.renewsLeases
            }
        }
        return wasRenewal
    }

    /// Refuses admitted writes that have waited for a leader until their deadline.
    ///
    /// - Parameter now: the current tick; nil to refuse all of them.
    mutating func refuseAdmitted(_ refusal: Refusal, expiredAt now: UInt64? = nil, _ replies: inout ReplyBatch) {
        let count = now.map { now in admitted.prefix { $0.deadline <= now }.count } ?? admitted.count
        for (write, proposal) in zip(admitted.prefix(count), proposals) {
            admittedBytes -= proposal.bytes
            replies.append(.notApplied(refusal), to: write.caller)
        }
        admitted.removeFirst(count)
        proposals.removeFirst(count)
    }

    /// Adapts the admitted writes to `level`, and rejects those that need a higher one.
    mutating func lower(to level: Level, _ replies: inout ReplyBatch) {
        for write in takeAdmitted() {
            let proposal = write.proposal.lowered(to: level)
            if proposal.level > level {
                replies.append(.notApplied(.notEnabled), to: write.caller)
            } else {
                admit(proposal, write.caller, deadline: write.deadline)
            }
        }
    }

    /// Removes and returns the admitted writes.
    mutating func takeAdmitted() -> [(proposal: Proposal, caller: Caller<WriteOutcome>, deadline: UInt64)] {
        let all = zip(admitted, proposals).map { ($1, $0.caller, $0.deadline) }
        (admitted, proposals, admittedBytes, neededLevel) = ([], [], 0, .first)
        return all
    }

    /// The reads that clients attached to the entries up to `index`.
    func reads(through index: LogIndex) -> [LogIndex: TransactionReads] {
        proposed.reads(through: index)
    }

    /// Removes and returns the first proposed write, if its entry is not after `index`.
    mutating func popApplied(through index: LogIndex) -> PendingWrites.Pending? {
        proposed.popFirst(through: index)
    }

    /// Answers the proposed writes that have timed out.
    mutating func expire(at now: UInt64, _ replies: inout ReplyBatch) {
        while let write = proposed.popFirst(expiredAt: now) {
            replies.append(.unknown(.timedOut), to: write.caller)
        }
    }

    /// Answers the proposed writes after `index` with an unknown outcome, because this node can no longer tell what
    /// becomes of them.
    mutating func abandonProposed(after index: LogIndex, _ reason: UnknownReason, _ replies: inout ReplyBatch) {
        while let write = proposed.popLast(after: index) {
            replies.append(.unknown(reason), to: write.caller)
        }
    }

    /// The same for those that are not after `index`.
    mutating func abandonProposed(through index: LogIndex, _ reason: UnknownReason, _ replies: inout ReplyBatch) {
        while let write = proposed.popFirst(through: index) {
            replies.append(.unknown(reason), to: write.caller)
        }
    }
}

/// This node's proposals whose entries are not applied yet, in log order, which is also the order of their deadlines.
struct PendingWrites {
    struct Pending {
        let index: LogIndex
        let term: Term
        let deadline: UInt64
        /// When it was admitted and when it was proposed, on ``MonotonicClock``. Only metrics use them.
        let admitted: UInt64
        let since: UInt64
        /// The size of the command.
        let bytes: Int
        let caller: Caller<WriteOutcome>
    }

    private var queue: Deque<Pending> = []
    /// The reads attached to transactions, by entry index. They are removed together with their write, because another
    /// entry may later take that index.
    private var reads: [LogIndex: TransactionReads] = [:]
    /// The size of all waiting commands.
    private(set) var bytes = 0

    var count: Int { queue.count }
    var isEmpty: Bool { queue.isEmpty }

    /// - Parameter along: the reads that the client attached to the write.
    mutating func append(_ pending: Pending, reading along: TransactionReads?) {
        precondition(queue.last.map { $0.index < pending.index } ?? true, "proposals have increasing indexes")
        queue.append(pending)
        bytes += pending.bytes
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

    /// Removes and returns the first write, if it has timed out.
    mutating func popFirst(expiredAt now: UInt64) -> Pending? {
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
        bytes -= removed.bytes
        if !reads.isEmpty { reads[removed.index] = nil }
    }
}
