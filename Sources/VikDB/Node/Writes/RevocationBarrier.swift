import VikWire

/// Holds back a leader's writes while its log has an unapplied entry that may revoke something. Once there is none, its
/// applied tokens are those at the end of its log, so it can check each write exactly (invariant 44).
struct RevocationBarrier {
    private var term: Term = 0
    /// No later entry of the leader's log revokes anything.
    private var index: LogIndex = 0

    /// Whether the leader may propose.
    mutating func isOpen(_ core: inout RaftCore, applied: LogIndex) -> Bool {
        if term != core.term {
            term = core.term
            index = Self.lastRevocation(in: &core, after: applied)
        }
        return applied >= index
    }

    mutating func close(until index: LogIndex) { self.index = index }

    /// The last unapplied entry that may revoke something; 0 if there is none. After a restart the entries are only on
    /// disk, and any of them may be one.
    private static func lastRevocation(in core: inout RaftCore, after applied: LogIndex) -> LogIndex {
        guard applied < core.lastIndex else { return 0 }
        guard
            let entries = core.cachedEntries(from: applied + 1, through: core.lastIndex, maxBytes: .max, maxCount: .max)
        else { return core.lastIndex }
        let revocation = entries.last { $0.kind == .token && TokenCommand.mayRevoke($0.payload) }
        return revocation?.index ?? 0
    }
}
