import VikWire

/// Builds this node's handshake messages and validates the peer's.
extension MemberIdentity {
    package func hello(to peer: MemberID, on channel: PeerChannel, _ local: LocalHello) -> Hello {
        guard let address else { preconditionFailure("a single node has no peers") }
        let features: HelloFeatures = apiAddress.isSecure ? [.own, .https] : .own
        let sender = Hello.Sender(
            member: id, store: store, nodeName: nodeName, address: address.description,
            apiAddress: apiAddress.authority)
        return Hello(
            minVersion: local.level.rawValue, maxVersion: local.highestLevel.rawValue, features: features.rawValue,
            channel: channel, from: sender, to: peer, clusterID: local.clusterID, state: local.state,
            recordedStore: local.recordedStore)
    }

    /// The reply to `hello`, without features that its sender does not understand.
    package func answer(to hello: Hello, _ local: LocalHello) -> Hello {
        var answer = self.hello(to: hello.member, on: hello.channel, local)
        // This node may be capped below a level that the other side knows the cluster has already reached.
        answer.maxVersion = max(answer.maxVersion, min(hello.minVersion, Hello.currentVersion))
        answer.features &= hello.features | HelloFeatures.https.rawValue
        if answer.understands(.logEnd), let end = local.logEnd {
            answer.logEnd = end
        } else {
            answer.features &= ~HelloFeatures.logEnd.rawValue
        }
        return answer
    }

    /// The reply to a dialler from another cluster, which reveals only that the clusters differ. The real cluster id is
    /// withheld, because anyone who knows it could pose as a former member. Only a predecessor gets it, and retires.
    package func rejection(to hello: Hello, _ local: LocalHello) -> Hello {
        let shownID = local.clusterID.succeeds(hello.clusterID) ? local.clusterID : ClusterID.random()
        let stranger = LocalHello(
            clusterID: shownID, state: .entries, level: local.level, highestLevel: local.highestLevel)
        var answer = self.answer(to: hello, stranger)
        answer.sender.store = StoreID.random()
        // A founder ignores the reply unless it comes from the member that it expects at this address.
        answer.sender.member = hello.peer
        return answer
    }

    /// Why a well-formed Hello is rejected; nil if it comes from a peer. The rules are in `proto-spec.md`.
    ///
    /// - Parameter dialled: the member and channel that this node dialled; nil if the other side dialled.
    package func rejection(
        of hello: Hello, _ local: LocalHello, dialled: (member: MemberID, channel: PeerChannel)?,
        isPeer: (MemberID) -> Bool
    ) -> HelloRejection? {
        let who = "\(hello.nodeName) at \(hello.address)"
        let clusterID = local.clusterID
        let isOfOwnCluster = hello.clusterID == clusterID && clusterID != .zero
        // Whichever member was meant, since a successor has other members at the same addresses.
        if dialled == nil, clusterID.succeeds(hello.clusterID) {
            return HelloRejection(
                cause: "\(who) belongs to the cluster that this one has replaced", fault: .otherCluster,
                isOfOtherCluster: true)
        }
        if dialled != nil, local.state == .entries, hello.clusterID.succeeds(clusterID) {
            return HelloRejection(
                cause: "\(who) belongs to the cluster that has replaced this one", fault: .otherCluster,
                isBySuccessor: true)
        }
        if hello.member == id {
            return HelloRejection(cause: "\(who) has this node's own member id")
        }
        if let dialled, hello.member != dialled.member {
            return HelloRejection(cause: "\(who) answers, which is another member")
        }
        if let dialled, hello.channel != dialled.channel {
            return HelloRejection(cause: "\(who) replied for a different channel")
        }
        if hello.clusterID != clusterID, hello.clusterID != .zero, clusterID != .zero {
            return HelloRejection(
                cause: "\(who) belongs to another cluster", fault: .otherCluster,
                isOfOtherCluster: dialled == nil && hello.peer == id)
        }
        if !isPeer(hello.member) {
            return HelloRejection(
                cause: "\(who) is not a member of this cluster",
                isOfFormerMember: dialled == nil && isOfOwnCluster && hello.peer == id,
                isOfNewcomer: dialled == nil && clusterID != .zero && hello.clusterID == .zero,
                mayBeNew: dialled == nil && hello.clusterID != .zero
                    && (isOfOwnCluster && hello.peer == id || clusterID == .zero))
        }
        if hello.nodeName == nodeName {
            return HelloRejection(cause: "\(who) has this node's own -node-id")
        }
        if hello.maxVersion < local.level.rawValue {
            return HelloRejection(
                cause: "\(who) speaks version \(hello.maxVersion) of the protocol, and this cluster needs "
                    + "\(local.level): start it with a newer vikdb",
                isOutdated: true)
        }
        if hello.peer != id {
            // The sender expects a founder at this address that has since become another member or been replaced by
            // this node.
            return HelloRejection(
                cause: "\(who) means to reach another member",
                isOfNewcomer: dialled == nil && clusterID != .zero && hello.clusterID == .zero)
        }
        let isOfPresumedCluster =
            clusterID == .zero && hello.clusterID == local.presumedClusterID && hello.clusterID != .zero
        if hello.isStoreRejected, !isOfOwnCluster, !isOfPresumedCluster {
            return HelloRejection(
                cause: "\(who) refuses this node's store, but may belong to another cluster",
                isByStrangers: clusterID == .zero && local.presumedClusterID == .zero)
        }
        if hello.isPeerUnknown, !isOfOwnCluster, !isOfPresumedCluster {
            return HelloRejection(
                cause: "\(who) does not know this node, but may belong to another cluster",
                isByStrangers: clusterID == .zero && local.presumedClusterID == .zero)
        }
        return nil
    }
}

/// Why a Hello ends its connection.
package struct HelloRejection {
    /// The same text for the same cause.
    let cause: String
    var fault: LinkFault = .rejected
    /// The sender belongs to another cluster. The reply says so, so that both sides log the reason.
    package var isOfOtherCluster = false
    /// The replying node's cluster was recovered from this node's.
    package var isBySuccessor: Bool = false
    /// The sender belongs to this cluster but is no longer a member, perhaps without knowing it. The reply says so.
    package var isOfFormerMember = false
    /// The sender has no cluster yet and would bootstrap one with the member it expects here, but this node already
    /// belongs to a cluster. The reply says that the sender is unknown.
    package var isOfNewcomer = false
    /// This node has no cluster yet. The replying node has one, and does not recognize this node or its store.
    package var isByStrangers = false
    /// This node does not know the sender as a member, but may lag behind it, or have lost its store.
    package var mayBeNew = false
    /// Another store is on record for the sender's member. The reply says so.
    var isOfOtherStore = false
    /// The sender does not speak the version that the cluster needs. The reply's versions say so.
    var isOutdated = false
}
