import NIOCore

/// The type of a log entry's payload.
package enum EntryKind: UInt8, Sendable {
    /// Empty: a new leader's first entry, which commits the entries of earlier terms.
    case noOp = 0
    /// A ``Command``: a client's writes.
    case command = 1
    /// A ``Configuration``: the cluster's identity and members.
    case configuration = 2
    /// A ``Transaction``.
    case transaction = 3
    /// A ``ClockEntry``.
    case clock = 4
    /// A ``LeaseCommand``.
    case lease = 5
    /// A ``CleanupEntry``.
    case cleanup = 6
    /// A ``TokenCommand``.
    case token = 7
    /// A ``HistoryCommand``.
    case history = 8
    /// An ``ArchiveCommand``.
    case archive = 9

    /// Whether applying such an entry requires reading the state.
    package var readsState: Bool {
        switch self {
        case .noOp, .command, .configuration: false
        case .transaction, .clock, .lease, .cleanup, .token, .history, .archive: true
        }
    }

    /// Whether a client can change keys with such an entry.
    package var mayHaveAuthor: Bool { self == .command || self == .transaction || self == .lease }
}

/// One entry of the replicated log: the same bytes on the wire and on disk, encoded once.
///
/// `bytes` is a slice that usually shares its storage with the other entries of its batch.
///
///     offset size
///     0      4    length N of author and payload
///     4      1    kind
///     5      1    flags: 1 = has an author
///     6      2    reserved, 0
///     8      8    term
///     16     8    index
///     24     N    the author's token id (8) if there is one, then the payload
package struct Entry: Sendable, Equatable {
    package static let headerBytes = 24
    package static let authorBytes = 8
    private static let authorFlag: UInt8 = 1

    package let index: LogIndex
    package let term: Term
    package let kind: EntryKind
    private let hasAuthor: Bool
    /// The whole encoding, header and payload, as its readable bytes.
    package let bytes: ByteBuffer

    /// The payload, sharing storage with ``bytes``.
    package var payload: ByteBuffer {
        bytes.getSlice(at: bytes.readerIndex + payloadOffset, length: bytes.readableBytes - payloadOffset)!
    }

    /// The token of the client that wrote the entry, if it is known.
    package var author: TokenID? {
        hasAuthor ? bytes.getInteger(at: bytes.readerIndex + Self.headerBytes).map(TokenID.init(rawValue:)) : nil
    }

    private var payloadOffset: Int { Self.headerBytes + (hasAuthor ? Self.authorBytes : 0) }

    private init(index: LogIndex, term: Term, kind: EntryKind, hasAuthor: Bool, bytes: ByteBuffer) {
        self.hasAuthor = hasAuthor
        self.index = index
        self.term = term
        self.kind = kind
        self.bytes = bytes
    }

    /// Encodes one entry on its own.
    package init(index: LogIndex, term: Term, kind: EntryKind, payload: ByteBuffer = ByteBuffer()) {
        self = Entry.batch(from: index, term: term, kind: kind, payloads: [payload])[0]
    }

    /// Encodes consecutive entries of one kind into one allocation that they share.
    package static func batch(
        from first: LogIndex, term: Term, kind: EntryKind, payloads: [ByteBuffer]
    ) -> [Entry] {
        batch(from: first, term: term, count: payloads.count) { (kind, payloads[$0], 0) }
    }

    /// Encodes consecutive entries into one allocation that they share.
    package static func batch(from first: LogIndex, term: Term, _ proposals: [Proposal]) -> [Entry] {
        batch(from: first, term: term, count: proposals.count) {
            (proposals[$0].kind, proposals[$0].payload, proposals[$0].recordsAuthor ? proposals[$0].stamp.token : 0)
        }
    }

    @inline(__always)
    private static func batch(
        from first: LogIndex, term: Term, count: Int,
        _ content: (Int) -> (kind: EntryKind, payload: ByteBuffer, author: TokenID)
    ) -> [Entry] {
        var byteCount = count * headerBytes
        for position in 0..<count {
            let (_, payload, author) = content(position)
            byteCount += payload.readableBytes + (author == 0 ? 0 : authorBytes)
        }
        var storage = ByteBuffer()
        // One write for all: reserving space field by field costs more than copying a small payload.
        storage.writeWithUnsafeMutableBytes(minimumWritableBytes: byteCount) { space in
            var offset = 0
            for position in 0..<count {
                let (kind, payload, author) = content(position)
                let length = payload.readableBytes + (author == 0 ? 0 : authorBytes)
                precondition(payload.readableBytes <= WireLimits.maxEntryPayloadBytes, "the gateway bounds a payload")
                let entry = UnsafeMutableRawBufferPointer(rebasing: space[offset..<offset + headerBytes + length])
                entry.storeBytes(of: UInt32(length).bigEndian, as: UInt32.self)
                // Kind, flags and reserved.
                let form = UInt32(kind.rawValue) << 24 | UInt32(author == 0 ? 0 : authorFlag) << 16
                entry.storeBytes(of: form.bigEndian, toByteOffset: 4, as: UInt32.self)
                entry.storeBytes(of: term.rawValue.bigEndian, toByteOffset: 8, as: UInt64.self)
                entry.storeBytes(of: (first + position).rawValue.bigEndian, toByteOffset: 16, as: UInt64.self)
                if author != 0 {
                    entry.storeBytes(of: author.rawValue.bigEndian, toByteOffset: headerBytes, as: UInt64.self)
                }
                payload.withUnsafeReadableBytes {
                    UnsafeMutableRawBufferPointer(rebasing: entry[(entry.count - $0.count)...]).copyMemory(from: $0)
                }
                offset += entry.count
            }
            return offset
        }
        // Slice only now: an earlier slice would make every later write copy the storage.
        var entries: [Entry] = []
        entries.reserveCapacity(count)
        for position in 0..<count {
            let (kind, payload, author) = content(position)
            let bytes = storage.readSlice(
                length: headerBytes + payload.readableBytes + (author == 0 ? 0 : authorBytes))!
            entries.append(Entry(index: first + position, term: term, kind: kind, hasAuthor: author != 0, bytes: bytes))
        }
        return entries
    }

    /// Reads one entry from the front of `buffer`; on an error `buffer` is unchanged.
    ///
    /// - Throws: `.unknown` for a kind or flag that this build does not know: a node must never skip an entry that
    ///   others apply. `.truncated`, `.tooLarge` or `.invalid` if the bytes are not a valid entry.
    package init(from buffer: inout ByteBuffer) throws(WireError) {
        let start = buffer.readerIndex
        guard
            let (length, kind, flags, reserved, term, index) = buffer.getMultipleIntegers(
                at: start, as: (UInt32, UInt8, UInt8, UInt16, UInt64, UInt64).self)
        else { throw .truncated("entry header") }
        hasAuthor = flags == Self.authorFlag
        guard length <= WireLimits.maxEntryPayloadBytes + (hasAuthor ? Self.authorBytes : 0) else {
            throw .tooLarge(
                field: "entry payload", value: UInt64(length), limit: UInt64(WireLimits.maxEntryPayloadBytes))
        }
        guard flags == 0 || hasAuthor else { throw .unknown(field: "entry flags", value: UInt64(flags)) }
        guard reserved == 0 else { throw .unknown(field: "entry reserved field", value: UInt64(reserved)) }
        guard let known = EntryKind(rawValue: kind) else {
            throw .unknown(field: "entry kind", value: UInt64(kind))
        }
        guard index > 0, term > 0 else { throw .invalid("entry index and term start at 1") }
        if hasAuthor {
            guard length >= Self.authorBytes,
                let author = buffer.getInteger(at: start + Self.headerBytes).map(TokenID.init(rawValue:))
            else {
                throw .truncated("entry author")
            }
            guard known.mayHaveAuthor, author.isValid else { throw .invalid("an impossible author") }
        }
        guard let bytes = buffer.readSlice(length: Self.headerBytes + Int(length)) else {
            throw .truncated("entry payload")
        }
        self.index = LogIndex(rawValue: index)
        self.term = Term(rawValue: term)
        self.kind = known
        self.bytes = bytes
    }

    /// Checks that ``Command/forEachOperation(in:_:)`` can read the whole payload, without the allocation and reference
    /// counting that a slice would cost.
    func checkCommand() throws(WireError) {
        _ = try bytes.withUnsafeReadableBytes {
            Command.check(UnsafeRawBufferPointer(rebasing: $0[payloadOffset...]))
        }.get()
    }
}

/// What a node must remember besides its log: Raft's persistent state (Raft §5.1), and how far it may apply entries
/// after a restart.
package struct HardState: Equatable, Sendable {
    package var term: Term
    /// The member that this node voted for in `term`, or `.none`.
    package var vote: MemberID
    /// An index known to be committed. It is saved lazily, so it may lag behind but never runs ahead.
    package var commit: LogIndex

    package init(term: Term = 0, vote: MemberID = .none, commit: LogIndex = 0) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }
}

/// Consecutive entries of one term, from `firstIndex` to the next run or the end of the log. Even a log of millions of
/// entries has only a few runs.
package struct TermRun: Equatable, Sendable {
    package var firstIndex: LogIndex
    package var term: Term

    package init(firstIndex: LogIndex, term: Term) {
        self.firstIndex = firstIndex
        self.term = term
    }
}
