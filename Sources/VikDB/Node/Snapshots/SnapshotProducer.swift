import NIOCore
import Synchronization
import VikWire

/// Reads and encodes the chunks of one snapshot, in two stages: the next chunk is read while one is compressed. Each
/// stage runs one job at a time.
package final class SnapshotProducer: Sendable {
    package enum Product: Sendable {
        case chunk(SnapshotChunk)
        case end(SnapshotEnd)
    }

    private struct Encoder: ~Copyable {
        var compressor = ChunkCompressor()
        var trials = CompressionTrials()
        var end: SnapshotEnd
    }

    // Never contended, because each stage runs one job at a time.
    private let reader: Mutex<SnapshotReader>
    private let encoder: Mutex<Encoder>
    private let chunkBytes: Int

    init(_ reader: SnapshotReader, term: Term, transfer: UInt64, chunkBytes: Int) {
        self.reader = Mutex(reader)
        self.chunkBytes = chunkBytes
        let end = SnapshotEnd(term: term, transfer: transfer, chunks: 0, records: 0, rawBytes: 0, checksum: 0)
        encoder = Mutex(Encoder(end: end))
    }

    /// Returns the next records; nil after the last. Runs on the read lane.
    func read() throws(StorageError) -> ByteBuffer? {
        try reader.withLock { reader throws(StorageError) in try reader.next(targetBytes: chunkBytes) }
    }

    /// Encodes records as a chunk, and nil as the end of the snapshot. Runs on the snapshot lane.
    func encode(_ raw: ByteBuffer?) -> Product {
        encoder.withLock { encoder in
            guard let raw else {
                encoder.end.records = reader.withLock(\.records)
                return .end(encoder.end)
            }
            let checksum = Checksum.crc32(raw)
            encoder.end.checksum = Checksum.crc32Combine(
                encoder.end.checksum, checksum, secondBytes: raw.readableBytes)
            encoder.end.chunks += 1
            encoder.end.rawBytes += UInt64(raw.readableBytes)
            var compressed: ByteBuffer?
            if encoder.trials.takeTurn() {
                compressed = encoder.compressor.compress(raw)
                encoder.trials.ended(paid: compressed != nil)
            }
            return .chunk(
                SnapshotChunk(
                    term: encoder.end.term, transfer: encoder.end.transfer, sequence: encoder.end.chunks,
                    encoding: compressed == nil ? .stored : .zlib, rawBytes: UInt32(raw.readableBytes),
                    rawChecksum: checksum, bytes: compressed ?? raw))
        }
    }
}

/// Decides which chunks to try to compress. zlib is slowest on incompressible data, so after an unsuccessful attempt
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
