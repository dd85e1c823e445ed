import NIOCore

/// A request that one member sends to another on behalf of a client. The receiver handles it locally and never forwards
/// it.
package struct PeerRequest: Equatable, Sendable {
    package enum Subject: Equatable, Sendable {
        /// The receiver's responses to `GET /cluster/status` and `GET /metrics`.
        case status
        case metrics
        /// When the receiver last saw each secret of these tokens. Needs ``Level/leaseIDs``.
        case tokenUse([TokenID])
        /// The receiver's ``CheckReport``. Needs ``HelloFeatures/checks``.
        case checkReport
        /// A cluster change for the leader to make. Never ``AdminRequest/mergeTables``.
        case change(AdminRequest)
    }

    /// Chosen by the sender; a process never reuses one.
    package var id: UInt64
    package var subject: Subject
    package var stamp: AuthorizationStamp

    package init(id: UInt64, _ subject: Subject, stamp: AuthorizationStamp = .none) {
        self.id = id
        self.subject = subject
        self.stamp = stamp
    }

    package static let maxTokens = 1_000
    /// The largest request is for the use of tokens.
    static let bodyBytes = 9...9 + AuthorizationStamp.encodedBytes + 2 + 8 * maxTokens

    private enum Kind: UInt8 {
        case status = 0
        case metrics = 1
        case setMember = 2
        case promote = 3
        case remove = 4
        case transferLeadership = 5
        case tokenUse = 6
        case check = 7
        case checkReport = 8
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeInteger(id)
        switch subject {
        case .status: stamp.write(after: Kind.status.rawValue, into: &buffer)
        case .metrics: stamp.write(after: Kind.metrics.rawValue, into: &buffer)
        case .tokenUse(let tokens):
            stamp.write(after: Kind.tokenUse.rawValue, into: &buffer)
            buffer.writeInteger(UInt16(tokens.count))
            for token in tokens { buffer.writeInteger(token) }
        case .change(.setMember(let nodeName, let address, let becomesVoter)):
            stamp.write(after: Kind.setMember.rawValue, into: &buffer)
            buffer.writeWireString(nodeName)
            buffer.writeWireString(address)
            buffer.writeInteger(becomesVoter ? UInt8(1) : 0)
        case .change(.promote(let nodeName)):
            stamp.write(after: Kind.promote.rawValue, into: &buffer)
            buffer.writeWireString(nodeName)
        case .change(.remove(let nodeName)):
            stamp.write(after: Kind.remove.rawValue, into: &buffer)
            buffer.writeWireString(nodeName)
        case .change(.transferLeadership(let nodeName)):
            stamp.write(after: Kind.transferLeadership.rawValue, into: &buffer)
            buffer.writeWireString(nodeName ?? "")
        case .change(.check): stamp.write(after: Kind.check.rawValue, into: &buffer)
        case .checkReport: stamp.write(after: Kind.checkReport.rawValue, into: &buffer)
        case .change(.mergeTables): preconditionFailure("merge requests are never forwarded")
        }
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let id: UInt64 = body.readInteger() else { throw .truncated("peer request") }
        let (rawKind, stamp) = try AuthorizationStamp.read(from: &body)
        self.id = id
        self.stamp = stamp
        switch Kind(rawValue: rawKind) {
        case .status: subject = .status
        case .metrics: subject = .metrics
        case .check: subject = .change(.check)
        case .checkReport: subject = .checkReport
        case .tokenUse:
            guard let count: UInt16 = body.readInteger(), count <= Self.maxTokens, body.readableBytes >= 8 * Int(count)
            else { throw .truncated("peer request") }
            subject = .tokenUse((0..<count).compactMap { _ in body.readInteger() })
        case .setMember:
            let nodeName = try Self.nodeName(from: &body)
            let text = try body.readWireString("address", limit: WireLimits.maxAddressBytes)
            let address = try HostPort.parse(text)
            guard address.description == text else { throw .invalid("a member address is not in canonical form") }
            guard let flag: UInt8 = body.readInteger() else { throw .truncated("peer request") }
            guard flag <= 1 else { throw .unknown(field: "role of a new member", value: UInt64(flag)) }
            guard !address.isUnspecified else { throw .invalid("a member has a wildcard address") }
            subject = .change(.setMember(nodeName: nodeName, address: address.description, becomesVoter: flag == 1))
        case .promote: subject = .change(.promote(nodeName: try Self.nodeName(from: &body)))
        case .remove: subject = .change(.remove(nodeName: try Self.nodeName(from: &body)))
        case .transferLeadership:
            let nodeName = try body.readWireString("node name", limit: WireLimits.maxNodeNameBytes)
            subject = .change(.transferLeadership(to: nodeName.isEmpty ? nil : nodeName))
        case nil: throw .unknown(field: "peer request", value: UInt64(rawKind))
        }
    }

    private static func nodeName(from body: inout ByteBuffer) throws(WireError) -> String {
        let nodeName = try body.readWireString("node name", limit: WireLimits.maxNodeNameBytes)
        guard !nodeName.isEmpty else { throw .invalid("a peer request has an empty node name") }
        return nodeName
    }
}

