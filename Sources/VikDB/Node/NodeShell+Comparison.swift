import VikPlatform
import VikStorage
import VikWire

/// Compares a follower's history with its new leader's (invariant 62).
extension NodeShell {
    /// - Returns: whether the message is held back until that is done.
    func holdsForComparison(_ message: Message, from member: MemberID, store: StoreID) -> Bool {
        // The core ignores a member that this node has not reached, and only answers one of an earlier term.
        guard comparison.mustWait(message, from: member), message.term >= core.term, members[member] != nil else {
            return false
        }
        let mayHaveLabels: Bool = applied < labelLookups.replayEnd || lanes.engine.hasTimeLabels
        guard mayHaveLabels, level >= .labelRuns else {
            comparison.settle(with: member, in: message.term)
            return false
        }
        let request = LabelRequest(id: peerRequests.takeID(), index: max(applied, labelLookups.replayEnd))
        comparison.hold(message, from: member, store: store, request)
        return true
    }

    func receive(_ reply: LabelReply, from member: MemberID) {
        guard let pending = comparison.pending, pending.leader == member, pending.request.id == reply.id,
            pending.asksAt != nil
        else { return }
        guard let label = reply.label else { return endComparison(own: nil) }
        comparison.pending?.asksAt = nil
        comparison.pending?.leadersLabel = label
        labelLookups.add(LabelRequest(id: reply.id, index: label.entry), for: core.id, now: now)
    }

    /// Sends the request and begins the lookups that are due.
    func continueComparisons() {
        if let pending = comparison.pending, let asksAt = pending.asksAt, now >= asksAt {
            // There is no timeout: a follower that cannot ask cannot acknowledge either.
            if pending.term < core.term {
                comparison.pending = nil
            } else {
                peers.send(.labelRequest(pending.request), to: pending.leader)
                comparison.pending?.asksAt = now + options.raft.heartbeatInterval
            }
        }
        guard !labelLookups.isEmpty else { return }
        if condition.cannotApply { labelLookups.endReplay(at: applied) }
        let (due, stalled) = labelLookups.advance(applied: applied, now: now, patience: options.labelLookupTimeout)
        for (member, request) in stalled { use(LabelReply(id: request.id, label: nil), for: member) }
        for (member, request) in due {
            lanes.runRead(.fetch) { [engine = lanes.engine] () throws(StorageError) in
                .job(.label(LabelReply(id: request.id, label: try engine.view().label(through: request.index)), member))
            } onError: { _ in
                .job(.label(LabelReply(id: request.id, label: nil), member))
            }
        }
    }

    func finishLookup(_ result: LabelReply, for member: MemberID) {
        if labelLookups.finish(result.id, for: member) { use(result, for: member) }
    }

    private func use(_ result: LabelReply, for member: MemberID) {
        guard member == core.id else { return peers.send(.labelReply(result), to: member) }
        if comparison.pending?.request.id == result.id { endComparison(own: result.label) }
    }

    private func endComparison(own: EntryLabel?) {
        guard let pending = comparison.pending.take() else { return }
        if let own, let leaders = pending.leadersLabel, own.entry == leaders.entry, own != leaders {
            return core.noteOtherHistory(own, leaders: leaders, leader: pending.leader)
        }
        comparison.settle(with: pending.leader, in: pending.term)
        for message in pending.held { receive(message, from: pending.leader, store: pending.store) }
    }
}
