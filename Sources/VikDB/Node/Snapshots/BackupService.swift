import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Streams backups to clients. Only one runs at a time, because each pins memtables and tables and reads the entire
/// state.
struct BackupService {
    private struct Backup {
        let id: UInt64
        let stream: BackupStream
        /// The tick of the last part.
        var usedAt: NodeInstant
    }

    private var current: Backup?
    /// The file that the last backup could not read. The next one tries it first, because some clients can move on to
    /// another node only if they are rejected before the first part.
    private var unreadablePath: String?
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
        isStale: Bool, _ caller: Caller<BackupOutcome>, _ core: inout RaftCore, now: NodeInstant,
        _ replies: inout ReplyBatch
    ) {
        guard current == nil else { return replies.append(.notServed(.backupUnderWay), to: caller) }
        let reader = lanes.engine.snapshotReader()
        guard let term = core.termOfEntry(at: reader.index), term > 0 else {
            return replies.append(.notServed(.notReady("it has no state yet")), to: caller)
        }
        let id = random.next()
        let header = BackupHeader(clusterID: core.clusterID, time: WallClock.now, isStale: isStale)
        let stream = BackupStream(reader, header, term: term, transfer: id, chunkBytes: options.snapshotChunkBytes)
        current = Backup(id: id, stream: stream, usedAt: now)
        events.beginsBackup(at: stream.index)
        sendPart(of: id, to: caller, now: now, &replies)
    }

    mutating func sendPart(
        of id: UInt64, to caller: Caller<BackupOutcome>, now: NodeInstant, _ replies: inout ReplyBatch
    ) {
        guard current?.id == id, let stream = current?.stream else {
            return replies.append(.notServed(.gone), to: caller)
        }
        current?.usedAt = now
        let suspectPath = unreadablePath.take()
        lanes.runRead(.snapshot) { [lanes, index = stream.index] () throws(StorageError) in
            if let suspectPath { try lanes.engine.verifyTable(at: suspectPath) }
            let draft = try stream.next()
            for position in 0..<draft.count {
                lanes.run(.compress) {
                    guard let bytes = draft.encode(position) else { return nil }
                    let part = BackupPart(id: id, bytes: bytes, isLast: draft.isLast)
                    // The backup must end first, because the client may request another one immediately.
                    if part.isLast { return .job(.request(.backupEnded(part, index: index, caller))) }
                    caller.deliver(.part(part, index: index))
                    return nil
                }
            }
            return nil
        } onError: { error in
            .job(.request(.backupFailed(id, error, caller)))
        }
    }

    mutating func fail(
        _ id: UInt64, with error: StorageError, _ caller: Caller<BackupOutcome>, _ replies: inout ReplyBatch
    ) {
        unreadablePath = error.path
        end(id)
        replies.append(.notServed(.notReady("it cannot read its data, so back up another node: \(error)")), to: caller)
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
    mutating func dropIfUnused(isDiskFull: Bool, isRunning: Bool, now: NodeInstant) {
        guard let (id, index, usedAt) = current.map({ ($0.id, $0.stream.index, $0.usedAt) }),
            isDiskFull || !isRunning || usedAt <= now - options.backupTimeout
        else { return }
        if isRunning { events.dropsBackup(at: index, isDiskFull: isDiskFull) }
        end(id)
    }
}
