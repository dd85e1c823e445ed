import NIOCore
import Synchronization
import VikPlatform
import VikStorage
import VikWire

/// Writes the state at one index as a backup file, part by part: ``BackupHeader``, then the frames of a snapshot. Keeps
/// the view that it reads. Used by one job of the snapshot lane at a time.
package final class BackupStream: Sendable {
    /// The approximate size of a part, in bytes before compression.
    private static let partBytes = 1 << 20

    package let index: LogIndex
    private let producer: SnapshotProducer
    /// The header and offer, held until they are written to the first part.
    private let beginning: Mutex<ByteBuffer?>

    /// - Parameters:
    ///   - term: the term of the entry at the reader's index.
    ///   - transfer: a random id, so that parts of two backups are never mistaken for a single backup.
    package init(
        _ reader: SnapshotReader, _ header: BackupHeader, term: Term, transfer: UInt64, chunkBytes: Int,
        compresses: Bool = true
    ) {
        index = reader.index
        producer = SnapshotProducer(
            reader, term: term, transfer: transfer, chunkBytes: chunkBytes, compresses: compresses)
        var bytes = ByteBuffer()
        header.write(into: &bytes)
        let offer = SnapshotOffer(
            term: term, transfer: transfer, index: reader.index, indexTerm: term,
            estimatedBytes: min(reader.estimatedBytes, WireLimits.maxSnapshotBytes))
        FrameEncoder.write(.snapshotOffer(offer), into: &bytes)
        beginning = Mutex(bytes)
    }

    /// Reads the next part. May block.
    ///
    /// - Throws: ``StorageError`` if a table is unreadable or damaged, in which case the backup cannot continue.
    package func next() throws(StorageError) -> Draft {
        var products: [SnapshotProducer.Product] = []
        var rawBytes = 0
        var isLast = false
        while rawBytes < Self.partBytes, !isLast {
            let product = try producer.read()
            products.append(product)
            if case .chunk(let chunk) = product { rawBytes += Int(chunk.rawBytes) } else { isLast = true }
        }
        return Draft(products, isLast: isLast, after: beginning.withLock { $0.take() } ?? ByteBuffer(), producer)
    }

    /// A part that is read but not encoded. Its frames can be encoded on several threads at once.
    package final class Draft: Sendable {
        package let isLast: Bool
        private let products: [SnapshotProducer.Product]
        private let beginning: ByteBuffer
        private let producer: SnapshotProducer
        /// The frames encoded so far, by position.
        private let frames = Mutex<[Int: ByteBuffer]>([:])

        fileprivate init(
            _ products: [SnapshotProducer.Product], isLast: Bool, after beginning: ByteBuffer,
            _ producer: SnapshotProducer
        ) {
            self.products = products
            self.isLast = isLast
            self.beginning = beginning
            self.producer = producer
        }

        /// The number of frames; at least one.
        package var count: Int { products.count }

        /// Encodes one frame. Call it once for each position, in any order.
        ///
        /// - Returns: the whole part, if no other frame is missing.
        package func encode(_ position: Int) -> ByteBuffer? {
            var frame = ByteBuffer()
            switch products[position] {
            case .chunk(let chunk): FrameEncoder.write(.snapshotChunk(producer.compress(chunk)), into: &frame)
            case .end(let end): FrameEncoder.write(.snapshotEnd(end), into: &frame)
            }
            return frames.withLock { frames in
                frames[position] = frame
                guard frames.count == count else { return nil }
                var part = beginning
                part.reserveCapacity(minimumWritableBytes: frames.values.reduce(0) { $0 + $1.readableBytes })
                for position in 0..<count { part.writeImmutableBuffer(frames[position]!) }
                return part
            }
        }
    }
}
