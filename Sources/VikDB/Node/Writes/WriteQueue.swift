import DequeModule
import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// The writes of this node's clients, from their release by ``WriteAdmission`` to the response.
///
/// A write first waits to be proposed, for a while even without a known leader. Then it waits until its entry is
/// applied here or, if it is a renewal whose result is certain, committed.
struct WriteQueue {
    struct Admitted {
        var write: ClientWrite
        /// The tick until which it may wait for a leader.
        let deadline: NodeInstant
    }

    /// Entries that were proposed together.
    private struct Group {
        let last: LogIndex
        let load: WriteLoad
        let tick: NodeInstant
    }

    /// In order of their deadlines.
    private var admitted: [Admitted] = []
    /// The cost of the writes that have not been proposed yet.
    private(set) var admittedLoad = WriteLoad()
    private var proposed = PendingWrites()
    /// What this leader has proposed and not yet applied, including writes that have timed out.
    private var unapplied: Deque<Group> = []
    private var unappliedLoad = WriteLoad()
    private var renewals = RenewalBacklog()
    private var barrier = RevocationBarrier()

    var count: Int { admitted.count + proposed.count }
    /// What counts against the ``WriteWindow``.
    var load: WriteLoad {
        var proposedLoad = unappliedLoad
        proposedLoad.renewal = renewals.load(unappliedCost: unappliedLoad.renewal)
        return admittedLoad + proposedLoad
    }
    var hasAdmitted: Bool { !admitted.isEmpty }
    /// The highest level needed by any write that has not been proposed yet.
    private(set) var neededLevel = Level.first
    /// False if there are only renewals and archive commands, so that a cluster without other writes logs no times.
    var mayChangeKeys: Bool {
        admitted.contains { !$0.write.cost.isRenewal && $0.write.proposal.kind != .archive }
    }

    /// Whether a clock entry must precede the admitted writes. A lifetime counts from the exact time, whereas an
    /// idempotency key is remembered for long enough to do with a recent one.
    func needsClock(isOutdated: Bool) -> Bool {
        admitted.contains { $0.write.proposal.startsLifetime || (isOutdated && $0.write.proposal.hasIdempotencyKey) }
    }

    /// Whether a renewal or touch that arrived at `tick` or earlier has not been proposed yet.
    func holdsRenewalOrTouch(arrivedBy tick: NodeInstant) -> Bool {
        admitted.contains { $0.write.tick <= tick && $0.write.cost.extendsLifetimes }
    }

    /// Makes the entries of the admitted writes name their tokens.
    mutating func recordAuthors() {
        for position in admitted.indices {
            let proposal = admitted[position].write.proposal
            admitted[position].write.proposal.recordsAuthor = proposal.kind.mayHaveAuthor && !proposal.renewsLeases
        }
    }

    mutating func admit(_ write: consuming ClientWrite, deadline: NodeInstant) {
        admittedLoad.add(write.cost)
        neededLevel = max(neededLevel, write.proposal.level)
        admitted.append(Admitted(write: write, deadline: deadline))
    }

    /// Whether this leader has applied every entry of its log that may revoke a token.
    mutating func areRevocationsApplied(_ core: inout RaftCore, applied: LogIndex) -> Bool {
        barrier.isOpen(&core, applied: applied)
    }

