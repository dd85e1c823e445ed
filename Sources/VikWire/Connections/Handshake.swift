import NIOCore

/// What a connection between two nodes is for. Messages on different connections may overtake each other (invariant 6).
package enum PeerChannel: UInt8, Sendable, CaseIterable {
    /// Votes, heartbeats, acknowledgements, read index.
    case control = 0
    /// AppendEntries.
    case bulk = 1
    /// The chunks of a snapshot; open only while one is being sent.
    case snapshot = 2
}

/// How much Raft state a store holds, which determines who may bootstrap a cluster (invariant 9).
package enum StoreState: UInt8, Sendable, CaseIterable {
    /// It has seen neither a term nor an entry.
    case empty = 0
    /// It holds entries.
    case entries = 1
    /// It has seen a term, and may have voted in it, but holds no entry: its cluster is still being bootstrapped.
    case voted = 2
}

/// Optional parts of the protocol that a node understands. A connection uses a feature if both Hellos have its bit.
package struct HelloFeatures: OptionSet, Sendable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) {
        self.rawValue = rawValue
    }

    /// A reply may say that the dialler's store is rejected: ``Hello/isStoreRejected``.
    package static let storeRejection = HelloFeatures(rawValue: 1 << 1)
    /// A reply says where the log ends (``LogEnd``), and the leader may respond with a ``StoreVerdict``.
    package static let logEnd = HelloFeatures(rawValue: 1 << 2)
    /// A heartbeat reply may say that the disk is full.
    package static let diskReports = HelloFeatures(rawValue: 1 << 4)
    /// The sender serves clients over HTTPS. This is not negotiated, so a reply may set it even if the Hello does not.
    package static let https = HelloFeatures(rawValue: 1 << 5)

    /// The sender answers a ``PeerRequest``.
    package static let questions = HelloFeatures(rawValue: 1 << 6)
    /// A heartbeat reply may carry a ``HealthReport``.
    package static let healthReports = HelloFeatures(rawValue: 1 << 7)
    /// A short ``ForwardedReply`` may use the control channel.
    package static let expeditedReplies = HelloFeatures(rawValue: 1 << 8)
    /// A heartbeat reply says how much is left of a full disk's reserve.
    package static let spaceReports = HelloFeatures(rawValue: 1 << 9)
    /// The sender checks its copy at a no-op, and knows the ``PeerRequest``s for checks.
    package static let checks = HelloFeatures(rawValue: 1 << 10)
    /// The sender has a root token. Like ``https``, this is not negotiated.
    package static let rootToken: HelloFeatures = HelloFeatures(rawValue: 1 << 11)
    /// The sender answers an ``AddressRequest``.
    package static let addresses: HelloFeatures = HelloFeatures(rawValue: 1 << 12)
    /// The sender answers a ``LabelRequest``.
    package static let labels: HelloFeatures = HelloFeatures(rawValue: 1 << 13)
    /// The sender's `-root-token-file` is missing or empty. This is not negotiated either.
    package static let missingRootToken: HelloFeatures = HelloFeatures(rawValue: 1 << 14)
    /// The dialler's log has a store on record for the member that it dials. This is not negotiated either.
    package static let peerOnRecord: HelloFeatures = HelloFeatures(rawValue: 1 << 15)

    /// A peer without these is outdated. ``logEnd`` is not among them, because a reply may clear it.
    package static let required: HelloFeatures = [
        .storeRejection, .diskReports, .questions, .healthReports, .expeditedReplies, .spaceReports, .checks,
        .addresses, .labels,
    ]
    /// The features that every node of this build has.
    package static let own: HelloFeatures = [.required, .logEnd]
}

/// Where a node's log ends, and how far the node knows it to be committed.
package struct LogEnd: Equatable, Sendable {
    /// The highest term that the node has seen, or 0.
    package var term: Term
    /// Index and term of the last durable entry.
    package var durableIndex: LogIndex
    package var durableTerm: Term
    /// Index and term of the last entry that is durable and known to be committed.
    package var commitIndex: LogIndex
    package var commitTerm: Term

    package init(
        term: Term, durableIndex: LogIndex, durableTerm: Term, commitIndex: LogIndex, commitTerm: Term
    ) {
        self.term = term
        self.durableIndex = durableIndex
        self.durableTerm = durableTerm
        self.commitIndex = commitIndex
        self.commitTerm = commitTerm
    }
}

