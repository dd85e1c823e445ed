import VikPlatform
import VikStorage
import VikWire

/// What a newly founded cluster must do before it serves clients, and when it must stop.
extension NodeShell {
    /// Whether the cluster must begin to enforce tokens, as far as this node has applied its log (invariant 59).
    ///
    /// This depends on the state, not on who founded the cluster, so the next leader continues if the first one dies.
    var awaitsEnforcement: Bool {
        guard members.hasRootToken, startedUnused, core.baseIndex == 0 else { return false }
        let stateMachine: StateMachine = lanes.engine.stateMachine
        return stateMachine.tokens.version == 0 && stateMachine.clientWriteCount == 0
    }

    func enforceTokensIfNew() {
        // Until then, an earlier leader's entries may include a write.
        guard awaitsEnforcement, hasAppliedOwnTerm, enforcingTerm != core.term else { return }
        guard core.propose([Proposal(TokenCommand.setMode(.enforce))]) != nil else { return }
        enforcingTerm = core.term
        events.enforcesTokens()
    }

    /// A node that boots without its volume cannot know that it has had peers, until one of them calls (invariant 9).
    /// The quarantine keeps a service manager from bringing the empty store back, and a mounted volume hides it.
    func stopIfFoundedByMistake(claimedBy caller: Hello) {
        guard phase.isLogOpen, core.configuration?.members.count == 1, core.lastIndex < WireLimits.minRestoredIndex
        else { return }
        let quarantine: String = "\(upkeep.logDirectory)/\(StoreQuarantine.fileName)"
        let reason: String =
            "this node has founded a cluster of its own, but \(caller.nodeName) (\(caller.address)) of another cluster "
            + "takes it for a member. If a volume is not mounted here, mount it. If this store has the data that you "
            + "want, stop the other cluster or remove this node from it, and delete \(quarantine). If only the other "
            + "cluster has that data, move these directories aside, and start with \"-join \(caller.address)\" in "
            + "place of -cluster"
        fail(.rolledBack(path: upkeep.logDirectory, reason: reason))
    }
}
