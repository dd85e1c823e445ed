import NIOCore
import VikNetwork
import VikPlatform
import VikWire

/// Limits and timeouts of the transport.
package struct TransportOptions: Sendable {
    /// For connecting to one address, and again for the handshake.
    package var handshakeTimeout: TimeAmount = .seconds(5)
    /// How long an acknowledgement may be outstanding before the node closes the connection. Without this limit, a
    /// connection would stay silent for minutes after a partition, until TCP's own backoff ends.
    package var unacknowledgedTimeout: TimeAmount = .seconds(5)
    /// How often this is checked.
    package var watchInterval: TimeAmount = .milliseconds(500)
    /// The kernel takes this and ``probeInterval`` in whole seconds.
    package var idleTimeBeforeProbe: TimeAmount = .seconds(10)
    /// How long to wait for the lookup of a peer's name before dialling its last known addresses. ``handshakeTimeout``
    /// begins after that.
    package var lookUpTimeout: TimeAmount = .seconds(2)
    /// The timeout for this node's own name is longer, because the node cannot start without an address.
    package var ownLookUpTimeout: TimeAmount = .seconds(10)
    /// The port to listen on if the node's own address belongs to a router that forwards it (NAT); nil if it cannot.
    package var forwardedPort: Int?
    package var lookUp: HostLookUp = SystemHosts.lookUp
    /// How long a new peer may be unreachable before that is worth a warning. Nodes never start at quite the same time.
    package var startupGrace = TimeAmount.zero
    /// The bounds of the redial delay, which doubles with each attempt and has jitter.
    package var minRetryDelay: TimeAmount = .milliseconds(50)
    package var maxRetryDelay: TimeAmount = .seconds(2)
    /// The send queue limits per connection, in bytes. When a queue is full, a control message is dropped; any other
    /// message closes the connection, so that the leader probes again. A snapshot never has more in flight than fits.
    package var maxControlQueueBytes = 4 << 20
    package var maxBulkQueueBytes = 64 << 20
    package var maxSnapshotQueueBytes = 64 << 20
    /// The limit on accepted connections still in their handshake; peer addresses get the same number again. Beyond it,
    /// the address with the most connections loses its oldest. Established connections need no limit: each peer has at
    /// most two per channel.
    package var maxStrangers = 64
    /// If set, connections are encrypted and both sides prove that they belong to the cluster. If nil, anyone who can
    /// reach the port is trusted.
    package var credentials: Rotating<PeerCredentials>?
    /// Whether any peer may connect unencrypted, while a cluster begins to encrypt (`-accept-plain-peers any`).
    package var acceptsPlainPeers: Bool = false
    /// Seed of the jitter.
    package var seed: UInt64

    package init(seed: UInt64) {
        self.seed = seed
    }

    /// Several probes fit into ``unacknowledgedTimeout``, so that a single lost one has no effect.
    static let probeInterval: TimeAmount = .seconds(1)
    /// How often a node looks its own name up again while a peer is not connected.
    static let ownLookUpInterval: TimeAmount = .seconds(10)
    /// The interval between TLS handshakes, for peer addresses and for all others. Each handshake costs the node's loop
    /// a large fraction of a millisecond.
    static let peersTurn = TimeAmount.milliseconds(2)
    static let strangersTurn = TimeAmount.milliseconds(20)
    /// Largest piece read from a socket at once; entries of one read share it.
    static let maxReadBytes = 256 << 10
    /// A send buffer that has grown beyond this is released after a flush.
    static let maxIdleBufferBytes = 256 << 10
    /// Rejections to remember, so that each is logged once.
    static let maxRememberedRejections = 64

    func maxQueueBytes(_ channel: PeerChannel) -> Int {
        switch channel {
        case .control: maxControlQueueBytes
        case .bulk: maxBulkQueueBytes
        case .snapshot: maxSnapshotQueueBytes
        }
    }

    /// The pauses between attempts to reach one address.
    package func redialBackoff(seed: UInt64) -> ExponentialBackoff {
        ExponentialBackoff(first: Duration(minRetryDelay), longest: Duration(maxRetryDelay), jitterSeed: seed)
    }
}

/// Receives the transport's events on the node's loop. It may call the transport, which never calls back from within
/// that call. It must outlive ``PeerTransport/close()``.
package protocol TransportDelegate: AnyObject {
    /// A message from a peer whose handshake is done. After the last message of a read comes
    /// ``transportReadComplete()``, so that the delegate can handle them as one batch.
    func transportReceived(_ message: Message, from peer: Hello)
    func transportReadComplete()
    /// The handshake of a connection that this node dialled is done. From now on, messages reach the peer.
    ///
    /// - Parameter acknowledged: the result of ``acknowledgedLog(of:)`` before this node sent its Hello.
    func transportConnected(_ peer: Hello, at address: String, _ channel: PeerChannel, acknowledged: AcknowledgedLog?)
    /// A connection that this node dialled was lost, possibly along with messages in flight.
    func transportDisconnected(_ member: MemberID, _ channel: PeerChannel, because reason: CloseReason)
    /// The handshake of a connection that a peer dialled is done.
    func transportAccepted(_ peer: Hello)
    /// A node that is not a peer has dialled, and either it belongs to this cluster or this node does not know its own
    /// cluster yet. In the latter case, the dialler may mistake this node for a different member.
    ///
    /// - Returns: whether the node may be a member that was added while this one was away. It then becomes a peer.
    func transportAcquainted(_ stranger: Hello) -> Bool
    /// A peer of this cluster replied that this node is not a member. The peer may lag behind, so the transport keeps
    /// dialling it, with the longest pause. A node without entries is also told of a successor in this way.
    func transportIsUnknown(to peer: Hello)
    /// A peer of this cluster replied that another store is on record for this node. The transport keeps dialling it,
    /// with the longest pause.
    func transportIsRejected(by peer: Hello)
    /// A member has dialled, but announces another address than its own.
    func transportRejectedAddress(of caller: Hello)
    /// A member of another cluster takes this node for a member that it has had.
    func transportIsClaimed(by caller: Hello)
    /// A reply to ``PeerTransport/askForAddresses(_:at:)``.
    func transportReceived(_ addresses: AddressReply)
    /// Nil if this node is of another cluster, or knows no addresses.
    func addressReply(to request: AddressRequest) -> AddressReply?
    /// A cluster that was recovered from this node's has taken a peer's place.
    func transportFoundSuccessor(cause: String)
    /// Called at each handshake. Returns why the peer's store is rejected for now, with the same text for the same
    /// cause, or nil if it is accepted.
    func storeRejection(of peer: Hello) -> String?
    /// Whether this node has the peer's store on record.
    func isOnRecord(_ peer: Hello) -> Bool
    /// Called when this node dials a peer, before it sends its Hello.
    func acknowledgedLog(of member: MemberID) -> AcknowledgedLog?
    /// Called when a joining node asks for its member id.
    ///
    /// - Parameter answer: called once, now or later, with nil if this node cannot tell.
    func joinReply(to request: JoinRequest, _ answer: @escaping (JoinReply?) -> Void)
    /// Called at each handshake.
    func localHello(to member: MemberID) -> LocalHello
}
