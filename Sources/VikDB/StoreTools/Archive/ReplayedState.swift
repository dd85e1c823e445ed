import NIOCore
import VikNode
import VikPlatform
import VikStorage
import VikWire

/// A cluster's state at one index, rebuilt in an engine of its own from a backup and the entries after it. Used by one
/// thread.
package final class ReplayedState {
    /// Entries are applied in batches of this many, between which flushes and merges run.
    private static let batchEntries: Int = 1_024

    private let engine: Engine
    private let cluster: ClusterID
    /// The newest time of day that the archive has shown, and the reading of the cluster's clock at that point.
    private var label: (time: UnixTime, clock: ClusterTime)
    package private(set) var last: LogPlace

    /// Small enough for any machine, whatever the size of the data.
    package static var engineOptions: EngineOptions {
        var options = EngineOptions()
        options.memtableMaxBytes = 32 << 20
        options.blockCacheBytes = 16 << 20
        options.indexCacheBytes = 16 << 20
        return options
    }

    /// - Parameters:
    ///   - scratch: an empty file system.
    ///   - report: called with the bytes read so far.
    init(
        _ backup: ArchiveFile, in storage: any ArchiveStorage, scratch: any FileSystem, options: EngineOptions,
        report: (UInt64) -> Void
    ) throws(ArchiveError) {
        let engine: Engine
        do throws(StorageError) {
            try scratch.createDirectory("/replay")
            engine = try Engine.open(directory: "/replay", fileSystem: scratch, options: options)
        } catch {
            throw .scratch(error)
        }
        try storage.withBackup(in: backup) { reader throws(BackupError) in try engine.install(&reader, report: report) }
        self.engine = engine
        cluster = backup.cluster
        label = (backup.backupTime!, try Self.clock(of: engine))
        last = backup.last
    }

    /// Applies the entries of `run` that follow this state, up to `index`.
    func apply(_ run: EntryRun, through index: LogIndex) throws(ArchiveError) {
        var batch = [Entry]()
        var previousTerm = run.previous.term
        let lastLabel: Entry? = run.entries.filter { $0.index <= index && $0.timeLabel != nil }.last
        for entry in run.entries.lazy.prefix(while: { $0.index <= index }) {
            defer { previousTerm = entry.term }
            guard entry.index > last.index else { continue }
            // The first entry of a batch must follow the entry that this state ends with.
            if batch.isEmpty, previousTerm != last.term {
                throw .unreachable("the archive has two different entries \(last.index), so it mixes two histories")
            }
            batch.append(entry)
            let time: UnixTime? = entry.index == lastLabel?.index ? entry.timeLabel : nil
            if batch.count == Self.batchEntries || time != nil { try apply(exchange(&batch, with: [])) }
            if let time { label = (time, try Self.clock(of: engine)) }
        }
        try apply(batch)
    }

    private static func clock(of engine: Engine) throws(ArchiveError) -> ClusterTime {
        do throws(StorageError) {
            return try engine.view().clusterTime()
        } catch {
            throw .scratch(error)
        }
    }

    private func apply(_ entries: [Entry]) throws(ArchiveError) {
        guard let newest = entries.last else { return }
        do throws(StorageError) {
            var rest = entries[...]
            while !rest.isEmpty {
                // One call may apply only the first of the entries.
                let appliedCount = try engine.apply(Array(rest)).count
                rest = rest.dropFirst(appliedCount)
                // Nobody watches this engine.
                engine.forgetEffects(through: engine.appliedIndex)
                while let job = engine.takeBackgroundJob(reclaims: false) { try job.run() }
            }
        } catch .incompatible(_, let reason) {
            throw .unreachable("\(reason); it may need a newer vikdb")
        } catch {
            throw .scratch(error)
        }
        last = LogPlace(term: newest.term, index: newest.index)
    }

    package var tokens: TokenTable { engine.stateMachine.tokens.current }

    /// Applies these commands as further entries. The state is then none that the cluster ever had.
    package func apply(_ commands: [TokenCommand]) throws(ArchiveError) {
        for command in commands {
            try apply([Entry(index: last.index + 1, term: last.term, kind: .token, payload: command.encoded())])
        }
    }

    /// What `GET /cluster/state-hash` returns at this index.
    package func stateHash() throws(ArchiveError) -> UInt64 {
        do throws(StorageError) {
            return try engine.view().stateHash()
        } catch {
            throw .scratch(error)
        }
    }

    /// Reads the state as a backup, so that whatever works with a backup file works with any point of an archive.
    package func backupReader() throws(BackupError) -> BackupReader {
        let clock: ClusterTime
        do throws(StorageError) {
            clock = try engine.view().clusterTime()
        } catch {
            throw .storage(error)
        }
        // The clock of an idle cluster goes on without labels.
        let time: UnixTime = label.time.adding(.seconds(clock.duration(since: label.clock).seconds))
        let header = BackupHeader(clusterID: cluster, time: min(time, .latest), isStale: false)
        let stream = BackupStream(
            engine.snapshotReader(), header, term: last.term, transfer: 1,
            chunkBytes: WireLimits.targetSnapshotChunkBytes, compresses: false)
        var isOver = false
        return try BackupReader { () throws(BackupError) in
            guard !isOver else { return ByteBuffer() }
            do throws(StorageError) {
                let draft = try stream.next()
                isOver = draft.isLast
                return (0..<draft.count).compactMap(draft.encode)[0]
            } catch {
                throw .storage(error)
            }
        }
    }
}
