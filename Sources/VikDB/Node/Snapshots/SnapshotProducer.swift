import NIOCore
import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// Produces the chunks of one snapshot, in two stages: one job at a time reads them in order, and any number of jobs
/// compress them.
package final class SnapshotProducer: Sendable {
    package enum Product: Sendable {
        case chunk(SnapshotChunk)
        case end(SnapshotEnd)
    }

    /// The reader, and the totals of what it has read.
    private let source: Mutex<(reader: SnapshotReader, end: SnapshotEnd)>
    private let trials = Mutex(CompressionTrials())
    private let chunkBytes: Int
    private let compresses: Bool

    init(_ reader: SnapshotReader, term: Term, transfer: UInt64, chunkBytes: Int, compresses: Bool = true) {
        self.compresses = compresses
        self.chunkBytes = chunkBytes
        let end = SnapshotEnd(term: term, transfer: transfer, chunks: 0, records: 0, rawBytes: 0, checksum: 0)
        source = Mutex((reader, end))
    }

    /// Returns the next chunk, uncompressed, or the end of the snapshot. May block.
    func read() throws(StorageError) -> Product {
        try source.withLock { source throws(StorageError) in
            guard let raw = try source.reader.next(targetBytes: chunkBytes) else {
                source.end.records = source.reader.records
                return .end(source.end)
            }
            let checksum = Checksum.crc32(raw)
            source.end.checksum = Checksum.crc32Combine(source.end.checksum, checksum, secondBytes: raw.readableBytes)
            source.end.chunks += 1
            source.end.rawBytes += UInt64(raw.readableBytes)
            return .chunk(
                SnapshotChunk(
                    term: source.end.term, transfer: source.end.transfer, sequence: source.end.chunks,
                    encoding: .stored, rawBytes: UInt32(raw.readableBytes), rawChecksum: checksum, bytes: raw))
        }
    }

    /// Returns the chunk unchanged if compression does not pay.
    func compress(_ chunk: SnapshotChunk) -> SnapshotChunk {
        guard compresses, trials.withLock({ $0.takeTurn() }) else { return chunk }
        var compressor = ChunkCompressor()
        let compressed = compressor.compress(chunk.bytes)
        trials.withLock { $0.ended(paid: compressed != nil) }
        guard let compressed else { return chunk }
        return SnapshotChunk(
            term: chunk.term, transfer: chunk.transfer, sequence: chunk.sequence, encoding: .zlib,
            rawBytes: chunk.rawBytes, rawChecksum: chunk.rawChecksum, bytes: compressed)
    }
}

/// Decides which chunks to try to compress. Incompressible data wastes the effort, so after an unsuccessful attempt
/// the next chunks are stored uncompressed, twice as many each time. A successful attempt resets the backoff.
package struct CompressionTrials {
    private static let maxSkips = 32

    private var skips = 0
    private var skipsLeft = 0

    package init() {}

    /// Whether to try to compress the next chunk.
    package mutating func takeTurn() -> Bool {
        guard skipsLeft > 0 else { return true }
        skipsLeft -= 1
        return false
    }

    package mutating func ended(paid: Bool) {
        skips = paid ? 0 : min(max(1, 2 * skips), Self.maxSkips)
        skipsLeft = skips
    }
}
