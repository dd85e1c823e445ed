import VikWire

extension Proposal {
    /// The same as a leader logs it for a client with this token.
    package func written(by token: TokenID) -> Proposal {
        var proposal = self
        proposal.stamp.token = token
        proposal.recordsAuthor = kind.mayHaveAuthor
        return proposal
    }
}