/// What a leader knew about the log of a member when it sent that member a Hello.
///
/// It is never sent. The leader compares it with the reply, which was written later: a store that reports less than
/// this has lost entries that it acknowledged.
package struct AcknowledgedLog: Equatable, Sendable {
    /// The leader's term.
    package var term: Term
    package var store: StoreID
    /// The store has acknowledged everything up to here in that term.
    package var index: LogIndex

    package init(term: Term, store: StoreID, index: LogIndex) {
        self.term = term
        self.store = store
        self.index = index
    }
}

/// What a node says about its own log in a handshake with one peer.
package struct LocalHello: Equatable, Sendable {
    package var clusterID: ClusterID
    /// The cluster id in the node's log while that entry is not known to be committed. It is never sent, but it is
    /// enough for this node to trust the replies of peers from that cluster.
    package var presumedClusterID: ClusterID
    package var state: StoreState
    package var recordedStore: StoreID
    package var logEnd: LogEnd?
    /// ``Configuration/level`` of the newest configuration in the log.
    package var level: Level
    /// The highest level to which this node lets its cluster rise.
    package var highestLevel: Level
    /// The only address at which a successor can replace the peer; nil if the log records no store for it. Only
    /// whether there is one is sent.
    package var lastPeerAddress: String?
    /// The peer's address, and any to which it may be moving; empty if this node does not know it. Never sent.
    package var peerAddresses: [String] = []

    /// Whether the peer may announce this address (invariant 57).
    package func admitsPeer(at address: String) -> Bool {
        peerAddresses.isEmpty || peerAddresses.contains { HostPort.areSame($0, address) }
    }

    package init(
        clusterID: ClusterID, presumedClusterID: ClusterID = .zero, state: StoreState,
        recordedStore: StoreID = .zero, logEnd: LogEnd? = nil, level: Level = .first,
        highestLevel: Level = .newest
    ) {
        self.clusterID = clusterID
        self.presumedClusterID = presumedClusterID
        self.state = state
        self.recordedStore = recordedStore
        self.logEnd = logEnd
        self.level = level
        self.highestLevel = highestLevel
    }
}

/// The first frame in each direction of a replication connection (invariant 11): the dialler sends its Hello, the
/// acceptor replies with its own. Anything else closes the connection before a byte of it is trusted.
package struct Hello: Equatable, Sendable {
    /// The oldest and newest supported protocol versions. The connection uses the lower of the two newest versions. A
    /// member never offers a version below its cluster's ``Level``, and may withhold newer ones to keep the level from
    /// rising.
    package var minVersion: UInt16
    package var maxVersion: UInt16
    /// The ``HelloFeatures`` bits, possibly including some defined by later builds. A reply omits those that the
    /// dialler lacks.
    package var features: UInt64
    package var channel: PeerChannel
    /// In a reply: the dialler is not, or no longer, a member of the cluster, and the connection closes.
    package var isPeerUnknown = false
    /// In a reply: another store is on record for the dialler's member, and the connection closes.
    package var isStoreRejected = false
    /// The cluster that this node belongs to, or `.zero` if it does not know yet.
    package var clusterID: ClusterID
    package var sender: Sender
    /// The member that the sender believes it is talking to, so that a wrong address in `-cluster` is noticed at once.
    package var peer: MemberID
    package var state: StoreState
    /// The store that the sender's first entry, which bootstrapped the cluster, records for the receiver, or `.zero`. A
    /// receiver that finds its own store here has lost nothing since then (invariant 9).
    package var recordedStore: StoreID
    /// In a reply to a dialler that understands ``HelloFeatures/logEnd``.
    package var logEnd: LogEnd?

    /// The newest version that this build speaks.
    package static let currentVersion = Level.newest.rawValue

    /// The sender of a Hello. Its fields can also be read directly on the Hello.
    package struct Sender: Equatable, Sendable {
        package var member: MemberID
        package var store: StoreID
        package var nodeName: String
        /// The replication address, `host:port`, as recorded in the configuration.
        package var address: String
        /// The API address announced to clients, `host:port` (invariant 13).
        package var apiAddress: String

        package init(member: MemberID, store: StoreID, nodeName: String, address: String, apiAddress: String) {
            self.member = member
            self.store = store
            self.nodeName = nodeName
            self.address = address
            self.apiAddress = apiAddress
        }
    }

    // Not a dynamic member lookup: its key paths are evaluated at run time, and every message asks for its sender.
    package var member: MemberID { sender.member }
    package var store: StoreID { sender.store }
    package var nodeName: String { sender.nodeName }
    package var address: String { sender.address }
    package var apiAddress: String { sender.apiAddress }

    package init(
        minVersion: UInt16 = Hello.oldestVersion, maxVersion: UInt16 = Hello.currentVersion, features: UInt64 = 0,
        channel: PeerChannel, from sender: Sender, to peer: MemberID, clusterID: ClusterID, state: StoreState,
        recordedStore: StoreID = .zero
    ) {
        self.minVersion = minVersion
        self.maxVersion = maxVersion
        self.features = features
        self.channel = channel
        self.clusterID = clusterID
        self.sender = sender
        self.peer = peer
        self.state = state
        self.recordedStore = recordedStore
    }

    package func understands(_ feature: HelloFeatures) -> Bool {
        HelloFeatures(rawValue: features).contains(feature)
    }

    /// Where the sender serves clients.
    package var api: APIAddress { APIAddress(sender.apiAddress, isSecure: understands(.https)) }
}

