import NIOCore

/// Sent instead of a Hello by a joining node that does not know its member id yet, to any member of the cluster. The
/// connection closes after the reply.
package struct JoinRequest: Equatable, Sendable {
    package var store: StoreID
    /// The node's `-node-id`, under which an operator adds it to the cluster.
    package var nodeName: String
    /// The newest version of the protocol that the node speaks.
    package var maxVersion: UInt16

    package init(store: StoreID, nodeName: String, maxVersion: UInt16 = Hello.currentVersion) {
        self.store = store
        self.nodeName = nodeName
        self.maxVersion = maxVersion
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(Hello.magic, Hello.oldestVersion, maxVersion)
        buffer.writeRandomID(store)
        buffer.writeWireString(nodeName)
    }

    /// Decodes a frame of type `joinRequest`. Magic number and versions are checked as in a Hello.
    package init(from frame: Frame) throws(WireError) {
        var body = frame.body
        let (_, maxVersion) = try Hello.readVersions(from: &body, "join request")
        guard let (high, low) = body.readMultipleIntegers(as: (UInt64, UInt64).self) else {
            throw .truncated("join request")
        }
        let store = StoreID(high: high, low: low)
        guard store != .zero else { throw .invalid("a join request without a store") }
        let nodeName = try body.readWireString("node name", limit: WireLimits.maxNodeNameBytes)
        guard !nodeName.isEmpty else { throw .invalid("a join request without a node name") }
        guard body.readableBytes == 0 else { throw .invalid("bytes after the end of a join request") }
        self.init(store: store, nodeName: nodeName, maxVersion: maxVersion)
    }
}

/// The reply to a ``JoinRequest``, based on the newest configuration that the replying member knows to be committed.
package enum JoinReply: Equatable, Sendable {
    /// The node is this member of the cluster with this configuration.
    case member(MemberID, Configuration)
    /// No member has that name; an operator must add it first.
    case unknown

    private enum Outcome: UInt8 {
        case member = 0
        case unknown = 1
    }

    func writeBody(into buffer: inout ByteBuffer) {
        switch self {
        case .member(let id, let configuration):
            buffer.writeMultipleIntegers(Outcome.member.rawValue, id.rawValue)
            buffer.writeImmutableBuffer(configuration.encoded())
        case .unknown:
            buffer.writeInteger(Outcome.unknown.rawValue)
        }
    }

    /// Decodes a frame of type `joinReply`.
    package init(from frame: Frame) throws(WireError) {
        var body = frame.body
        guard let rawOutcome = body.readInteger(as: UInt8.self) else { throw .truncated("join reply") }
        switch Outcome(rawValue: rawOutcome) {
        case .member:
            guard let id = body.readInteger(as: UInt64.self) else { throw .truncated("join reply") }
            let configuration = try Configuration(from: body)
            guard configuration.member(MemberID(rawValue: id)) != nil else {
                throw .invalid("a join reply names a member that its configuration lacks")
            }
            self = .member(MemberID(rawValue: id), configuration)
        case .unknown:
            guard body.readableBytes == 0 else { throw .invalid("bytes after the end of a join reply") }
            self = .unknown
        case nil:
            throw .unknown(field: "join outcome", value: UInt64(rawOutcome))
        }
    }
}
