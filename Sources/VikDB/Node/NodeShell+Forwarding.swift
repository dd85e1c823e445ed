import VikWire

/// Writes that clients send to a follower with `forward=true`. The follower forwards them, and the leader replies.
extension NodeShell {
    // MARK: At the follower

    /// The leader, if this node can forward `proposal` to it.
    func leader(for proposal: Proposal) -> MemberID? {
        guard proposal.mayBeForwarded, !core.isLeader, mayForward(proposal), let leader = core.leader,
            openLinks.contains(leader), ForwardedWrite.canCarry(proposal)
        else { return nil }
        return leader
    }

    /// Whether `proposal` can be forwarded once this node reaches the leader, or its successor if it has crashed.
    func awaitsLeader(_ proposal: Proposal) -> Bool {
        guard phase == .running, proposal.mayBeForwarded, !core.isLeader, mayForward(proposal),
            let leader = core.leader, !openLinks.contains(leader)
        else { return false }
        return ForwardedWrite.canCarry(proposal)
    }

    /// The leader may run an earlier build than this node.
    private func mayForward(_ proposal: Proposal) -> Bool { level >= .transactions && level.allows(proposal) }

    func refusalOfForwarding(_ proposal: Proposal) -> Refusal? {
        if phase != .running { return .stopping }
        return forwarded.count < options.maxWaitingWrites && forwarded.hasRoom(for: proposal) ? nil : .overloaded
    }

    func forward(_ proposal: Proposal, to leader: MemberID, _ caller: Caller<WriteOutcome>) {
        if let refusal = refusalOfForwarding(proposal) {
            return replies.append(.notApplied(refusal), to: caller)
        }
        status.metrics.forwardedWrites += 1
        let proposal = proposal.lowered(to: level)
        var reads = proposal.reads
        if let wanted = reads?.maxBytes { reads?.maxBytes = min(wanted, forwarded.readAlongBytes) }
        let deadline = now + UInt64(options.requestWaitTicks)
        let id = forwarded.add(proposal, to: leader, deadline: deadline, caller)
        let write = ForwardedWrite(
            id: id, kind: proposal.kind, payload: proposal.payload, reads: reads, stamp: proposal.stamp)
        peers.send(.forwardedWrite(write), to: leader)
    }

    func receive(_ reply: ForwardedReply, from member: MemberID) {
        let outcome: WriteOutcome =
            switch reply.outcome {
            case .applied(let index): .written(version: index, result: .applied(operations: 0))
            case .decided(let index, let decision, let reads):
                .written(version: index, result: .decided(decision, reads))
            case .leased(let index, let outcome): .written(version: index, result: .leased(outcome))
            case .token(let index, let outcome): .written(version: index, result: .token(outcome))
            case .notApplied(let refusal): .notApplied(self.refusal(refusal))
            case .unknown: .unknown(.leadershipLost)
            }
        if let violation = forwarded.finish(reply, from: member, outcome, &replies) { refuse(member, violation) }
    }

    private func refusal(_ refusal: ForwardedReply.Refusal) -> Refusal {
        switch refusal {
        // This node may have become the leader in the meantime.
        case .notLeader: .notLeader(leader: core.isLeader ? nil : leaderHello?.apiAddress)
        case .overloaded: .overloaded
        case .engineBehind: .engineBehind
        case .noQuorum: .noQuorum
        case .notReady: .notReady("the leader is not accepting writes")
        case .diskFull: .diskFull
        case .notEnabled: .notEnabled
        case .tokensChanged: .tokensChanged
        }
    }

    // MARK: At the leader

    func receive(_ write: ForwardedWrite, from member: MemberID) {
        let caller = Caller(forwarded.sink(for: member, lanes), token: write.id)
        guard core.isLeader else {
            return replies.append(.notApplied(.notLeader(leader: nil)), to: caller)
        }
        var proposal = Proposal(write.kind, write.payload)
        (proposal.reads, proposal.stamp) = (write.reads, write.stamp)
        admitWrite(proposal, caller)
    }

    func reply(_ replies: [Reply<WriteOutcome>], toForwardedBy member: MemberID) {
        for reply in replies {
            let outcome: ForwardedReply.Outcome =
                switch reply.outcome {
                case .written(let index, .applied): .applied(index)
                case .written(let index, .decided(let decision, let reads)):
                    .decided(index, decision.withoutKeys, reads)
                case .written(let index, .leased(let outcome)): .leased(index, outcome)
                case .written(let index, .token(let outcome)): .token(index, outcome)
                case .notApplied(let refusal): .notApplied(ForwardedReply.Refusal(refusal))
                case .unknown: .unknown
                }
            peers.send(.forwardedReply(ForwardedReply(id: reply.token, outcome: outcome)), to: member)
        }
    }
}

extension ForwardedReply.Refusal {
    fileprivate init(_ refusal: Refusal) {
        self =
            switch refusal {
            case .notLeader: .notLeader
            case .overloaded: .overloaded
            case .engineBehind: .engineBehind
            case .noQuorum: .noQuorum
            case .diskFull: .diskFull
            case .notEnabled: .notEnabled
            case .tokensChanged: .tokensChanged
            case .notReady, .failed, .behind, .gone, .tooManyPins, .backupUnderWay: .notReady
            }
    }
}
