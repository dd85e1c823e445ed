import VikPlatform
import VikWire

/// This node's part in bootstrapping a cluster, from its first start until the log has an entry.
struct BootstrapAttempt {
    /// Nil if this node bootstraps no cluster, or its log has an entry.
    private(set) var plan: Bootstrap?
    /// The id of the cluster that this node would bootstrap.
    private let clusterID: ClusterID

    /// - Parameter isNew: whether the log is empty.
    init(_ identity: NodeIdentity, isNew: Bool, clusterID: ClusterID) {
        self.clusterID = clusterID
        guard isNew, !identity.founders.isEmpty else { return }
        let own = identity.member
        plan = Bootstrap(
            founders: identity.founders,
            own: Member(id: own.id, store: own.store, address: own.address?.description ?? "", nodeName: own.nodeName),
            features: own.rootTokenFeatures)
    }

    mutating func record(_ hello: Hello) {
        plan?.record(hello)
    }

    /// A member of some cluster has dialled this node.
    mutating func noteCaller(_ hello: Hello) {
        guard hello.state == .entries else { return }
        plan?.noteCaller(hello)
    }

    /// The sender belongs to a cluster that does not know this node, or not this store.
    ///
    /// - Returns: whether that matters, because this node would bootstrap one with it.
    mutating func exclude(_ hello: Hello) -> Bool {
        if hello.isStoreRejected { plan?.record(hello) } else { plan?.exclude(hello) }
        return plan != nil
    }

    /// Re-evaluates the bootstrap whenever a founder responds, until the log has an entry. A founder may start late,
    /// and counts only with the store that it has presented, or a cluster may turn out to exist already. Each founder's
    /// latest response applies.
    ///
    mutating func beginIfPossible(_ core: inout RaftCore, _ options: NodeOptions, now: NodeInstant) {
        guard plan != nil else { return }
        guard core.storeState != .entries else {
            plan = nil
            return
        }
        let patience = plan!.isAlone ? options.loneFounderWait : options.optionalFounderWait
        if now >= .start + patience { plan!.endListening() }
        core.bootstrap(
            plan!.configuration(
                clusterID: clusterID, hasSeenTerm: core.storeState == .voted, highestLevel: options.heldLevel))
    }
}
