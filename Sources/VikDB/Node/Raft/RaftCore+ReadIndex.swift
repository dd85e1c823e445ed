import VikPlatform
import VikWire

/// The requests for a read index that this node's shell waits for. A reply confirms its own request and all earlier
/// ones, since their reads had begun before that request was sent. So only the newest is ever sent again.
struct OwnReads {
    /// The contexts of the first and last unanswered request. Contexts are consecutive, and wrap around.
    var oldest: UInt64
    var newest: UInt64
    /// The leader that was asked last.
    var askedLeader: MemberID?
    /// The time since then.
    var elapsed = NodeDuration.zero

    func contains(_ context: UInt64) -> Bool { context &- oldest <= newest &- oldest }
}

/// Linearizable reads from every node: ReadIndex, dissertation §6.4.
extension RaftCore {
    /// Whether this node's state may be shown to clients at all: not while it is joining or installing a snapshot.
    package var mayServeReads: Bool { mayVote && !isInstalling }

    /// Requests a read index. Once it is applied, every read that began before this call may be answered. It arrives as
    /// ``Ready/confirmedRead``, after the next election if there is no leader now.
    ///
    /// - Parameter context: one more than the previous request's, and never used by an earlier process.
    package mutating func requestReadIndex(_ context: UInt64) {
        ownReads = OwnReads(oldest: ownReads?.oldest ?? context, newest: context)
        if isLeader { enqueueOwnRead() } else { askLeader() }
    }

    mutating func enqueueOwnRead() {
        guard let ownReads else { return }
        leadership?.reads.add(ReadRounds.Read(member: id, context: ownReads.newest))
    }

    private mutating func askLeader() {
        guard let leader, let context = ownReads?.newest else { return }
        ownReads?.askedLeader = leader
        ownReads?.elapsed = .zero
        send(.readIndexRequest(ReadIndexRequest(term: term, context: context)), to: leader)
    }

    /// Retries the request, because the request or its reply may be lost and the leader may change.
    mutating func tickOwnRead() {
        guard ownReads != nil, !isLeader else { return }
        ownReads?.elapsed += .tick
        guard let ownReads else { return }
        let retryInterval = options.electionTimeouts.lowerBound / 2
        if ownReads.askedLeader != leader || ownReads.elapsed >= retryInterval { askLeader() }
    }

    /// Called when a heartbeat arrives, which proves that the leader can reach this node. If a request has been pending
    /// for a whole heartbeat interval, the reply may have been lost while this node was unreachable, for example during
    /// a restart.
    mutating func askAgainIfUnanswered() {
        guard let ownReads, ownReads.askedLeader == leader, ownReads.elapsed >= options.heartbeatInterval else {
            return
        }
        askLeader()
    }

    /// Until an entry of this term is committed, the commit index may lag behind what an earlier leader acknowledged.
    private var hasCommittedInTerm: Bool { log.term(at: commit) == term }

    mutating func stepReadIndexRequest(_ request: ReadIndexRequest, from: MemberID) {
        guard leadership?.position(of: from) != nil else { return }
        let read = ReadRounds.Read(member: from, context: request.context)
        // Like a heartbeat reply, the request shows that its sender was still in this term after the read had begun.
        // It shows nothing about other members' reads (invariant 5).
        guard hasCommittedInTerm, isQuorum(where: { $0.member == from }) else {
            leadership?.reads.add(read)
            return
        }
        leadership?.awaitLog(through: commit, at: from)
        answer(read, index: commit)
    }

    mutating func startReadRound() {
        guard leadership?.reads.canBegin(at: now) == true, hasCommittedInTerm else { return }
        for read in leadership?.reads.begin(index: commit, at: now) ?? [] {
            leadership?.awaitLog(through: commit, at: read.member)
        }
        if quorum > 1 { broadcastHeartbeat() }
        finishReadRounds()
    }

    mutating func finishReadRounds() {
        // A confirmation names its round, so it was sent after that round and all earlier ones began (invariant 5).
        while let round = leadership?.reads.oldest, isQuorum(where: { $0.confirmedRound >= round.number }) {
            leadership?.reads.finishOldest(at: now)
            for read in round.reads { answer(read, index: round.index) }
        }
    }

    private mutating func answer(_ read: ReadRounds.Read, index: LogIndex) {
        guard read.member != id else { return confirm(context: read.context, index: index) }
        send(.readIndexReply(ReadIndexReply(term: term, context: read.context, index: index)), to: read.member)
    }

    mutating func stepReadIndexReply(_ reply: ReadIndexReply, from: MemberID) {
        guard role == .follower, from == leader else { return }
        // The leader has committed this much, and so has this node, as far as the logs are known to agree.
        if !isInstalling { commit = max(commit, min(reply.index, verified)) }
        confirm(context: reply.context, index: reply.index)
    }

    private mutating func confirm(context: UInt64, index: LogIndex) {
        guard ownReads?.contains(context) == true else { return }
        if ownReads?.newest == context { ownReads = nil } else { ownReads?.oldest = context &+ 1 }
        output.confirmedRead = ConfirmedRead(context: context, index: index)
    }
}