/// The body of a Hello; the layout is in `proto-spec.md`.
extension Hello {
    /// The first bytes of every Hello body: "VIKDBRPL".
    static let magic: UInt64 = 0x5649_4b44_4252_504c
    /// Bytes of the magic number and the version range, which no version may change.
    static let prefixBytes = 12
    /// The oldest version that this build speaks.
    package static let oldestVersion: UInt16 = 1

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(
            Self.magic, minVersion, maxVersion, features, channel.rawValue, state.rawValue,
            (isPeerUnknown ? Flags.peerUnknown : 0) | (isStoreRejected ? Flags.storeRejected : 0), UInt8(0))
        buffer.writeRandomID(clusterID)
        buffer.writeMultipleIntegers(sender.member.rawValue, peer.rawValue)
        buffer.writeRandomID(sender.store)
        buffer.writeRandomID(recordedStore)
        buffer.writeWireString(sender.nodeName)
        buffer.writeWireString(sender.address)
        buffer.writeWireString(sender.apiAddress)
        logEnd?.write(into: &buffer)
    }

    private enum Flags {
        static let peerUnknown: UInt8 = 1
        static let storeRejected: UInt8 = 2
    }

    /// Decodes a frame of type `hello` or `helloReply`.
    ///
    /// The version range is checked before anything after it is read, because a later version may change the rest.
    ///
    /// - Throws: `.badMagic` if the sender does not speak this protocol, `.unknown` if no version is shared or a field
    ///   has an undefined value, `.truncated`, `.tooLarge` or `.invalid` if the body is malformed.
    package init(from frame: Frame) throws(WireError) {
        var body = frame.body
        let (minVersion, maxVersion) = try Self.readVersions(from: &body, "hello")
        guard
            let (features, rawChannel, rawState, flags, reserved) = body.readMultipleIntegers(
                as: (UInt64, UInt8, UInt8, UInt8, UInt8).self),
            let (clusterIDHigh, clusterIDLow) = body.readMultipleIntegers(as: (UInt64, UInt64).self),
            let (member, peer, storeHigh, storeLow, recordedHigh, recordedLow) = body.readMultipleIntegers(
                as: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64).self)
        else { throw .truncated("hello") }
        guard let channel = PeerChannel(rawValue: rawChannel) else {
            throw .unknown(field: "channel", value: UInt64(rawChannel))
        }
        guard let state = StoreState(rawValue: rawState) else {
            throw .unknown(field: "store state", value: UInt64(rawState))
        }
        let isAnswer = frame.type == .helloReply
        let understood = isAnswer ? HelloFeatures(rawValue: features) : []
        guard flags & ~(Flags.peerUnknown | (understood.contains(.storeRejection) ? Flags.storeRejected : 0)) == 0
        else {
            throw .unknown(field: "hello flags", value: UInt64(flags))
        }
        guard reserved == 0 else { throw .unknown(field: "hello reserved field", value: UInt64(reserved)) }
        let store = StoreID(high: storeHigh, low: storeLow)
        guard member != 0, peer != 0, store != .zero else { throw .invalid("a hello without member, peer or store") }
        let nodeName = try body.readWireString("node name", limit: WireLimits.maxNodeNameBytes)
        guard !nodeName.isEmpty else { throw .invalid("a hello without a node name") }
        let address = try body.readWireString("address", limit: WireLimits.maxAddressBytes)
        let apiAddress = try body.readWireString("API address", limit: WireLimits.maxAddressBytes)
        _ = try HostPort.parse(address)
        _ = try HostPort.parse(apiAddress)
        let logEnd = understood.contains(.logEnd) ? try LogEnd(from: &body) : nil
        guard body.readableBytes == 0 else { throw .invalid("bytes after the end of a hello") }
        let sender = Sender(
            member: MemberID(rawValue: member), store: store, nodeName: nodeName, address: address,
            apiAddress: apiAddress)
        self.init(
            minVersion: minVersion, maxVersion: maxVersion, features: features, channel: channel, from: sender,
            to: MemberID(rawValue: peer), clusterID: ClusterID(high: clusterIDHigh, low: clusterIDLow), state: state,
            recordedStore: StoreID(high: recordedHigh, low: recordedLow))
        isPeerUnknown = flags & Flags.peerUnknown != 0
        isStoreRejected = flags & Flags.storeRejected != 0
        self.logEnd = logEnd
    }

    /// Reads and checks the magic number and version range that begin the first frame of every connection.
    ///
    /// - Throws: `.badMagic`; `.unknown` if this build speaks none of the versions; `.truncated`; `.invalid`.
    static func readVersions(
        from body: inout ByteBuffer, _ what: String
    ) throws(WireError) -> (min: UInt16, max: UInt16) {
        guard let (magic, minVersion, maxVersion) = body.readMultipleIntegers(as: (UInt64, UInt16, UInt16).self)
        else { throw .truncated(what) }
        guard magic == Self.magic else { throw .badMagic }
        guard minVersion >= 1, minVersion <= maxVersion else { throw .invalid("an impossible range of versions") }
        guard minVersion <= Self.currentVersion, maxVersion >= Self.oldestVersion else {
            let nearest = minVersion > Self.currentVersion ? minVersion : maxVersion
            throw .unknown(field: "protocol version", value: UInt64(nearest))
        }
        return (minVersion, maxVersion)
    }
}

