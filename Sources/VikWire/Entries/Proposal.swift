import NIOCore

/// The contents of an entry that has no position in the log yet, with the facts that a node needs in order to admit it.
/// They come from the value that was encoded, so nothing on the way to the log decodes the payload.
package struct Proposal: Equatable, Sendable {
    /// What the entry does, without the values that it stores.
    package enum Outline: Equatable, Sendable {
        /// The payload is a ``Command``, whose keys can be read in place.
        case command
        /// See ``Transaction/outline``.
        indirect case transaction(Transaction)
        indirect case lease(LeaseCommand)
        indirect case token(TokenCommand)
        /// A ``HistoryCommand`` or an ``ArchiveCommand``.
        case record
        /// Only a leader proposes it.
        case upkeep
    }

    package var kind: EntryKind
    package var payload: ByteBuffer
    package let outline: Outline
    /// A transaction's reads. They are not part of the entry.
    package var reads: TransactionReads?
    package var stamp = AuthorizationStamp.none
    package private(set) var hasIdempotencyKey: Bool = false
    package private(set) var hasPrincipal: Bool = false
    /// Whether a follower may forward the proposal to the leader.
    package var mayBeForwarded: Bool = false
    /// Whether the gateway sends the write again if its outcome is unknown, because it cannot do harm twice.
    package var mayBeResent: Bool = false
    /// Whether the entry names the stamp's token as its author. Set by the leader.
    package var recordsAuthor: Bool = false
    /// The level of the payload, apart from its principal.
    private var payloadLevel: Level

    package static var noOp: Proposal { Proposal(.noOp, ByteBuffer(), .upkeep, .first) }

    init(_ kind: EntryKind, _ payload: ByteBuffer, _ outline: Outline, _ level: Level) {
        self.kind = kind
        self.payload = payload
        self.outline = outline
        payloadLevel = level
    }

    /// - Parameter command: a valid ``Command``.
    package init(command: ByteBuffer) { self.init(.command, command, .command, .first) }
    package init(_ command: LeaseCommand) { self.init(.lease, command.encoded(), .lease(command), command.level) }
    package init(_ command: TokenCommand) { self.init(.token, command.encoded(), .token(command), command.level) }
    package init(_ command: ArchiveCommand) { self.init(.archive, command.encoded(), .record, command.level) }
    package init(_ entry: ClockEntry) { self.init(.clock, entry.encoded(), .upkeep, .lifetimes) }
    package init(_ entry: CleanupEntry) { self.init(.cleanup, entry.encoded(), .upkeep, .cleanup) }

    package init(_ command: HistoryCommand) {
        self.init(.history, command.encoded(), command.isLabel ? .upkeep : .record, command.level)
    }

    /// Validates a payload that comes from a peer or from the log.
    package init(decoding payload: ByteBuffer, as kind: EntryKind) throws(WireError) {
        switch kind {
        case .noOp, .configuration: self.init(kind, payload, .upkeep, .first)
        case .command:
            _ = try payload.withUnsafeReadableBytes { Command.check($0) }.get()
            self.init(command: payload)
        case .transaction:
            let transaction = try Transaction(outlineOf: payload)
            self.init(kind, payload, .transaction(transaction.outline), transaction.level)
            notePrefixes(transaction.principal, transaction.idempotencyKey)
        case .lease:
            let command = try LeaseCommand(from: payload)
            var rest: ByteBuffer = payload
            let (principal, key) = try LeaseCommand.removePrefixes(from: &rest)
            self.init(kind, payload, .lease(command), command.level)
            notePrefixes(principal, key)
        case .token: self.init(try TokenCommand(from: payload))
        case .history: self.init(try HistoryCommand(from: payload))
        case .archive: self.init(try ArchiveCommand(from: payload))
        case .clock: self.init(try ClockEntry(from: payload))
        case .cleanup: self.init(try CleanupEntry(from: payload))
        }
        self.payload = payload
    }

    /// Records what precedes the transaction or lease command in the payload.
    mutating func notePrefixes(_ principal: Principal?, _ key: IdempotencyKey?) {
        hasPrincipal = principal != nil
        guard let key else { return }
        hasIdempotencyKey = true
        payloadLevel = max(payloadLevel, key.hasFingerprint ? .cleanup : .idempotencyKeys)
    }

    /// The memory that the proposal holds until its client gets a response.
    package var bytes: Int { payload.readableBytes + (reads?.keyBytes ?? 0) }

    /// The lowest level at which the log may contain this proposal.
    package var level: Level {
        max(payloadLevel, hasPrincipal ? .tokens : .first, reads?.hasRanges == true ? .leaseIDs : .first)
    }

    package var renewsLeases: Bool { if case .lease(.renew) = outline { true } else { false } }

    /// Whether it begins or extends a lifetime, which counts from the cluster's clock.
    package var startsLifetime: Bool {
        switch outline {
        case .transaction(let transaction): transaction.hasOperation(where: \.traits.startsLifetime)
        case .lease(.grant), .lease(.grantChosen), .lease(.renew): true
        case .lease(.end), .command, .token, .record, .upkeep: false
        }
    }

    /// Replaces the principal of a write that is sent again after its token has changed.
    package mutating func reseal(for principal: Principal?) throws(Write.Excess) {
        guard outline.dependsOnPrincipal(hasIdempotencyKey: hasIdempotencyKey) else { return }
        var rest: ByteBuffer = payload
        if hasPrincipal { rest.moveReaderIndex(forwardBy: Principal.encodedBytes) }
        let length: Int = (principal == nil ? 0 : Principal.encodedBytes) + rest.readableBytes
        guard length <= WireLimits.maxEntryPayloadBytes else { throw .principal }
        payload = ByteBufferAllocator().buffer(capacity: length)
        principal?.write(into: &payload)
        payload.writeImmutableBuffer(rest)
        hasPrincipal = principal != nil
    }
}

extension Proposal.Outline {
    /// Whether applying the entry depends on who sent it: leases and idempotency keys belong to tokens.
    func dependsOnPrincipal(hasIdempotencyKey: Bool) -> Bool {
        switch self {
        case .transaction(let transaction): hasIdempotencyKey || transaction.hasOperation(where: \.traits.usesLease)
        case .lease: true
        case .command, .token, .record, .upkeep: false
        }
    }
}
