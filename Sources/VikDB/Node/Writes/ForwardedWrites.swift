import NIOCore
import VikPlatform
import VikService
import VikWire

/// Writes that this node has forwarded to the leader, and the reply sinks for writes that other members have forwarded
/// to this node.
struct ForwardedWrites {
    private struct Waiting {
        let leader: MemberID
        let proposal: Proposal
        let cost: WriteCost
        let tick: NodeInstant
        var deadline: NodeInstant
        let caller: Caller<WriteOutcome>
        /// Why the outcome is unknown if the deadline passes.
        var reason = UnknownReason.timedOut
    }

    private var waiting: [UInt64: Waiting] = [:]
    /// The cost of the writes awaiting a reply. ``WriteWindow`` keeps it far below the size of a send queue.
    private(set) var load = WriteLoad()
    /// The number of pending writes that include reads.
    private var readers = 0
    /// Starts at a random number, so that no reply to an earlier process of this node matches.
    private var lastID: UInt64
    /// The last leader that this node knew.
    private var leader: MemberID?
    /// The highest version that a leader has reported for these writes. Renewals do not count: they change no key, and
    /// may get their replies long before any node has applied them.
    private(set) var newestVersion: LogIndex = 0
    private var sinks: [MemberID: ReplySink<WriteOutcome>] = [:]

    init(firstID: UInt64) {
        lastID = firstID
    }

    var count: Int { waiting.count }

    /// The maximum bytes of values that the leader may include in its next reply. Each of n outstanding replies got at
    /// most an equal share when it was requested. So their total is at most 1 + 1/2 + … + 1/n times the limit, and they
    /// never fill the leader's queue.
    var transactionReadBytes: Int { WireLimits.maxTransactionReadBytes / (readers + 1) }

    /// - Returns: the id under which the leader replies.
    mutating func add(_ write: ClientWrite, to leader: MemberID, now: NodeInstant, deadline: NodeInstant) -> UInt64 {
        lastID &+= 1
        // Forget the known leader. Otherwise, if leadership returned to it before the next tick, `follow` would see no
        // change, and this write would wait for a deposed leader until its deadline.
        if self.leader != leader { self.leader = nil }
        let cost = write.cost.whileForwarded(write.proposal)
        load.add(cost)
        if write.proposal.reads != nil { readers += 1 }
        waiting[lastID] = Waiting(
            leader: leader, proposal: write.proposal, cost: cost, tick: now, deadline: deadline, caller: write.caller)
        return lastID
    }

    /// Delivers a reply to the waiting client.
    ///
    /// - Returns: the violation, if no correct leader would send this reply to this write.
    mutating func finish(
        _ reply: ForwardedReply, from member: MemberID, _ outcome: WriteOutcome, now: NodeInstant,
        _ window: inout WriteWindow, _ replies: inout ReplyBatch
    ) -> PeerViolation? {
        guard let write = waiting[reply.id], write.leader == member else { return nil }
        remove(reply.id)
        guard write.proposal.mayBeAnswered(by: reply.outcome) else {
            replies.append(.unknown(.connectionLost), to: write.caller)
            return .answersOtherwise(reply.id)
        }
        if case .written(let version, _) = outcome {
            if !write.cost.isRenewal { newestVersion = max(newestVersion, version) }
            window.complete(cost: write.cost.amount, latency: now - write.tick)
        }
        replies.append(outcome, to: write.caller)
        return nil
    }

    /// Shortens the wait for a deposed leader, which may be frozen with its connections open.
    mutating func follow(_ leader: MemberID?, at now: NodeInstant, _ options: RaftOptions) {
        guard let leader, leader != self.leader else { return }
        self.leader = leader
        shortenWaits(because: .leadershipLost, at: now, options) { $0 != leader }
    }

    /// Shortens the wait for a member that has just connected to this node. Replies travel on its connections, so those
    /// that it sent before are lost.
    mutating func accepted(_ member: MemberID, at now: NodeInstant, _ options: RaftOptions) {
        shortenWaits(because: .connectionLost, at: now, options) { $0 == member }
    }

