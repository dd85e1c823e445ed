import VikWire

/// The read index that this node's shell waits for. There is one at a time; the shell gathers further reads until it is
/// answered.
struct OwnRead {
    let context: UInt64
    /// The leader that was asked last.
    var askedLeader: MemberID?
    /// Ticks since then.
    var elapsed = 0
}

/// Linearizable reads from every node: ReadIndex, dissertation §6.4.
extension RaftCore {
    /// Whether this node's state may be shown to clients at all: not while it is joining or installing a snapshot.
    package var mayServeReads: Bool { mayVote && !isInstalling }

    /// Requests a read index. Once it is applied, every read that began before this call may be answered. It arrives as
    /// ``Ready/confirmedRead``, after the next election if there is no leader now.
    ///
    /// - Parameter context: never used before by this process. Replaces an earlier request that is still unanswered.
    package mutating func requestReadIndex(_ context: UInt64) {
        ownRead = OwnRead(context: context)
        if isLeader { enqueueOwnRead() } else { askLeader() }
    }

    mutating func enqueueOwnRead() {
        guard let ownRead else { return }
        leadership?.reads.add(ReadRounds.Read(member: id, context: ownRead.context))
    }

    private mutating func askLeader() {
        guard let leader, let context = ownRead?.context else { return }
        ownRead = OwnRead(context: context, askedLeader: leader)
        send(.readIndexRequest(ReadIndexRequest(term: term, context: context)), to: leader)
    }

    /// Retries the request, because the request or its reply may be lost and the leader may change.
    mutating func tickOwnRead() {
        guard ownRead != nil, !isLeader else { return }
        ownRead?.elapsed += 1
        guard let ownRead else { return }
        if ownRead.askedLeader != leader || ownRead.elapsed >= options.electionTicks.lowerBound / 2 { askLeader() }
    }

    /// Called when a heartbeat arrives, which proves that the leader can reach this node. If a request has been pending
    /// for a whole heartbeat interval, the reply may have been lost while this node was unreachable, for example during
    /// a restart.
    mutating func askAgainIfUnanswered() {
        guard let ownRead, ownRead.askedLeader == leader, ownRead.elapsed >= options.heartbeatTicks else { return }
        askLeader()
    }

    mutating func stepReadIndexRequest(_ request: ReadIndexRequest, from: MemberID) {
        guard leadership?.position(of: from) != nil else { return }
        leadership?.reads.add(ReadRounds.Read(member: from, context: request.context))
    }

    /// One round at a time; reads that arrive in the meantime share the next. No read is answered before an entry of
    /// this term is committed: until then the commit index may lag behind what an earlier leader acknowledged.
    mutating func startReadRound() {
        guard leadership?.reads.canBegin == true, log.term(at: commit) == term else { return }
        leadership?.reads.begin(at: commit)
        for read in leadership?.reads.current?.reads ?? [] { leadership?.awaitLog(through: commit, at: read.member) }
        if quorum > 1 { broadcastHeartbeat() }
        finishReadRound()
    }

    mutating func finishReadRound() {
        // A confirmation names its round, so it was sent after the round began (invariant 5).
        guard let round = leadership?.reads.current, isQuorum(where: { $0.confirmedRound >= round.number }) else {
            return
        }
        leadership?.reads.finish()
        for read in round.reads {
            if read.member == id {
                confirm(context: read.context, index: round.index)
            } else {
                let reply = ReadIndexReply(term: term, context: read.context, index: round.index)
                send(.readIndexReply(reply), to: read.member)
            }
        }
    }

    mutating func stepReadIndexReply(_ reply: ReadIndexReply, from: MemberID) {
        guard role == .follower, from == leader else { return }
        // The leader has committed this much, and so has this node, as far as the logs are known to agree.
        if !isInstalling { commit = max(commit, min(reply.index, verified)) }
        confirm(context: reply.context, index: reply.index)
    }

    private mutating func confirm(context: UInt64, index: LogIndex) {
        guard ownRead?.context == context else { return }
        ownRead = nil
        output.confirmedRead = ConfirmedRead(context: context, index: index)
    }
}
