import VikWire

/// Remembers which violations were logged, so that each cause is logged once for each member.
struct NotedViolations {
    private struct Noted: Hashable {
        let member: MemberID
        let cause: PeerViolation.Cause
    }

    /// Enough for each cause of each member of a full cluster. More means that members have come and gone, and the
    /// record starts over.
    static let maxNoted = WireLimits.maxMembers * PeerViolation.Cause.allCases.count

    private var noted: Set<Noted> = []

    /// - Returns: true if it has not been logged before.
    mutating func note(_ cause: PeerViolation.Cause, of member: MemberID) -> Bool {
        if noted.count >= Self.maxNoted { noted.removeAll(keepingCapacity: true) }
        return noted.insert(Noted(member: member, cause: cause)).inserted
    }
}