    /// Proposes the admitted writes together, so that they share one allocation, one append and one sync. Those after a
    /// command that may revoke a token stay admitted, except for renewals.
    ///
    /// The caller must first check ``areRevocationsApplied(_:applied:)``.
    ///
    /// - Returns: false if nothing was proposed, because too many bytes wait to be committed.
    mutating func propose(to core: inout RaftCore, now: NodeInstant, deadline: NodeInstant) -> Bool {
        var revocation: Int?
        if neededLevel >= .tokens { revocation = moveRenewalsBeforeFirstRevocation() }
        let count = if let revocation { revocation + 1 } else { admitted.count }
        guard let (first, term) = core.propose((0..<count).map { admitted[$0].write.proposal }) else { return false }
        let since = MonotonicClock.now
        var load = WriteLoad()
        for offset in 0..<count {
            proposed.append(
                PendingWrites.Pending(
                    index: first + offset, term: term, deadline: deadline,
                    admitted: admitted[offset].write.since, since: since, caller: admitted[offset].write.caller),
                reading: admitted[offset].write.proposal.reads)
            load.add(admitted[offset].write.cost)
        }
        unapplied.append(Group(last: first + count - 1, load: load, tick: now))
        if load.renewal > 0 { renewals.noteProposed(cost: load.renewal, through: first + count - 1) }
        admittedLoad = admittedLoad - load
        unappliedLoad = unappliedLoad + load
        admitted.removeFirst(count)
        if admitted.isEmpty { neededLevel = .first }
        if let revocation { barrier.close(until: first + revocation) }
        return true
    }

    /// Each revocation takes a commit of its own, and a lease must not have to outlast a series of them.
    ///
    /// - Returns: the new position of that revocation; nil if there is none.
    private mutating func moveRenewalsBeforeFirstRevocation() -> Int? {
        guard let position = admitted.firstIndex(where: \.write.proposal.mayRevoke) else { return nil }
        let renewals = admitted[position...].filter(\.write.cost.isRenewal)
        let others = admitted[position...].filter { !$0.write.cost.isRenewal }
        admitted.replaceSubrange(position..., with: renewals + others)
        return position + renewals.count
    }

    /// Removes and returns the admitted writes whose authorization may no longer hold.
    mutating func removeOutdated(unless isHonored: (AuthorizationStamp) -> Bool) -> [ClientWrite] {
        guard !admitted.allSatisfy({ isHonored($0.write.proposal.stamp) }) else { return [] }
        return removeAdmitted { !isHonored($0.proposal.stamp) }
    }

    /// Removes and returns the admitted writes whose deadline is `tick` or earlier.
    mutating func removeAdmitted(expiredAt tick: NodeInstant) -> [ClientWrite] {
        let expired = admitted.prefix { $0.deadline <= tick }.map(\.write)
        for write in expired { admittedLoad.remove(write.cost) }
        admitted.removeFirst(expired.count)
        return expired
    }

    /// Removes and returns the admitted writes that need a higher level.
    mutating func removeAdmitted(above level: Level) -> [ClientWrite] { removeAdmitted { $0.proposal.level > level } }

    private mutating func removeAdmitted(where isRemoved: (ClientWrite) -> Bool) -> [ClientWrite] {
        var removed: [ClientWrite] = []
        for held in takeAdmitted() {
            if isRemoved(held.write) { removed.append(held.write) } else { admit(held.write, deadline: held.deadline) }
        }
        return removed
    }

    /// Rejects all admitted writes of a node that has stopped keeping time.
    mutating func rejectAdmitted(_ rejection: Rejection, _ replies: inout ReplyBatch) {
        for held in takeAdmitted() { replies.append(.notApplied(rejection), to: held.write.caller) }
    }

    /// Removes and returns the admitted writes.
    mutating func takeAdmitted() -> [Admitted] {
        admittedLoad = WriteLoad()
        neededLevel = .first
        return exchange(&admitted, with: [])
    }

    /// Takes the renewals up to `index` out of the ``load``.
    mutating func noteCommitted(through index: LogIndex) { renewals.noteCommitted(through: index) }

    /// Takes the entries up to `index` out of the ``load``, and tells the window how long they took.
    ///
    /// - Returns: their cost.
    mutating func complete(through index: LogIndex, now: NodeInstant, _ window: inout WriteWindow) -> Int {
        var cost = 0
        while let group = unapplied.first, group.last <= index {
            unapplied.removeFirst()
            unappliedLoad = unappliedLoad - group.load
            window.complete(cost: group.load.total, latency: now - group.tick)
            cost += group.load.total
        }
        return cost
    }

