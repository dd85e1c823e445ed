import VikWire

extension RaftCore {
    /// The first invariant that this state violates, as a formula; nil if it violates none.
    ///
    /// Tests call this after each input. The fields document the same formulas.
    package func violatedInvariant() -> String? {
        log.violatedInvariant()
            ?? durability.violatedInvariant(emitted: log.emitted, applicable: applicable)
            ?? leadership?.violatedInvariant(lastIndex: log.lastIndex)
            ?? firstViolated([
                ("baseIndex <= commit <= lastIndex", log.baseIndex <= commit && commit <= log.lastIndex),
                ("verified <= lastIndex", verified <= log.lastIndex),
                ("lastTerm <= term", log.lastTerm <= max(term, log.baseTerm)),
                ("a node is candidate or leader, not both", candidacy == nil || leadership == nil),
                ("a node that leads knows itself as the leader", (leader == id) == (leadership != nil)),
                ("a candidate has no leader", candidacy == nil || leader == nil),
                ("a candidate and a leader have their own vote", role.needsOwnVote ? vote == id : true),
                ("a leader's peers are others", leadership?.position(of: id) == nil),
                (
                    "configurations ascend and are in the log",
                    membership.configurations.map(\.index).isStrictlyAscending
                        && membership.latestIndex <= log.lastIndex
                ),
            ])
    }
}

extension RaftRole {
    fileprivate var needsOwnVote: Bool {
        switch self {
        case .follower, .preCandidate: false
        case .candidate, .leader: true
        }
    }
}
