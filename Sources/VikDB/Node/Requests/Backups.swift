import NIOCore
import Synchronization
import VikWire

/// The backup that a client is reading from this node. Only one runs at a time, because each pins memtables and tables
/// and reads the entire state.
struct Backups {
    private struct UnderWay {
        let id: UInt64
        let stream: BackupStream
        /// The tick of the last part.
        var usedAt: UInt64
    }

    private var underWay: UnderWay?
    private var random: SplitMix64

    init(seed: UInt64) {
        random = SplitMix64(seed: seed)
    }

    var isUnderWay: Bool { underWay != nil }

    /// An id that is unique among the backups of this and earlier processes.
    mutating func makeID() -> UInt64 { random.next() }

    mutating func begin(_ stream: BackupStream, id: UInt64, now: UInt64) {
        precondition(underWay == nil, "one backup at a time")
        underWay = UnderWay(id: id, stream: stream, usedAt: now)
    }

    /// - Returns: nil if this backup is over.
    mutating func use(_ id: UInt64, now: UInt64) -> BackupStream? {
        guard underWay?.id == id else { return nil }
        underWay?.usedAt = now
        return underWay?.stream
    }

    /// - Returns: the stream, which must be released on a lane because that frees memory and removes files.
    mutating func end(_ id: UInt64) -> BackupStream? {
        guard underWay?.id == id else { return nil }
        return underWay.take()?.stream
    }

    /// Aborts the backup if it has not been read since `tick`, or if memory or disk space is low.
    mutating func drop(unusedSince tick: UInt64, isShort: Bool) -> BackupStream? {
        guard let usedAt = underWay?.usedAt, isShort || usedAt <= tick else { return nil }
        return underWay.take()?.stream
    }
}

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
    package init(_ reader: SnapshotReader, _ header: BackupHeader, term: Term, transfer: UInt64, chunkBytes: Int) {
        index = reader.index
        producer = SnapshotProducer(reader, term: term, transfer: transfer, chunkBytes: chunkBytes)
        var bytes = ByteBuffer()
        header.write(into: &bytes)
        let offer = SnapshotOffer(
            term: term, transfer: transfer, index: reader.index, indexTerm: term,
            estimatedBytes: min(reader.estimatedBytes, WireLimits.maxSnapshotBytes))
        FrameEncoder.write(.snapshotOffer(offer), into: &bytes)
        beginning = Mutex(bytes)
    }

    /// - Throws: ``StorageError`` if a table is unreadable or damaged, in which case the backup cannot continue.
    package func next() throws(StorageError) -> (bytes: ByteBuffer, isLast: Bool) {
        var part = beginning.withLock { $0.take() } ?? ByteBuffer()
        var rawBytes = 0
        while rawBytes < Self.partBytes {
            let raw = try producer.read()
            rawBytes += raw?.readableBytes ?? 0
            switch producer.encode(raw) {
            case .chunk(let chunk): FrameEncoder.write(.snapshotChunk(chunk), into: &part)
            case .end(let end):
                FrameEncoder.write(.snapshotEnd(end), into: &part)
                return (part, true)
            }
        }
        return (part, false)
    }
}
