import VikStorage
import VikWire

/// Makes a cluster that is founded with a root token enforce tokens before it serves a client (invariant 59).
///
/// The rule depends on the state, not on who founded the cluster, so the next leader continues if the first one dies.
extension NodeShell {
    /// Whether the cluster must begin to enforce tokens, as far as this node has applied its log.
    var awaitsEnforcement: Bool {
        guard members.hasRootToken, startedUnused, core.baseIndex == 0 else { return false }
        let stateMachine: StateMachine = lanes.engine.stateMachine
        return stateMachine.tokens.version == 0 && stateMachine.clientWriteCount == 0
    }

    /// A follower does not wait for a leader that may run the previous release.
    var holdsReadsForEnforcement: Bool { awaitsEnforcement && (core.isLeader || level >= .safeDefaults) }

    func enforceTokensIfNew() {
        // Until then, an earlier leader's entries may include a write.
        guard awaitsEnforcement, hasAppliedOwnTerm, enforcingTerm != core.term else { return }
        guard core.propose([Proposal(TokenCommand.setMode(.enforce))]) != nil else { return }
        enforcingTerm = core.term
        events.enforcesTokens()
    }
}
