import VikWire

/// The members that the transport dials: those that this node knows, and provisional ones that its log does not name
/// yet.
struct DialList {
    var provisional = ProvisionalPeers()
    /// The list that the transport was last given.
    private(set) var current: [Member]?

    /// - Returns: the list to give to the transport; nil if it is unchanged.
    mutating func update(known: [Member]) -> [Member]? {
        let maxPeers = WireLimits.maxMembers - 1
        let wanted = Array((known + provisional.members).prefix(maxPeers))
        guard wanted != current else { return nil }
        current = wanted
        return wanted
    }
}