    /// This node no longer leads, so its entries may never be applied.
    mutating func forgetUnapplied() {
        unapplied = []
        unappliedLoad = WriteLoad()
        renewals = RenewalBacklog()
    }

    /// The reads that clients attached to the entries up to `index`.
    func reads(through index: LogIndex) -> [LogIndex: TransactionReads] {
        proposed.reads(through: index)
    }

    /// Removes and returns the first proposed write, if its entry is not after `index`.
    mutating func popApplied(through index: LogIndex) -> PendingWrites.Pending? {
        proposed.popFirst(through: index)
    }

    /// Removes and returns the renewal that a prediction is for, if it has no reply yet.
    mutating func remove(_ prediction: RenewalPrediction) -> PendingWrites.Pending? {
        proposed.remove(at: prediction.index, in: prediction.term)
    }

    /// Answers the proposed writes that have timed out.
    mutating func expire(at now: NodeInstant, _ replies: inout ReplyBatch) {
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

    /// Answers the proposed writes up to `index` with an unknown outcome.
    mutating func abandonProposed(through index: LogIndex, _ reason: UnknownReason, _ replies: inout ReplyBatch) {
        while let write = proposed.popFirst(through: index) {
            replies.append(.unknown(reason), to: write.caller)
        }
    }
}

extension Proposal {
    fileprivate var mayRevoke: Bool { if case .token(let command) = outline { command.mayRevoke } else { false } }
}

/// Decides how much a leader's proposed renewals count against their ``WriteWindow``. They leave it when they are
/// committed, so that a slow engine holds up no later renewal, unless too many are waiting for that engine.
struct RenewalBacklog {
    /// The cost of renewing about 100,000 leases. The engine applies that many in under a second.
    private static let maxCommittedCost: Int = 100 << 20

    /// The renewals of each group of entries that is not committed yet, in log order.
    private var uncommitted: Deque<(last: LogIndex, cost: Int)> = []
    private var uncommittedCost: Int = 0

    /// - Parameter unappliedCost: of all renewals that are proposed and not applied.
    func load(unappliedCost: Int) -> Int { max(uncommittedCost, unappliedCost - Self.maxCommittedCost) }

    mutating func noteProposed(cost: Int, through last: LogIndex) {
        uncommitted.append((last, cost))
        uncommittedCost += cost
    }

    mutating func noteCommitted(through index: LogIndex) {
        while let group = uncommitted.first, group.last <= index {
            uncommitted.removeFirst()
            uncommittedCost -= group.cost
        }
    }
}

/// Holds back a leader's writes while its log has an unapplied entry that may revoke something. Once there is none, its
/// applied tokens are those at the end of its log, so it can check each write exactly (invariant 44).
struct RevocationBarrier {
    private var term: Term = 0
    /// No later entry of the leader's log revokes anything.
    private var index: LogIndex = 0

    /// Whether the leader may propose.
    mutating func isOpen(_ core: inout RaftCore, applied: LogIndex) -> Bool {
        if term != core.term {
            term = core.term
            index = Self.lastRevocation(in: &core, after: applied)
        }
        return applied >= index
    }

    mutating func close(until index: LogIndex) { self.index = index }

    /// The last unapplied entry that may revoke something; 0 if there is none. After a restart the entries are only on
    /// disk, and any of them may be one.
    private static func lastRevocation(in core: inout RaftCore, after applied: LogIndex) -> LogIndex {
        guard applied < core.lastIndex else { return 0 }
        guard
            let entries = core.cachedEntries(from: applied + 1, through: core.lastIndex, maxBytes: .max, maxCount: .max)
        else { return core.lastIndex }
        let revocation = entries.last { $0.kind == .token && (try? TokenCommand(from: $0.payload))?.mayRevoke != false }
        return revocation?.index ?? 0
    }
}
