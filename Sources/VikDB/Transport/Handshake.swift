import VikPlatform
import VikWire

/// Decides what a node does with a well-formed Hello or HelloReply, by the rules of `proto-spec.md`. It does no I/O, so
/// the transport and the simulator share it.
package struct Handshake {
    package enum AcceptorDecision: Equatable {
        case accept
        /// `cause` has the same text for the same cause.
        case reject(Rejection, cause: String)
    }

    /// The rows of the specification's table, and then the rejections that get no reply.
    package enum Rejection {
        case outdatedVersion
        case predecessor
        case otherCluster
        case otherStore
        case notAMember
        /// It would bootstrap a cluster with the member that it expects here.
        case newcomer
        /// It has a cluster, and is unknown to this node, which has none.
        case unknownCaller
        /// Its cluster was recovered from that of this node, which has no entries and may have been added there.
        case successor
        /// It is a clone or a former machine of a member, or this node has missed that member's move.
        case otherAddress
        case invalid

        /// Whether the fault may be this node's own, because it lags behind or has lost its store.
        package var mayBeMember: Bool { self == .notAMember || self == .unknownCaller }
    }

    package enum DiallerDecision: Equatable {
        case accept
        case retire(CloseReason)
        /// This node's cluster has another store on record for it.
        case storeRejected
        /// The other side does not know this node, which may have to ask for its identity.
        case unknownToPeer(CloseReason)
        case close(CloseReason)
    }

    private let own: MemberIdentity
    private let local: LocalHello
    private let hello: Hello
    private let isFromPeer: Bool
    private let storeRejection: String?

    /// - Parameters:
    ///   - isFromPeer: whether this node knows the sender's member.
    ///   - storeRejection: why this node rejects the sender's store for now, if it does.
    package init(
        _ own: MemberIdentity, _ local: LocalHello, received hello: Hello, isFromPeer: Bool, storeRejection: String?
    ) {
        self.own = own
        self.local = local
        self.hello = hello
        self.isFromPeer = isFromPeer
        self.storeRejection = storeRejection
    }

    // MARK: Acceptor

    package func decideAsAcceptor() -> AcceptorDecision {
        // Whichever member was meant, since a successor has other members at the same addresses.
        if local.clusterID.succeeds(hello.clusterID) {
            return .reject(.predecessor, cause: "\(sender) belongs to the cluster that this one was recovered from")
        }
        guard let mismatch else { return otherAddress.map { .reject(.otherAddress, cause: $0) } ?? .accept }
        let isForThisNode = hello.peer == own.id
        let isNewcomer = hello.clusterID == .zero && local.clusterID != .zero
        let rejection: Rejection =
            switch mismatch {
            case .outdatedVersion: .outdatedVersion
            case .otherCluster where isForThisNode: .otherCluster
            case .otherCluster where local.state != .entries && hello.clusterID.succeeds(local.clusterID): .successor
            case .otherStore: .otherStore
            case .unknownMember where isOfOwnCluster && isForThisNode: .notAMember
            case .unknownMember where isNewcomer, .otherReceiver where isNewcomer: .newcomer
            case .unknownMember where hello.clusterID != .zero && local.clusterID == .zero: .unknownCaller
            default: .invalid
            }
        return .reject(rejection, cause: describe(mismatch))
    }

    /// Whether another cluster has dialled the address at which it has last had a member. A mistaken `vikdb add` names
    /// an address at which it has had none.
    package var isCallForLostMember: Bool { mismatch == .otherCluster && hello.understands(.peerOnRecord) }

    /// Nil if the connection closes without one.
    package func reply(for decision: AcceptorDecision) -> Hello? {
        var reply = own.answer(to: hello, local)
        guard case .reject(let rejection, _) = decision else { return reply }
        switch rejection {
        case .outdatedVersion: break
        case .predecessor, .otherCluster: reply = own.rejection(to: hello, local)
        case .otherStore: reply.isStoreRejected = true
        case .notAMember: reply.isPeerUnknown = true
        case .newcomer:
            reply = own.rejection(to: hello, local)
            reply.isPeerUnknown = true
        case .unknownCaller, .successor, .otherAddress, .invalid: return nil
        }
        return reply
    }

    // MARK: Dialler

    /// - Parameter address: as it was dialled, before any name was resolved.
    package func decideAsDialler(of member: MemberID, at address: String, on channel: PeerChannel) -> DiallerDecision {
        if hello.clusterID.succeeds(local.clusterID) { return decide(onSuccessorOf: member, at: address) }
        if hello.member == own.id { return .close(reason(for: .ownID)) }
        if hello.member != member { return .close(reason(for: .otherSender)) }
        if hello.channel != channel { return .close(reason(for: .otherChannel)) }
        if let mismatch {
            let hasCluster = local.clusterID != .zero || local.presumedClusterID != .zero
            if mismatch == .untrustedFlag, !hasCluster { return .unknownToPeer(reason(for: mismatch)) }
            return .close(reason(for: mismatch))
        }
        if hello.isStoreRejected { return .storeRejected }
        if hello.isPeerUnknown { return .unknownToPeer(.unknownToPeer) }
        // A name may still lead to the member's former machine.
        return otherAddress.map { .close(CloseReason(cause: $0, fault: .rejected)) } ?? .accept
    }

    /// A copy has every credential of its original, so only its address tells a drill from a real successor (invariant
    /// 54).
    private func decide(onSuccessorOf member: MemberID, at address: String) -> DiallerDecision {
        func reason(_ relation: String) -> CloseReason {
            CloseReason(cause: "\(sender) belongs to a recovered cluster that \(relation)", fault: .otherCluster)
        }
        guard local.state == .entries else { return .unknownToPeer(reason("this node has not joined")) }
        let isMembersPlace = local.lastPeerAddress.map { HostPort.areSame($0, address) } ?? false
        guard hello.member == member, isMembersPlace, HostPort.areSame(hello.address, address) else {
            return .close(reason("has taken no member's place, and may be a drill"))
        }
        return .retire(reason("has replaced this one"))
    }

    private func reason(for mismatch: Mismatch) -> CloseReason {
        CloseReason(cause: describe(mismatch), fault: mismatch == .otherCluster ? .otherCluster : .rejected)
    }

    // MARK: Both sides

    private enum Mismatch: Equatable {
        case ownID, otherSender, otherChannel, otherCluster, unknownMember, ownName, outdatedVersion, otherReceiver
        /// A flag rejects this node, but may come from another cluster.
        case untrustedFlag
        case otherStore(String)
    }

    private var sender: String { "\(hello.nodeName) at \(hello.address)" }
    private var isOfOwnCluster: Bool { hello.clusterID == local.clusterID && hello.clusterID != .zero }

    /// The first rule that the frame breaks.
    private var mismatch: Mismatch? {
        if hello.member == own.id { return .ownID }
        if hello.clusterID != .zero, local.clusterID != .zero, !isOfOwnCluster { return .otherCluster }
        if !isFromPeer { return .unknownMember }
        if hello.nodeName == own.nodeName { return .ownName }
        if hello.maxVersion < local.level.rawValue || !hello.understands(.required) { return .outdatedVersion }
        if hello.peer != own.id { return .otherReceiver }
        let trustedCluster = local.clusterID == .zero ? local.presumedClusterID : local.clusterID
        let isTrusted = hello.clusterID == trustedCluster && trustedCluster != .zero
        if hello.isStoreRejected || hello.isPeerUnknown, !isTrusted { return .untrustedFlag }
        return storeRejection.map(Mismatch.otherStore)
    }

    /// Nil unless the sender announces an address that is not its member's (invariant 57).
    private var otherAddress: String? {
        guard !local.admitsPeer(at: hello.address), let recorded = local.peerAddresses.first else { return nil }
        return "\(hello.nodeName) is recorded at \(recorded), and announces \(hello.address). If that is a clone or "
            + "its former machine, stop it. If it has moved there, run "
            + "\"vikdb add \(hello.nodeName.shellQuoted) \(hello.address.shellQuoted)\". If this node has missed that and "
            + "stays without a leader, start it with a running member in -join, or with "
            + "-new-addresses \(recorded)=\(hello.address)"
    }

    private func describe(_ mismatch: Mismatch) -> String {
        switch mismatch {
        case .ownID: "\(sender) has this node's own member id"
        case .otherSender: "\(sender) answers, which is another member"
        case .otherChannel: "\(sender) replied for a different channel"
        case .otherCluster: "\(sender) belongs to another cluster"
        case .unknownMember: "\(sender) is not a member of this cluster"
        case .ownName: "\(sender) has this node's own -node-id"
        case .outdatedVersion where !hello.understands(.required):
            "\(sender) runs an outdated release: start it with a newer vikdb"
        case .outdatedVersion:
            "\(sender) speaks version \(hello.maxVersion) of the protocol, and this cluster needs \(local.level): "
                + "start it with a newer vikdb"
        case .otherReceiver: "\(sender) means to reach another member"
        case .untrustedFlag where hello.isStoreRejected:
            "\(sender) refuses this node's store, but may belong to another cluster"
        case .untrustedFlag: "\(sender) does not know this node, but may belong to another cluster"
        case .otherStore(let reason): "\(sender) \(reason)"
        }
    }
}