extension LogEnd {
    func write(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(
            term.rawValue, durableIndex.rawValue, durableTerm.rawValue, commitIndex.rawValue, commitTerm.rawValue)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(), let durableIndex: LogIndex = body.readInteger(),
            let durableTerm: Term = body.readInteger(), let commitIndex: LogIndex = body.readInteger(),
            let commitTerm: Term = body.readInteger()
        else { throw .truncated("end of the log") }
        try checkCount("term", term.rawValue, limit: WireLimits.maxTerm.rawValue)
        try checkPosition(durableIndex, durableTerm, in: term)
        try checkPosition(commitIndex, commitTerm, in: durableTerm)
        guard commitIndex <= durableIndex else { throw .invalid("a log is committed beyond its end") }
        self.init(
            term: term, durableIndex: durableIndex, durableTerm: durableTerm, commitIndex: commitIndex,
            commitTerm: commitTerm)
    }
}

/// The body of a StoreVerdict; the layout is in `proto-spec.md`.
extension StoreVerdict {
    private enum Outcome: UInt8 {
        case lost = 0
        case contradicted = 1
    }

    func writeBody(into buffer: inout ByteBuffer) {
        switch finding {
        case .lost(let index):
            buffer.writeMultipleIntegers(term.rawValue, Outcome.lost.rawValue, index.rawValue, UInt64(0))
        case .contradicted(let index, let leaderTerm):
            buffer.writeMultipleIntegers(
                term.rawValue, Outcome.contradicted.rawValue, index.rawValue, leaderTerm.rawValue)
        }
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(), let rawOutcome: UInt8 = body.readInteger(),
            let index: LogIndex = body.readInteger(), let entryTerm: Term = body.readInteger()
        else { throw .truncated("store verdict") }
        try checkTerm(term)
        try checkIndex(index)
        guard index > 0 else { throw .invalid("a store verdict refers to entry 0") }
        guard entryTerm <= term else { throw .invalid("an entry's term is later than the message's") }
        switch Outcome(rawValue: rawOutcome) {
        case .lost:
            guard entryTerm == 0 else { throw .unknown(field: "store verdict's term", value: entryTerm.rawValue) }
            self.init(term: term, finding: .lost(index))
        case .contradicted:
            self.init(term: term, finding: .contradicted(index, leaderTerm: entryTerm))
        case nil:
            throw .unknown(field: "store verdict", value: UInt64(rawOutcome))
        }
    }
}
