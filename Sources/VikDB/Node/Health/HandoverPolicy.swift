import VikPlatform
import VikWire

/// Decides when a leader with a ``Weakness`` tries to hand over leadership, and to whom (invariant 46).
struct HandoverPolicy {
    private var weaknesses: LeaderWeaknesses
    private var successors = SuccessorRotation()
    /// The shortest times between two attempts.
    private let pauseOnFullDisk: NodeDuration
    private let usualPause: NodeDuration

    init(_ options: NodeOptions) {
        weaknesses = LeaderWeaknesses(options)
        pauseOnFullDisk = options.sweepInterval
        // A declined transfer holds up proposals for the shortest election timeout, so attempts take at most a quarter
        // of the time.
        usualPause = 4 * options.raft.electionTimeouts.lowerBound
    }

    /// Call once per tick.
    mutating func observe(_ core: borrowing RaftCore, isDiskFull: Bool, isEngineBottleneck: Bool) {
        weaknesses.observe(core, isDiskFull: isDiskFull, isEngineBottleneck: isEngineBottleneck)
    }

    /// The weakness that calls for an attempt now; nil if there is none, or if the last attempt is too recent.
    func reasonForAttempt(isStalled: Bool, at now: NodeInstant) -> Weakness? {
        let worst: Weakness? = isStalled ? .stalled : weaknesses.lasting
        guard let weakness = worst else { return nil }
        let pause = weakness == .fullDisk ? pauseOnFullDisk : usualPause
        if let lastAttempt = successors.lastAttempt, now - lastAttempt < pause { return nil }
        return weakness
    }

    /// - Returns: the order in which to try `candidates`.
    mutating func beginAttempt(among candidates: [RaftCore.PeerProgress], in term: Term, at now: NodeInstant)
        -> [MemberID]
    {
        successors.beginAttempt(among: candidates, in: term, at: now)
    }
}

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