    /// Moves up the deadlines of writes whose reply is probably lost. A write that the gateway can safely resend gets
    /// two more heartbeats. Others get an election timeout, because giving up leaves their outcome unknown, or loses
    /// the results of their reads.
    private mutating func shortenWaits(
        because reason: UnknownReason, at now: NodeInstant, _ options: RaftOptions,
        forLeader isAffected: (MemberID) -> Bool
    ) {
        for (id, write) in waiting where isAffected(write.leader) {
            let isCheap = write.proposal.mayBeResent && write.proposal.reads == nil
            let grace = isCheap ? 2 * options.heartbeatInterval : options.electionTimeouts.upperBound
            waiting[id]?.deadline = min(write.deadline, now + grace)
            waiting[id]?.reason = reason
        }
    }

    /// Abandons the writes forwarded to `leader`, because the connection broke.
    mutating func abandon(at leader: MemberID, _ replies: inout ReplyBatch) {
        abandon(&replies) { $0.leader == leader ? .connectionLost : nil }
    }

    mutating func expire(at now: NodeInstant, _ replies: inout ReplyBatch) {
        abandon(&replies) { $0.deadline <= now ? $0.reason : nil }
    }

    mutating func abandonAll(_ replies: inout ReplyBatch) {
        abandon(&replies) { _ in .stopping }
    }

    /// Replies in the order of the writes, so that simulations are deterministic.
    private mutating func abandon(_ replies: inout ReplyBatch, because reason: (Waiting) -> UnknownReason?) {
        guard !waiting.isEmpty else { return }
        var abandoned: [(id: UInt64, caller: Caller<WriteOutcome>, reason: UnknownReason)] = []
        for (id, write) in waiting {
            if let cause = reason(write) { abandoned.append((id, write.caller, cause)) }
        }
        for (id, caller, reason) in abandoned.sorted(by: { $0.id < $1.id }) {
            replies.append(.unknown(reason), to: caller)
            remove(id)
        }
    }

    private mutating func remove(_ id: UInt64) {
        guard let write = waiting.removeValue(forKey: id) else { return }
        load.remove(write.cost)
        if write.proposal.reads != nil { readers -= 1 }
    }

    /// The sink for replies to writes forwarded by `member`. They share one sink, so that replies are delivered in
    /// batches.
    mutating func sink(for member: MemberID, _ lanes: NodeLanes) -> ReplySink<WriteOutcome> {
        if let sink = sinks[member] { return sink }
        let sink = ReplySink<WriteOutcome> { lanes.post(.peer(.forwardedWritesEnded(member, $0))) }
        sinks[member] = sink
        return sink
    }
}

extension Proposal {
    /// Whether `outcome` is a possible result of this write.
    fileprivate func mayBeAnswered(by outcome: ForwardedReply.Outcome) -> Bool {
        switch outcome {
        case .notApplied, .unknown: return true
        case .applied: return kind == .command || kind == .history || kind == .archive
        case .token: return kind == .token
        case .leased(_, let outcome):
            guard case .lease(let command) = outline else { return false }
            return switch (command, outcome) {
            case (.grant, .granted), (.grantChosen, .granted), (.grantChosen, .exists), (.end, .ended): true
            case (.renew, .forbidden), (.end, .forbidden): hasPrincipal
            case (.renew(let leases), .renewed(_, let gone)): gone.count <= leases.count
            default: false
            }
        case .decided(_, let decision, let results):
            // A lease command gets such a reply only if it has an idempotency key.
            if kind == .lease { return hasIdempotencyKey && results.isEmpty }
            guard case .transaction(let transaction) = outline else { return false }
            let reads = reads?.reads(for: decision.outcome).count ?? 0
            // A correct leader replays the result of another request whose checksum is the same.
            let isReplay = decision.firstRun != 0
            guard isReplay || decision.fits(transaction) else { return false }
            return results.count == reads
        }
    }
}
