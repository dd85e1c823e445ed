import NIOCore

/// The bodies of the frames of a snapshot transfer; the layouts are in `proto-spec.md`.
extension SnapshotOffer {
    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(term.rawValue, transfer, index.rawValue, indexTerm.rawValue, estimatedBytes)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(), let transfer: UInt64 = body.readInteger(),
            let index: LogIndex = body.readInteger(), let indexTerm: Term = body.readInteger(),
            let estimatedBytes: UInt64 = body.readInteger()
        else { throw .truncated("snapshot offer") }
        try checkTerm(term)
        try checkPosition(index, indexTerm, in: term)
        guard index > 0 else { throw .invalid("a snapshot's index must be at least 1") }
        try checkCount("estimated snapshot size", estimatedBytes, limit: WireLimits.maxSnapshotBytes)
        self.init(
            term: term, transfer: transfer, index: index, indexTerm: indexTerm, estimatedBytes: estimatedBytes)
    }
}

extension SnapshotChunk {
    static let fixedBytes = 36

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(
            term.rawValue, transfer, sequence, encoding.rawValue, UInt8(0), UInt16(0), rawBytes, rawChecksum)
        buffer.writeImmutableBuffer(bytes)
    }

    /// Checks the declared size before anything is allocated for it: stored records have exactly that size, compressed
    /// ones are smaller.
    init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(),
            let (transfer, sequence, rawEncoding, reserved8, reserved16, rawBytes, rawChecksum) =
                body.readMultipleIntegers(as: (UInt64, UInt64, UInt8, UInt8, UInt16, UInt32, UInt32).self)
        else { throw .truncated("snapshot chunk") }
        try checkTerm(term)
        guard sequence >= 1 else { throw .invalid("chunks are numbered from 1") }
        try checkCount("chunk number", sequence, limit: WireLimits.maxSnapshotChunks)
        guard let encoding = ChunkEncoding(rawValue: rawEncoding) else {
            throw .unknown(field: "chunk encoding", value: UInt64(rawEncoding))
        }
        guard reserved8 == 0, reserved16 == 0 else { throw .invalid("reserved bytes of a chunk are not 0") }
        guard rawBytes >= 1 else { throw .invalid("a chunk without records") }
        guard rawBytes <= WireLimits.maxSnapshotChunkBytes else {
            throw .tooLarge(
                field: "chunk", value: UInt64(rawBytes), limit: UInt64(WireLimits.maxSnapshotChunkBytes))
        }
        let bytes = body.readSlice(length: body.readableBytes)!
        switch encoding {
        case .stored:
            guard bytes.readableBytes == Int(rawBytes) else { throw .invalid("a stored chunk has the wrong size") }
        case .zlib:
            guard bytes.readableBytes < Int(rawBytes) else { throw .invalid("a compressed chunk is not smaller") }
        }
        self.init(
            term: term, transfer: transfer, sequence: sequence, encoding: encoding, rawBytes: rawBytes,
            rawChecksum: rawChecksum, bytes: bytes)
    }
}

extension SnapshotEnd {
    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(term.rawValue, transfer, chunks, records, rawBytes, checksum)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(),
            let (transfer, chunks, records, rawBytes, checksum) = body.readMultipleIntegers(
                as: (UInt64, UInt64, UInt64, UInt64, UInt32).self)
        else { throw .truncated("snapshot end") }
        try checkTerm(term)
        try checkCount("snapshot chunk count", chunks, limit: WireLimits.maxSnapshotChunks)
        try checkCount("snapshot size", rawBytes, limit: WireLimits.maxSnapshotBytes)
        // Every state holds at least the cluster's configuration, every chunk a record, every record more than a byte.
        guard chunks >= 1, records >= chunks, rawBytes > records else {
            throw .invalid("a snapshot of \(chunks) chunks, \(records) records and \(rawBytes) bytes")
        }
        self.init(
            term: term, transfer: transfer, chunks: chunks, records: records, rawBytes: rawBytes, checksum: checksum)
    }
}

private enum SnapshotOutcome: UInt8 {
    case wants = 0
    case installed = 1
    case rejected = 2
}

