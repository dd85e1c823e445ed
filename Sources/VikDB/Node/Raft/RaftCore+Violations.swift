import VikWire

/// Checks messages against this node's own state.
extension RaftCore {
    /// The protocol violation in `message`; nil if a correct member could have sent it. The message's term must be at
    /// least this node's.
    ///
    /// This checks everything that the message handlers rely on, before any of them changes state.
    func violation(of message: Message, from: MemberID) -> PeerViolation? {
        switch message {
        case .voteRequest, .voteReply, .readIndexRequest, .forwardedWrite, .forwardedReply, .peerRequest,
            .peerReply, .labelRequest, .labelReply:
            nil
        case .heartbeat, .readIndexReply, .timeoutNow, .snapshotChunk, .snapshotEnd, .storeVerdict:
            secondLeader(message.term, from)
        case .append(let request): secondLeader(request.term, from) ?? contradiction(in: request)
        case .snapshotOffer(let offer):
            secondLeader(offer.term, from) ?? contradiction(at: offer.index, of: offer.indexTerm, in: offer.term)
        case .appendReply(let reply):
            switch reply.outcome {
            case .matched(let index): unknownEntry(index, reply.term)
            case .rejected(let index, _, _):
                leads(in: reply.term) && index > log.lastIndex
                    ? .rejectsUnknown(index, last: log.lastIndex) : nil
            }
        case .heartbeatReply(let reply): unknownRound(reply) ?? unknownEntry(reply.verified, reply.term)
        case .snapshotReply(let reply):
            if case .installed(let index) = reply.outcome { unknownEntry(index, reply.term) } else { nil }
        }
    }

    /// Members adopt each other's terms, so a few messages with terms near the maximum would leave none for further
    /// elections. Any jump up to ``WireLimits/maxElectedTerm`` is accepted, because this node may have missed elections
    /// while offline. A node in term 0 is new, and accepts any term from its cluster.
    func checkTermJump(to messageTerm: Term) -> PeerViolation? {
        guard term > 0, messageTerm.rawValue > max(term, WireLimits.maxElectedTerm).rawValue + WireLimits.maxTermLeap
        else { return nil }
        return .leapsAhead(to: messageTerm, from: term)
    }

    private func leads(in messageTerm: Term) -> Bool { isLeader && messageTerm == term }

    /// A term has at most one leader (Raft §5.2), and only that one sends a leader's messages.
    private func secondLeader(_ messageTerm: Term, _ sender: MemberID) -> PeerViolation? {
        guard messageTerm == term, let leader, leader != sender else { return nil }
        return .secondLeader(term: term, leader: leader)
    }

    /// A leader has every committed entry (leader completeness, Raft §5.4), and only appends to its log (§5.3).
    private func contradiction(in request: AppendRequest) -> PeerViolation? {
        let settled = settled(in: request.term)
        guard request.previousIndex <= settled else { return nil }
        if let violation = contradiction(at: request.previousIndex, of: request.previousTerm, in: request.term) {
            return violation
        }
        for entry in request.entries.prefix(while: { $0.index <= settled }) {
            if let violation = contradiction(at: entry.index, of: entry.term, in: request.term) { return violation }
        }
        return nil
    }

    private func contradiction(at index: LogIndex, of entryTerm: Term, in messageTerm: Term) -> PeerViolation? {
        guard index <= settled(in: messageTerm), let own = log.term(at: index), own != entryTerm else { return nil }
        return index <= commit
            ? .contradictsCommitted(index, leaderTerm: entryTerm) : .takesBack(index, term: messageTerm)
    }

    /// The index up to which this node's log matches the log of any leader of `messageTerm`.
    private func settled(in messageTerm: Term) -> LogIndex {
        messageTerm == term ? max(commit, verified) : commit
    }

    private func unknownEntry(_ index: LogIndex, _ messageTerm: Term) -> PeerViolation? {
        leads(in: messageTerm) && index > log.lastIndex
            ? .acknowledgesUnknown(index, last: log.lastIndex) : nil
    }

    private func unknownRound(_ reply: HeartbeatReply) -> PeerViolation? {
        guard leads(in: reply.term), let newest = leadership?.reads.newest, reply.round > newest else { return nil }
        return .confirmsUnknown(round: reply.round, newest: newest)
    }
}
