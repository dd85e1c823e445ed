import NIOCore

/// A client's write that a follower forwards to the leader. It is never forwarded a second time.
package struct ForwardedWrite: Equatable, Sendable {
    /// Chosen by the follower; a process never reuses one.
    package var id: UInt64
    /// Of any kind that a client can write. Only its payload, reads and stamp are sent.
    package var proposal: Proposal

    package init(id: UInt64, _ proposal: Proposal) {
        self.id = id
        self.proposal = proposal
        self.proposal.mayBeForwarded = false
        self.proposal.mayBeResent = false
        self.proposal.recordsAuthor = false
    }

    /// The size of the body without the stamp, the reads and the payload.
    private static let fixedBytes = 13
    static let bodyBytes = fixedBytes + 1...WireLimits.maxFrameBodyBytes

    /// Whether a frame can carry the write.
    package static func canCarry(_ proposal: Proposal) -> Bool {
        let extra =
            (proposal.stamp.version == 0 ? 0 : AuthorizationStamp.encodedBytes) + (proposal.reads?.encodedBytes ?? 0)
        return fixedBytes + extra + proposal.payload.readableBytes <= bodyBytes.upperBound
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeInteger(id)
        proposal.stamp.write(after: proposal.kind.rawValue, into: &buffer)
        buffer.writeInteger(UInt32(proposal.reads?.encodedBytes ?? 0))
        proposal.reads?.write(into: &buffer)
        buffer.writeImmutableBuffer(proposal.payload)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let id: UInt64 = body.readInteger() else { throw .truncated("forwarded write") }
        let (rawKind, stamp) = try AuthorizationStamp.read(from: &body)
        guard let length: UInt32 = body.readInteger(), var readBytes = body.readSlice(length: Int(length)) else {
            throw .truncated("forwarded write")
        }
        let payload = body.readSlice(length: body.readableBytes)!
        guard let kind = EntryKind(rawValue: rawKind), ![.noOp, .configuration, .clock, .cleanup].contains(kind) else {
            throw .unknown(field: "kind of a forwarded write", value: UInt64(rawKind))
        }
        // Validate the payload before it reaches a log, as for the entries of an append.
        var proposal = try Proposal(decoding: payload, as: kind)
        if case .upkeep = proposal.outline { throw .invalid("only a leader writes time labels") }
        if length > 0 {
            guard case .transaction(let outline) = proposal.outline else {
                throw .invalid("only a transaction may have reads")
            }
            proposal.reads = try TransactionReads(from: &readBytes, along: outline)
        }
        proposal.stamp = stamp
        self.init(id: id, proposal)
    }
}