extension SnapshotReply {
    func writeBody(into buffer: inout ByteBuffer) {
        let (outcome, value): (SnapshotOutcome, UInt64) =
            switch outcome {
            case .wants(let sequence): (.wants, sequence)
            case .installed(let index): (.installed, index.rawValue)
            case .rejected: (.rejected, 0)
            }
        buffer.writeMultipleIntegers(term.rawValue, transfer, outcome.rawValue, value)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(),
            let (transfer, rawOutcome, value) = body.readMultipleIntegers(as: (UInt64, UInt8, UInt64).self)
        else { throw .truncated("snapshot reply") }
        try checkTerm(term)
        let outcome: Outcome
        switch SnapshotOutcome(rawValue: rawOutcome) {
        case .wants:
            guard value >= 1 else { throw .invalid("chunks are numbered from 1") }
            // One past the last chunk.
            try checkCount("chunk number", value, limit: WireLimits.maxSnapshotChunks + 1)
            outcome = .wants(sequence: value)
        case .installed:
            try checkIndex(LogIndex(rawValue: value))
            guard value >= 1 else { throw .invalid("a snapshot's index must be at least 1") }
            outcome = .installed(LogIndex(rawValue: value))
        case .rejected:
            guard value == 0 else { throw .invalid("a refusal must have the value 0") }
            outcome = .rejected
        case nil:
            throw .unknown(field: "snapshot outcome", value: UInt64(rawOutcome))
        }
        self.init(term: term, transfer: transfer, outcome: outcome)
    }
}

/// Announces the transfer of the state machine's state to a follower whose next entry is no longer in the leader's log
/// (Raft §7). It is sent again after a broken connection, and the reply says where to resume.
package struct SnapshotOffer: Equatable, Sendable {
    package var term: Term
    /// Random, a new one for each transfer.
    package var transfer: UInt64
    /// The last entry that the state includes.
    package var index: LogIndex
    package var indexTerm: Term
    /// The approximate size of the state's records, in bytes; used to report progress and to check for disk space.
    package var estimatedBytes: UInt64

    package init(term: Term, transfer: UInt64, index: LogIndex, indexTerm: Term, estimatedBytes: UInt64) {
        self.term = term
        self.transfer = transfer
        self.index = index
        self.indexTerm = indexTerm
        self.estimatedBytes = estimatedBytes
    }
}

/// How the records of a chunk are encoded.
package enum ChunkEncoding: UInt8, Sendable, CaseIterable {
    /// Uncompressed, because compression saves too little.
    case stored = 0
    /// A zlib stream (RFC 1950) for each chunk.
    case zlib = 1
}

/// Some of the records of a snapshot; their layout is in `proto-spec.md`. Chunks are numbered from 1.
package struct SnapshotChunk: Equatable, Sendable {
    package var term: Term
    package var transfer: UInt64
    package var sequence: UInt64
    package var encoding: ChunkEncoding
    /// The size of the records before encoding, in bytes.
    package var rawBytes: UInt32
    /// The CRC-32 of the records before encoding.
    package var rawChecksum: UInt32
    /// The encoded records.
    package var bytes: ByteBuffer

    package init(
        term: Term, transfer: UInt64, sequence: UInt64, encoding: ChunkEncoding, rawBytes: UInt32, rawChecksum: UInt32,
        bytes: ByteBuffer
    ) {
        self.term = term
        self.transfer = transfer
        self.sequence = sequence
        self.encoding = encoding
        self.rawBytes = rawBytes
        self.rawChecksum = rawChecksum
        self.bytes = bytes
    }
}

/// Ends a snapshot, with the totals that the receiver checks before it installs it.
package struct SnapshotEnd: Equatable, Sendable {
    package var term: Term
    package var transfer: UInt64
    package var chunks: UInt64
    package var records: UInt64
    /// The size of all records before encoding, in bytes.
    package var rawBytes: UInt64
    /// The CRC-32 of all records before encoding, chunk after chunk.
    package var checksum: UInt32

    package init(term: Term, transfer: UInt64, chunks: UInt64, records: UInt64, rawBytes: UInt64, checksum: UInt32) {
        self.term = term
        self.transfer = transfer
        self.chunks = chunks
        self.records = records
        self.rawBytes = rawBytes
        self.checksum = checksum
    }
}

/// The receiver's reply to an offer, to chunks and to the end of a snapshot.
package struct SnapshotReply: Equatable, Sendable {
    package enum Outcome: Equatable, Sendable {
        /// The receiver has accepted all chunks before this one and expects it next.
        case wants(sequence: UInt64)
        /// The receiver's log and state hold everything up to this index, durably.
        case installed(LogIndex)
        /// The receiver has aborted the transfer; the leader may offer a new one.
        case rejected
    }

    package var term: Term
    package var transfer: UInt64
    package var outcome: Outcome

    package init(term: Term, transfer: UInt64, outcome: Outcome) {
        self.term = term
        self.transfer = transfer
        self.outcome = outcome
    }
}
