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
