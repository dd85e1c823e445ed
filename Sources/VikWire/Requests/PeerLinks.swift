/// Why one node cannot send to another. The raw values appear in `/cluster/status`.
package enum LinkFault: String, Sendable {
    case timeout
    case refused
    case noRoute = "no_route"
    case nameNotFound = "name_not_found"
    case secret
    case certificate
    case otherCluster = "other_cluster"
    /// One side does not accept the other's handshake, for a reason that has no case of its own.
    case rejected
    case closed
}

/// The connections that carry messages in one direction between two nodes.
package enum LinkState: Equatable, Sendable {
    case up
    /// No connection has failed yet, or only the other node knows why.
    case unexplained
    /// `error` is the text in the node's log.
    case failed(LinkFault, error: String)

    package var fault: LinkFault? {
        if case .failed(let fault, _) = self { fault } else { nil }
    }
}

/// What the transport knows about both directions between this node and a peer. A node sends only on connections that
/// it dials, so either direction can fail alone.
package struct PeerLinks: Equatable, Sendable {
    package let member: MemberID
    /// The peer's configured replication address.
    package let address: String
    /// Nil unless a connection is open.
    package let nodeName: String?
    package let outgoing: LinkState
    package let incoming: LinkState

    package init(member: MemberID, address: String, nodeName: String?, outgoing: LinkState, incoming: LinkState) {
        self.member = member
        self.address = address
        self.nodeName = nodeName
        self.outgoing = outgoing
        self.incoming = incoming
    }
}
