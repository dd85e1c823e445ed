import VikPlatform
import VikService
import VikWire

/// Writes that clients send to a follower with `forward=true`. The follower forwards them, and the leader replies.
extension NodeShell {
    // MARK: At the follower

    /// The leader, if this node can forward `proposal` to it.
    func leader(for proposal: Proposal) -> MemberID? {
        guard mayForward(proposal), let leader = core.leader else { return nil }
        guard openLinks.contains(leader), ForwardedWrite.canCarry(proposal) else { return nil }
        return leader
    }

    /// Whether `proposal` can be forwarded once this node reaches the leader, or its successor if it has crashed.
    func awaitsLeader(_ proposal: Proposal) -> Bool {
        guard phase == .running, mayForward(proposal), let leader = core.leader else { return false }
        return !openLinks.contains(leader) && ForwardedWrite.canCarry(proposal)
    }

    private func mayForward(_ proposal: Proposal) -> Bool {
        proposal.mayBeForwarded && !core.isLeader && proposal.level <= writableLevel
    }

    func forward(_ write: ClientWrite, to leader: MemberID) {
        guard phase == .running else { return reject(write, .stopping) }
        status.metrics.forwardedWrites += 1
        var proposal = write.proposal
        if let wanted = proposal.reads?.maxBytes {
            proposal.reads?.maxBytes = min(wanted, forwarded.transactionReadBytes)
        }
        let id = forwarded.add(write, to: leader, now: now, deadline: now + options.requestWait)
        peers.send(.forwardedWrite(ForwardedWrite(id: id, proposal)), to: leader)
    }

    func receive(_ reply: ForwardedReply, from member: MemberID) {
        let outcome: WriteOutcome =
            switch reply.outcome {
            case .applied(let index): .written(version: index, result: .applied(operations: 0))
            case .decided(let index, let decision, let reads):
                .written(version: index, result: .decided(decision, reads))
            case .leased(let index, let outcome): .written(version: index, result: .leased(outcome))
            case .token(let index, let outcome): .written(version: index, result: .token(outcome))
            case .notApplied(let rejection): .notApplied(self.rejection(rejection))
            case .unknown: .unknown(.leadershipLost)
            }
        if let violation = forwarded.finish(reply, from: member, outcome, now: now, &admission.window, &replies) {
            reject(member, violation)
        }
    }

    private func rejection(_ rejection: ForwardedReply.Rejection) -> Rejection {
        switch rejection {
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
        let caller = Caller(forwarded.sink(for: member, lanes), requestID: write.id)
        guard core.isLeader else {
            return replies.append(.notApplied(.notLeader(leader: nil)), to: caller)
        }
        admitWrite(write.proposal, caller)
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
                case .notApplied(let rejection): .notApplied(ForwardedReply.Rejection(rejection))
                case .unknown: .unknown
                }
            let message = ForwardedReply(id: reply.requestID, outcome: outcome)
            peers.send(.forwardedReply(message.expeditedIfShort), to: member)
        }
    }
}

extension ForwardedReply.Rejection {
    fileprivate init(_ rejection: Rejection) {
        self =
            switch rejection {
            case .notLeader: .notLeader
            case .overloaded, .expiryBehind: .overloaded
            case .engineBehind: .engineBehind
            case .noQuorum: .noQuorum
            case .diskFull: .diskFull
            case .notEnabled: .notEnabled
            case .tokensChanged: .tokensChanged
            case .notReady, .failed, .behind, .gone, .beforeHistory, .ambiguousTime, .futureIndex, .tooManyPins,
                .backupUnderWay, .unreadable:
                .notReady
            }
    }
}
