import NIOCore
import Synchronization
import VikWire

/// Streams backups to clients. Only one runs at a time, because each pins memtables and tables and reads the entire
/// state.
struct BackupService {
    private struct Backup {
        let id: UInt64
        let stream: BackupStream
        /// The tick of the last part.
        var usedAt: UInt64
    }

    private var current: Backup?
    /// For ids that are unique among the backups of this and earlier processes.
    private var random: SplitMix64
    private let options: NodeOptions
    private let lanes: NodeLanes
    private let events: NodeEvents

    init(options: NodeOptions, lanes: NodeLanes, events: NodeEvents, seed: UInt64) {
        self.options = options
        self.lanes = lanes
        self.events = events
        random = SplitMix64(seed: seed)
    }

    /// Begins a backup of the engine's current state.
    mutating func begin(
        isStale: Bool, _ caller: Caller<BackupOutcome>, _ core: inout RaftCore, now: UInt64, _ replies: inout ReplyBatch
    ) {
        guard current == nil else { return replies.append(.notServed(.backupUnderWay), to: caller) }
        let reader = lanes.engine.snapshotReader()
        guard let term = core.termOfEntry(at: reader.index), term > 0 else {
            return replies.append(.notServed(.notReady("it has no state yet")), to: caller)
        }
        let id = random.next()
        let header = BackupHeader(clusterID: core.clusterID, time: WallClock.seconds, isStale: isStale)
        let stream = BackupStream(reader, header, term: term, transfer: id, chunkBytes: options.snapshotChunkBytes)
        current = Backup(id: id, stream: stream, usedAt: now)
        events.beginsBackup(at: stream.index)
        sendPart(of: id, to: caller, now: now, &replies)
    }

    mutating func sendPart(of id: UInt64, to caller: Caller<BackupOutcome>, now: UInt64, _ replies: inout ReplyBatch) {
        guard current?.id == id, let stream = current?.stream else {
            return replies.append(.notServed(.gone), to: caller)
        }
        current?.usedAt = now
        lanes.run(.snapshot) { () throws(StorageError) in
            do throws(StorageError) {
                let (bytes, isLast) = try stream.next()
                let part = BackupPart(id: id, bytes: bytes, isLast: isLast)
                // The backup must end first, because the client may request another one immediately.
                if isLast { return .backupEnded(part, index: stream.index, caller) }
                caller.deliver(.part(part, index: stream.index))
                return nil
            } catch {
                caller.deliver(.notServed(.failed("\(error)")))
                throw error
            }
        }
    }

    /// Releases the backup's state on a lane, because that frees memory and removes files.
    mutating func end(_ id: UInt64) {
        guard current?.id == id, let stream = current.take()?.stream else { return }
        lanes.run(.snapshot) {
            withExtendedLifetime(stream) {}
            return nil
        }
    }

    /// A backup retains tables that merges have replaced, so it is dropped if the disk is full or its client is gone.
    mutating func dropIfUnused(isDiskFull: Bool, isRunning: Bool, now: UInt64) {
        guard let (id, index, usedAt) = current.map({ ($0.id, $0.stream.index, $0.usedAt) }),
            isDiskFull || !isRunning || usedAt <= now - min(now, UInt64(options.backupTicks))
        else { return }
        if isRunning { events.dropsBackup(at: index, isDiskFull: isDiskFull) }
        end(id)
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
