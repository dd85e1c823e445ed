import NIOCore

/// A client's write as a value. Rights are checked on it, and then it is *sealed*: encoded, once, as a ``Proposal``.
package struct Write: Sendable {
    package enum Body: Sendable {
        /// A valid ``Command``. With conditions, a lifetime for its puts or an idempotency key, it is sealed as a
        /// transaction.
        case command(ByteBuffer, conditions: [Transaction.Condition] = [], lifetime: Lifetime = .unlimited)
        case transaction(Transaction, reads: TransactionReads? = nil)
        case lease(LeaseCommand)
        case token(TokenCommand)
        case history(HistoryCommand)
        case archive(ArchiveCommand)
    }

    /// An ``IdempotencyKey`` before sealing has added the checksum and the digest of the request.
    package struct Key: Sendable {
        package var bytes: [UInt8]
        package var since: LogIndex
        package var memory: IdempotencyKey.Memory
        /// The client's request, if the body deletes only the beginning of its range, and where that range continues.
        package var whole: Transaction?
        package var continuation: [UInt8] = []

        package init(_ bytes: [UInt8], since: LogIndex = 0, _ memory: IdempotencyKey.Memory = .init()) {
            self.bytes = bytes
            self.since = since
            self.memory = memory
        }
    }

    /// The part of a write that an entry has no room for.
    package enum Excess: Error {
        case body
        case idempotencyKey
        case principal
    }

    package var body: Body
    /// Only for writes of keys, plain grants of leases and their revocations.
    package var idempotencyKey: Key?
    /// Left out of an entry whose effect does not depend on it.
    package var principal: Principal?
    /// See ``Proposal``.
    package var mayBeForwarded: Bool = false
    package var mayBeResent: Bool = false

    package init(_ body: Body) { self.body = body }

    package var renewsLeases: Bool { if case .lease(.renew) = body { true } else { false } }

    /// About how much memory it holds.
    package var bytes: Int {
        switch body {
        case .command(let command, _, _): command.readableBytes
        case .transaction(let transaction, let reads): transaction.encodedBytes + (reads?.keyBytes ?? 0)
        case .lease(let command): command.encodedBytes
        case .token, .history, .archive: 0
        }
    }

    /// - Parameter sha256: the hash function, which this module lacks.
    package func sealed(sha256: (UnsafeRawBufferPointer) -> [UInt8]) throws(Excess) -> Proposal {
        var proposal: Proposal
        switch body {
        case .command(let command, let conditions, let lifetime):
            let isPlain: Bool = conditions.isEmpty && lifetime == .unlimited
            guard !isPlain || idempotencyKey != nil else {
                proposal = Proposal(command: command)
                break
            }
            // With a key alone, it must do exactly what the command does.
            let transaction = CommandTransaction(command, if: conditions, lifetime, isBlind: isPlain)
            let outline: Transaction = transaction.withoutValues
            proposal = Proposal(.transaction, ByteBuffer(), .transaction(outline), outline.level)
            try encode(&proposal, bytes: transaction.encodedBytes, sha256, transaction.write)
        case .transaction(let transaction, let reads):
            proposal = Proposal(.transaction, ByteBuffer(), .transaction(transaction.outline), transaction.level)
            proposal.reads = reads
            try encode(&proposal, bytes: transaction.bodyBytes, sha256, transaction.writeBody)
        case .lease(let command):
            proposal = Proposal(.lease, ByteBuffer(), .lease(command), command.level)
            try encode(&proposal, bytes: command.encodedBytes, sha256, command.write)
        case .token(let command): proposal = Proposal(command)
        case .history(let command): proposal = Proposal(command)
        case .archive(let command): proposal = Proposal(command)
        }
        proposal.mayBeForwarded = mayBeForwarded
        proposal.mayBeResent = mayBeResent
        return proposal
    }

    /// Makes the payload in one buffer. The body goes in first, because the key in front of it has its digest.
    private func encode(
        _ proposal: inout Proposal, bytes: Int, _ sha256: (UnsafeRawBufferPointer) -> [UInt8],
        _ writeBody: (inout ByteBuffer) -> Void
    ) throws(Excess) {
        let room: Int = WireLimits.maxEntryPayloadBytes - bytes
        guard room >= 0 else { throw .body }
        let hasKey: Bool = idempotencyKey != nil
        var key: IdempotencyKey? = try idempotencyKey.map { key throws(Excess) in try key.fitted(into: room) }
        let principal: Principal? = proposal.outline.dependsOnPrincipal(hasIdempotencyKey: hasKey) ? principal : nil
        let prefixBytes: Int = (principal == nil ? 0 : Principal.encodedBytes) + (key?.encodedBytes ?? 0)
        guard prefixBytes <= room else { throw .principal }

        var payload: ByteBuffer = ByteBufferAllocator().buffer(capacity: prefixBytes + bytes)
        payload.moveWriterIndex(to: prefixBytes)
        writeBody(&payload)
        if hasKey {
            // No lease command is also a valid transaction, so their digests differ too.
            let request: ByteBuffer =
                idempotencyKey?.whole?.encoded() ?? payload.getSlice(at: prefixBytes, length: bytes)!
            key?.checksum = IdempotencyKey.checksum(of: request)
            key?.fingerprint?.digest = request.withUnsafeReadableBytes(sha256)
        }
        payload.moveWriterIndex(to: 0)
        principal?.write(into: &payload)
        key?.write(into: &payload)
        payload.moveWriterIndex(forwardBy: bytes)
        proposal.payload = payload
        proposal.notePrefixes(principal, key)
    }
}

extension Write.Key {
    /// The key without its checksum and digest. A write that fills its entry to the last 34 bytes gets no fingerprint.
    fileprivate func fitted(into room: Int) throws(Write.Excess) -> IdempotencyKey {
        var key = IdempotencyKey(bytes, checksum: 0, since: since, memory)
        key.fingerprint = IdempotencyKey.Fingerprint(digest: [], continuation: continuation)
        if key.encodedBytes > room { key.fingerprint = nil }
        guard key.encodedBytes <= room else { throw .idempotencyKey }
        return key
    }
}
