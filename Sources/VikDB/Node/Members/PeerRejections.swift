import VikPlatform

/// Why other members reject this node: they do not know it, or another store is on record for it. Forgotten when this
/// node follows a new leader.
struct PeerRejections {
    static let unknown = "a member of the cluster does not know this node: it was removed, or is to be added"

    private(set) var isUnknown = false
    /// The name of the member that rejects this node's store.
    private(set) var rejectedBy: String?
    /// When a member first rejected this node's store.
    private(set) var rejectedAt: NodeInstant?

    /// - Returns: whether this is the first time.
    mutating func noteUnknown() -> Bool {
        guard !isUnknown else { return false }
        isUnknown = true
        return true
    }

    /// - Returns: whether this is the first time.
    mutating func noteRejected(by nodeName: String, now: NodeInstant) -> Bool {
        guard rejectedBy == nil else { return false }
        rejectedBy = nodeName
        rejectedAt = now
        return true
    }
}
