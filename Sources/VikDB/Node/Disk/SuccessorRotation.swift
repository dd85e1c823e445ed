import VikWire

/// Decides whom a leader with a full disk or a stalled engine asks to take over. A member declines without saying so,
/// if its own engine lags. So the candidates take turns, or one such member could block every attempt.
struct SuccessorRotation {
    private var term: Term = 0
    private var attempts = 0
    /// The tick at which the last attempt began.
    private(set) var lastAttempt: UInt64 = 0

    /// The order in which to try `candidates` now. The first attempt of a term prefers the most complete log.
    mutating func beginAttempt(among candidates: [RaftCore.PeerProgress], in term: Term, at now: UInt64) -> [MemberID] {
        if term != self.term { (self.term, attempts) = (term, 0) }
        lastAttempt = now
        guard !candidates.isEmpty else { return [] }
        let members = candidates.sorted { $0.match > $1.match }.map(\.member)
        let first = attempts % members.count
        attempts += 1
        return Array(members[first...] + members[..<first])
    }
}
