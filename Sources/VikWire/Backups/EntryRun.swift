import NIOCore

/// Consecutive committed entries of one cluster, possibly none: a response of `GET /cluster/log`, or a file of an
/// archive. The layout is in `docs/storage-format.md`.
package struct EntryRun: Equatable, Sendable {
    package static let magic: UInt64 = 0x56_69_6b_44_42_72_75_6e  // "VikDBrun"
    package static let version: UInt32 = 1
    package static let headerBytes: Int = 68
    /// The limit on the entries together, before compression.
    package static let maxBytes: Int = 32 << 20
    /// The header's own checksum, in its last four bytes, covers this many.
    private static let checkedHeaderBytes: Int = headerBytes - MemoryLayout<UInt32>.size
    private static let compressedFlag: UInt32 = 1

    package let clusterID: ClusterID
    /// The entry before the first one.
    package let previous: LogPlace
    /// Its ``Entry/checksum``, if known. A store that was rolled back may reuse an index and term for another entry.
    package let previousChecksum: UInt32?
    package private(set) var last: LogPlace
    private var body = ByteBuffer()

    package init(clusterID: ClusterID, after previous: LogPlace, checksum: UInt32? = nil) {
        previousChecksum = checksum == 0 ? nil : checksum
        self.clusterID = clusterID
        self.previous = previous
        last = previous
    }

    package var isEmpty: Bool { last == previous }
    package var byteCount: Int { body.readableBytes }

    package mutating func append(_ entry: Entry) {
        precondition(entry.index == last.index + 1, "a run has no holes")
        body.writeImmutableBuffer(entry.bytes)
        last = LogPlace(term: entry.term, index: entry.index)
    }

    package mutating func append(contentsOf next: EntryRun) {
        precondition(next.previous == last, "a run has no holes")
        body.writeImmutableBuffer(next.body)
        last = next.last
    }

    /// The entries, which share the run's storage.
    package var entries: some Sequence<Entry> {
        sequence(state: body) { rest in rest.readableBytes == 0 ? nil : try? Entry(from: &rest) }
    }

    /// - Parameter compresses: whether to compress the entries, if that makes them smaller.
    package func write(into buffer: inout ByteBuffer, compresses: Bool) {
        var compressed: ByteBuffer?
        if compresses {
            var compressor = ChunkCompressor()
            compressed = compressor.compress(body)
        }
        let start = buffer.writerIndex
        let stored = compressed ?? body
        buffer.reserveCapacity(minimumWritableBytes: Self.headerBytes + stored.readableBytes)
        buffer.writeMultipleIntegers(
            Self.magic, Self.version, compressed == nil ? 0 : Self.compressedFlag, clusterID.high, clusterID.low,
            previous.index.rawValue, previous.term.rawValue, previousChecksum ?? 0, UInt32(byteCount),
            UInt32(stored.readableBytes),
            Checksum.crc32(stored))
        buffer.writeInteger(Checksum.crc32(buffer.getSlice(at: start, length: Self.checkedHeaderBytes)!))
        buffer.writeImmutableBuffer(stored)
    }

    /// Decodes and verifies all of `buffer`.
    ///
    /// - Throws: `.unknown` if it is something else, or from a later version; any other error if it is damaged.
    package init(from buffer: ByteBuffer) throws(WireError) {
        var rest = buffer
        guard let checked = rest.getSlice(at: rest.readerIndex, length: Self.checkedHeaderBytes),
            let (magic, version, flags, high, low, index, term) = rest.readMultipleIntegers(
                as: (UInt64, UInt32, UInt32, UInt64, UInt64, UInt64, UInt64).self),
            let (previousChecksum, rawBytes, storedBytes, bodyChecksum, checksum) = rest.readMultipleIntegers(
                as: (UInt32, UInt32, UInt32, UInt32, UInt32).self)
        else { throw .truncated("header") }
        guard magic == Self.magic else { throw .unknown(field: "kind of file", value: magic) }
        try Self.check(checked, against: checksum)
        guard version == Self.version else { throw .unknown(field: "archive format", value: UInt64(version)) }
        guard flags & ~Self.compressedFlag == 0 else { throw .unknown(field: "run flags", value: UInt64(flags)) }
        guard rawBytes <= Self.maxBytes else {
            throw .tooLarge(field: "run", value: UInt64(rawBytes), limit: UInt64(Self.maxBytes))
        }
        guard rest.readableBytes >= storedBytes else { throw .truncated("entries") }
        guard rest.readableBytes == storedBytes else { throw .invalid("bytes after the last entry") }
        try Self.check(rest, against: bodyChecksum)
        if flags == Self.compressedFlag {
            var decompressor = ChunkDecompressor()
            rest = try decompressor.decompress(rest, rawBytes: Int(rawBytes))
        }
        guard rest.readableBytes == rawBytes else { throw .invalid("the entries do not have their declared size") }
        let previous = LogPlace(term: Term(rawValue: term), index: LogIndex(rawValue: index))
        try checkIndex(previous.index)
        self.init(clusterID: ClusterID(high: high, low: low), after: previous, checksum: previousChecksum)
        body = rest
        while rest.readableBytes > 0 {
            let entry = try Entry(from: &rest)
            guard entry.index == last.index + 1, entry.term >= last.term else {
                throw .invalid("entry \(entry.index) does not follow entry \(last.index)")
            }
            last = LogPlace(term: entry.term, index: entry.index)
        }
    }

    private static func check(_ bytes: ByteBuffer, against checksum: UInt32) throws(WireError) {
        let found = Checksum.crc32(bytes)
        guard found == checksum else { throw .badChecksum(expected: checksum, found: found) }
    }
}

extension Entry {
    package var checksum: UInt32 { Checksum.crc32(bytes) }
}
