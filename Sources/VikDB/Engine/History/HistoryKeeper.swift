import VikWire

/// Keeps history in step with the live tables: it completes every manifest edit with the history tables of that edit
/// and the oldest readable state. Used only by the background lane.
struct HistoryKeeper {
    /// Nil while no history is kept.
    var policy: HistoryPolicy?
    /// Set after a write has failed for lack of space, until a flush or merge succeeds without history.
    var isPaused = false
    private var merge: HistoryMerge?
    private let storage: TableStorage
    private let options: EngineOptions

    init(_ storage: TableStorage, _ options: EngineOptions) {
        self.storage = storage
        self.options = options
    }

    /// A writer for a job that begins now; nil while no history is kept.
    func writer(for metadata: VersionMetadata) -> HistoryWriter? {
        policy.map {
            HistoryWriter(storage, oldest: max(metadata.oldest, $0.limits.floor), maxBytes: isPaused ? 0 : $0.maxBytes)
        }
    }

    /// Keeps a job's writers out of the disk reserve, and out of the `needed` bytes that it is about to write.
    func limit(_ writers: [HistoryWriter], leaving needed: Int) throws(StorageError) {
        guard !writers.isEmpty else { return }
        let available = try storage.availableBytes()
        let spare = available - min(available, options.space.reserve + UInt64(needed))
        // A state needs the tables of all ranges.
        let isLost =
            writers.contains(where: \.isAbandoned) || writers.reduce(0) { $0 + $1.fileBytes } > policy?.maxBytes ?? .max
        for writer in writers {
            // It may already hold a value that has been forgotten since.
            if isLost || writer.oldest < policy?.limits.forgotten ?? 0 { writer.abandon() }
            writer.limitGrowth(to: spare / UInt64(writers.count))
        }
    }

    /// Adds history to `edit`, and applies the limits.
    ///
    /// - Parameter discarded: the versions that the edit removes from memtables or live tables.
    func complete(_ edit: inout VersionEdit, of metadata: VersionMetadata, discarded: [HistoryWriter.Output]) {
        guard let policy else {
            for table in discarded.compactMap(\.table) { storage.discard(table.number) }
            return
        }
        var oldest = max(metadata.oldest, edit.oldest ?? 0)
        // The tables of one edit are dropped together.
        let until = discarded.reduce(metadata.history.last?.until ?? 0) { max($0, $1.until) }
        for output in discarded {
            if let table = output.table {
                edit.addedHistory.append(
                    HistoryTable(table: table, first: output.first, until: until, time: policy.limits.now))
            } else {
                oldest = max(oldest, until)
            }
        }
        let tables = metadata.history.filter { !edit.removed.contains($0.table.number) } + edit.addedHistory
        edit.oldest = policy.oldest(from: oldest, tables.sorted { $0.until < $1.until })
    }

    // MARK: Combining tables

    func needsMerge(_ metadata: VersionMetadata) -> Bool {
        merge != nil || policy.map { metadata.history.count > $0.options.maxTables } == true
    }

    /// Runs one slice of combining tables.
    ///
    /// - Returns: the edit after the last slice, and why an input could not be read. If the output could not be
    ///   written, the edit drops the inputs instead.
    mutating func runMergeSlice(of version: Version) throws(StorageError) -> (VersionEdit?, damage: StorageError?) {
        if let merge, policy == nil || !merge.inputs.allSatisfy(version.metadata.history.contains) { abandonMerge() }
        if merge == nil, let run = policy?.tablesToCombine(version.metadata.history),
            let writer = writer(for: version.metadata)
        {
            merge = HistoryMerge(version.history[run], writer)
        }
        guard let merge else { return (nil, nil) }
        try limit([merge.writer], leaving: 0)
        var damage: StorageError?
        do throws(StorageError) {
            guard try merge.runSlice(bytes: options.mergeSliceBytes) else { return (nil, nil) }
        } catch {
            damage = error
            merge.writer.abandon()
        }
        self.merge = nil
        var edit = VersionEdit(nextFileNumber: storage.nextNumber)
        if let output = merge.writer.finish(), let table = output.table {
            edit.removed = merge.inputs.map(\.table.number)
            edit.addedHistory = [
                HistoryTable(table: table, first: output.first, until: merge.last.until, time: merge.last.time)
            ]
        } else {
            edit.oldest = merge.last.until
        }
        return (edit, damage)
    }

    mutating func abandonMerge() { merge.take()?.writer.abandon() }
}