/// The response to a ``PeerRequest``.
package struct PeerReply: Equatable, Sendable {
    package enum Outcome: Equatable, Sendable {
        /// The requested text, in UTF-8.
        case text(ByteBuffer)
        /// The change was committed at this index, or leadership was transferred.
        case changed(LogIndex)
        /// Nothing was changed. A `notLeader` has no address here.
        case notChanged(AdminRejection)
        /// The change may still take effect.
        case unknown
        indirect case checkReport(CheckReport)
    }

    package var id: UInt64
    package var outcome: Outcome

    package init(id: UInt64, _ outcome: Outcome) {
        self.id = id
        self.outcome = outcome
    }

    /// Maximum size of a text, in bytes: enough for the metrics of the largest cluster.
    package static let maxTextBytes = 1 << 18
    /// Maximum size of a rejection's reason, in bytes.
    private static let maxReasonBytes = 1 << 12
    static let bodyBytes = 9...9 + maxTextBytes

    private enum Kind: UInt8 {
        case text = 0
        case changed = 1
        case notLeader = 2
        case noSuchMember = 3
        case busy = 4
        case impossible = 5
        case notReady = 6
        case unknown = 7
        case checkReport = 8
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeInteger(id)
        switch outcome {
        case .text(let text):
            buffer.writeInteger(Kind.text.rawValue)
            buffer.writeImmutableBuffer(text)
        case .changed(let index): buffer.writeMultipleIntegers(Kind.changed.rawValue, index.rawValue)
        case .notChanged(let rejection):
            let (kind, reason): (Kind, String?) =
                switch rejection {
                case .notLeader: (.notLeader, nil)
                case .noSuchMember(let nodeName): (.noSuchMember, nodeName)
                case .busy(let why): (.busy, why)
                case .impossible(let why): (.impossible, why)
                case .notReady(let why): (.notReady, why)
                }
            buffer.writeInteger(kind.rawValue)
            if let reason { buffer.writeWireString(reason) }
        case .unknown: buffer.writeInteger(Kind.unknown.rawValue)
        case .checkReport(let report):
            buffer.writeInteger(Kind.checkReport.rawValue)
            report.write(into: &buffer)
        }
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let (id, rawKind) = body.readMultipleIntegers(as: (UInt64, UInt8).self) else {
            throw .truncated("peer reply")
        }
        self.id = id
        let kind = Kind(rawValue: rawKind)
        switch kind {
        case .text: outcome = .text(body.readSlice(length: body.readableBytes)!)
        case .changed:
            guard let index: LogIndex = body.readInteger() else { throw .truncated("peer reply") }
            try checkIndex(index)
            outcome = .changed(index)
        case .unknown: outcome = .unknown
        case .checkReport: outcome = .checkReport(try CheckReport(from: &body))
        case .notLeader: outcome = .notChanged(.notLeader(leader: nil))
        case .noSuchMember, .busy, .impossible, .notReady:
            let reason = try body.readWireString("reason", limit: Self.maxReasonBytes)
            let rejection: AdminRejection =
                switch kind {
                case .noSuchMember: .noSuchMember(reason)
                case .busy: .busy(reason)
                case .impossible: .impossible(reason)
                default: .notReady(reason)
                }
            outcome = .notChanged(rejection)
        case nil: throw .unknown(field: "peer reply", value: UInt64(rawKind))
        }
    }
}

/// An operator's request to the cluster. Members are named by their `-node-id`.
package enum AdminRequest: Equatable, Sendable {
    /// Adds a member, or changes the address of an existing one.
    case setMember(nodeName: String, address: String, becomesVoter: Bool)
    case promote(nodeName: String)
    case remove(nodeName: String)
    /// Transfers leadership to this member; nil for the voter with the most complete log.
    case transferLeadership(to: String?)
    /// Merges this node's tables until they hold no outdated versions. Does not affect other nodes.
    case mergeTables
    /// Begins a check of all members' copies. Only a leader with ``HelloFeatures/checks`` knows it.
    case check
}

extension AdminRequest: CustomStringConvertible {
    /// Used in log messages.
    package var description: String {
        switch self {
        case .setMember(let nodeName, let address, let becomesVoter):
            "set member \(nodeName) at \(address)\(becomesVoter ? "" : " as a learner")"
        case .promote(let nodeName): "make \(nodeName) a voter"
        case .remove(let nodeName): "remove \(nodeName)"
        case .transferLeadership(let nodeName): "transfer leadership to \(nodeName ?? "another voter")"
        case .mergeTables: "merge tables"
        case .check: "check the copies"
        }
    }
}

/// Why an operator's request was rejected.
package enum AdminRejection: Error, Equatable, Sendable {
    /// This node is not the leader. `leader` is the leader's API address, if known.
    case notLeader(leader: APIAddress?)
    case noSuchMember(String)
    /// The request can be retried shortly; the string gives the reason.
    case busy(String)
    /// The request contradicts the current members, or would leave the cluster without a majority.
    case impossible(String)
    case notReady(String)
}
