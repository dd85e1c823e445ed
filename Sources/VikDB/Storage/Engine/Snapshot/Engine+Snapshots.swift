import NIOCore
import Synchronization
import VikPlatform
import VikWire

extension Engine {
    /// Reads the state as of the current applied index, regardless of later entries. Safe on any thread.
    package func snapshotReader() -> SnapshotReader {
        SnapshotReader(view().withoutHistory)
    }

    /// Hashes the state as of the current applied index, regardless of later entries. Safe on any thread.
    package func stateHasher() -> StateHasher {
        view().stateHasher()
    }

    /// Returns a writer for an incoming snapshot at `index`. Safe on any thread; the first record creates the first
    /// file.
    package func snapshotWriter(for index: LogIndex) -> SnapshotWriter {
        SnapshotWriter(index: index, MultiTableWriter(storage, maxTableBytes: options.maxTableBytes))
    }

    /// The log index of the last snapshot installed, 0 if there was none. Equal to the index of ``flushed`` until the
    /// next flush. Safe on any thread.
    package var installedIndex: LogIndex { published.withLock { $0.state.version.metadata.installed } }

    /// Replaces the whole state with `snapshot` in a single manifest edit, so that a crash leaves either the old state
    /// or the new one. Views that are already open keep the old state.
    ///
    /// Runs on the background lane while nothing is applied and no ``BackgroundJob`` runs. No entry up to `position`
    /// may be applied afterwards.
    ///
    /// - Throws: ``StorageError/full(path:)`` if the disk is full: the engine continues with the old state, and the
    ///   snapshot is lost. After any other error the node must stop. In both cases a restart may find the new state.
    package func install(_ snapshot: SnapshotWriter, at position: FlushedPosition) throws(StorageError) {
        precondition(snapshot.index == position.index, "a snapshot is installed at its own index")
        try replaceState(at: position) { maintenance throws(StorageError) in
            try maintenance.install(snapshot, at: position)
        }
    }

    /// Turns the data into the state of a new cluster that continues after `position`. This is a single manifest edit,
    /// so a crash leaves either the old state or the new one. The log must then be reset to follow `position`.
    ///
    /// No node may be running on the store, and all applied entries must have been flushed.
    ///
    /// - Parameters:
    ///   - configuration: the payload of the new cluster's configuration.
    ///   - wasArchived: whether the old cluster is known to have had an archiver, even if the data does not say so.
    /// - Throws: ``StorageError`` if a file cannot be written. The store must then be reopened.
    package func beginAnew(
        after position: FlushedPosition, configuration: ByteBuffer, at time: UnixTime, wasArchived: Bool
    ) throws(StorageError) {
        precondition(flushed.index == appliedIndex, "unflushed entries would be lost")
        let records: [(key: [UInt8], value: [UInt8])] =
            [(RecordFormat.configurationKey, Array(configuration.readableBytesView))]
            + stateMachine.recordsOfNewCluster(at: time, wasArchived: wasArchived)
        try replaceState(at: position) { maintenance throws(StorageError) in
            try maintenance.beginAnew(after: position, setting: records)
        }
    }

    /// Replaces the state with the one that `edit` installs, which is at a later position.
    func replaceState(
        at position: FlushedPosition, _ edit: (inout TableMaintenance) throws(StorageError) -> Void
    ) throws(StorageError) {
        try writer.withLock { writer throws(StorageError) in
            precondition(position.index >= writer.applied.index, "the state never goes back")
            let (version, status) = try maintenance.withLock { maintenance throws(StorageError) in
                try storage.removeObsolete()
                try edit(&maintenance)
                return (maintenance.version, maintenance.status)
            }
            let memtable = Memtable(capacity: options.memtableMaxBytes, pool: arenas)
            let state = ReadState(active: memtable, sealed: [], version: version)
            let view = EngineView(index: position.index, state: state, gaps: KeyGaps())
            try loadRecords(from: view)
            writer = Writer(
                memtable: memtable, applied: position, sealedIndex: position.index, appliedBytes: writer.appliedBytes,
                gaps: KeyGaps(minSteps: options.minGapSteps), stateMachine: writer.stateMachine.withoutRecords)
            let previous = published.withLock { published in
                let previous = published.state
                published.state = state
                published.gaps = KeyGaps(minSteps: options.minGapSteps)
                published.maintenance = status
                // Under the lock, so that no view combines the new state with the old index.
                applied.store(position.index, ordering: .releasing)
                return previous
            }
            tombstoneLimit.store(version.metadata.tombstonesWorthFlushing(options), ordering: .relaxed)
            withExtendedLifetime(previous) {}
            stateMachine.loadRecordsForMetrics(from: view, &writer.stateMachine)
        }
    }
}