/// The result of a ``ForwardedWrite``.
package struct ForwardedReply: Equatable, Sendable {
    package enum Outcome: Equatable, Sendable {
        /// The command was applied at this index.
        case applied(LogIndex)
        /// The transaction was applied at this index, with this decision and these read results. The decision omits the
        /// keys of deleted ranges.
        case decided(LogIndex, Decision, [TransactionReadResult])
        /// The lease command was applied at this index.
        case leased(LogIndex, LeaseOutcome)
        /// The token command was applied at this index.
        case token(LogIndex, TokenOutcome)
        /// The write was definitely not applied.
        case notApplied(Rejection)
        /// It may still take effect.
        case unknown
    }

    package enum Rejection: UInt8, Sendable, CaseIterable {
        case notLeader = 0
        case overloaded = 1
        case engineBehind = 2
        case noQuorum = 3
        case notReady = 4
        case diskFull = 5
        case notEnabled = 6
        case tokensChanged = 7
    }

    package var id: UInt64
    package var outcome: Outcome
    /// Whether it uses the control channel, where it does not wait behind appends.
    package internal(set) var isExpedited = false

    package init(id: UInt64, outcome: Outcome) {
        self.id = id
        self.outcome = outcome
    }

    /// A larger body would delay heartbeats.
    static let maxExpeditedBytes = 256

    /// The same reply on the control channel, if it is short enough. Only for a member that understands
    /// ``HelloFeatures/expeditedReplies``.
    package var expeditedIfShort: ForwardedReply {
        var reply = self
        switch outcome {
        case .applied, .token, .notApplied, .unknown: reply.isExpedited = true
        case .decided(_, _, let reads) where reads.contains(where: \.isLong): break
        case .decided, .leased:
            var body = ByteBuffer()
            writeBody(into: &body)
            reply.isExpedited = body.readableBytes <= Self.maxExpeditedBytes
        }
        return reply
    }

    /// The smallest body is a rejection. The largest has the maximum number of ranges and values, all at full size.
    static let bodyBytes =
        10...17 + 27 + 2 + WireLimits.maxTransactionReadBytes
        + WireLimits.maxOperationsPerCommand * (4 + WireLimits.maxKeyBytes + TransactionReadResult.headerBytes)

    private enum Kind: UInt8 {
        case applied = 0
        case decided = 1
        case notApplied = 2
        case unknown = 3
        case leased = 4
        case token = 5
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeInteger(id)
        switch outcome {
        case .applied(let index): buffer.writeMultipleIntegers(Kind.applied.rawValue, index.rawValue)
        case .decided(let index, let decision, let reads):
            buffer.writeMultipleIntegers(Kind.decided.rawValue, index.rawValue)
            decision.write(into: &buffer)
            buffer.writeInteger(UInt16(reads.count))
            for read in reads { read.write(into: &buffer) }
        case .leased(let index, let outcome):
            buffer.writeMultipleIntegers(Kind.leased.rawValue, index.rawValue)
            outcome.write(into: &buffer)
        case .token(let index, let outcome):
            buffer.writeMultipleIntegers(Kind.token.rawValue, index.rawValue, outcome.rawValue)
        case .notApplied(let rejection): buffer.writeMultipleIntegers(Kind.notApplied.rawValue, rejection.rawValue)
        case .unknown: buffer.writeMultipleIntegers(Kind.unknown.rawValue, UInt8(0))
        }
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let (id, rawKind) = body.readMultipleIntegers(as: (UInt64, UInt8).self) else {
            throw .truncated("forwarded reply")
        }
        self.id = id
        switch Kind(rawValue: rawKind) {
        case .applied: outcome = .applied(try Self.index(from: &body))
        case .decided:
            let index = try Self.index(from: &body)
            let decision = try Decision(from: &body)
            guard let count: UInt16 = body.readInteger() else { throw .truncated("forwarded reply") }
            var reads: [TransactionReadResult] = []
            for _ in 0..<count { reads.append(try TransactionReadResult(from: &body)) }
            outcome = .decided(index, decision, reads)
        case .leased:
            let index = try Self.index(from: &body)
            outcome = .leased(index, try LeaseOutcome(from: &body))
        case .token:
            let index = try Self.index(from: &body)
            guard let raw: UInt8 = body.readInteger() else { throw .truncated("forwarded reply") }
            guard let known = TokenOutcome(rawValue: raw) else {
                throw .unknown(field: "outcome of a token command", value: UInt64(raw))
            }
            outcome = .token(index, known)
        case .notApplied:
            guard let raw: UInt8 = body.readInteger() else { throw .truncated("forwarded reply") }
            guard let rejection = Rejection(rawValue: raw) else { throw .unknown(field: "refusal", value: UInt64(raw)) }
            outcome = .notApplied(rejection)
        case .unknown:
            guard body.readInteger() == UInt8(0) else {
                throw .invalid("an unknown outcome must be followed by a zero byte")
            }
            outcome = .unknown
        case nil: throw .unknown(field: "outcome of a forwarded write", value: UInt64(rawKind))
        }
    }

    private static func index(from body: inout ByteBuffer) throws(WireError) -> LogIndex {
        guard let index: LogIndex = body.readInteger() else { throw .truncated("forwarded reply") }
        guard index >= 1 else { throw .invalid("a write without an index") }
        try checkIndex(index)
        return index
    }
}
