import VikPlatform
import VikWire

/// Decides whom a leader with a ``Weakness`` asks to take over. A member whose engine has just begun to lag declines
/// without saying so. So the candidates take turns, or one such member could block every attempt.
struct SuccessorRotation {
    private var term: Term = 0
    /// The members that have had their turn, the earliest first.
    private var asked: [MemberID] = []
    /// The tick at which the last attempt began.
    private(set) var lastAttempt: NodeInstant?

    /// The order in which to try `candidates` now. Those not yet asked in this term come first, by how complete their
    /// logs are.
    mutating func beginAttempt(among candidates: [RaftCore.PeerProgress], in term: Term, at now: NodeInstant)
        -> [MemberID]
    {
        if term != self.term {
            self.term = term
            asked = []
        }
        lastAttempt = now
        let members = candidates.sorted { $0.match > $1.match }.map(\.member)
        let notAsked = members.filter { !asked.contains($0) }
        let askedBefore = asked.filter { members.contains($0) }
        let order = notAsked + askedBefore
        // The member that goes first now goes last next time.
        if let first = order.first {
            asked.removeAll { $0 == first }
            asked.append(first)
        }
        return order
    }
}
