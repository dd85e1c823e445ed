import VikWire

/// Keeps history in step with the live tables: it completes every manifest edit with the history tables of that edit
/// and the oldest readable state. Used only by the background lane.
struct HistoryKeeper {
    /// An error that is not damage, such as a lack of descriptors, may pass. The limits cannot wait forever, though.
    private static let retrySeconds: UInt64 = 10
    private static let maxFailedMerges: Int = 10

    /// Nil while no history is kept.
    var policy: HistoryPolicy?
    /// Set after a write has failed for lack of space, until a flush or merge succeeds without history.
    var isPaused = false
    /// No merge of history tables begins before this time.
    private(set) var retryTime: UnixTime = UnixTime(seconds: 0)
    private var failedMerges: Int = 0
    private var merge: HistoryMerge?
    private let storage: TableStorage
    private let options: EngineOptions

    init(_ storage: TableStorage, _ options: EngineOptions) {
        self.storage = storage
        self.options = options
    }

    /// A writer for a job that begins now; nil while no history is kept.
    func writer() -> HistoryWriter? {
        guard let policy else { return nil }
        let writer = HistoryWriter(storage, maxBytes: policy.options.maxBytes)
        if isPaused { writer.abandon() }
        return writer
    }

    /// Prepares a job's writers for its next slice. They stay out of the disk reserve, and out of the `needed` bytes
    /// that the job is about to write.
    ///
    /// - Parameters:
    ///   - lookup: the tables with versions that the job does not see; nil for a flush.
    ///   - oldest: the oldest state that the job keeps, if that is later than the current one.
    func beginSlice(
        _ writers: [HistoryWriter], of metadata: VersionMetadata, leaving needed: Int, lookup: VersionLookup?,
        oldest: LogIndex = 0
    ) throws(StorageError) {
        guard !writers.isEmpty else { return }
        let limits = policy?.limits ?? HistoryLimits()
        let available = try storage.availableBytes()
        let spare = available - min(available, options.space.reserve + UInt64(needed))
        let current = max(metadata.oldest, limits.floor)
        let slice = HistoryWriter.Slice(
            oldest: max(current, oldest), maxGrowth: min(spare, limits.spareBytes) / UInt64(writers.count),
            lookup: lookup, checkedBefore: oldest > 0 ? 0 : limits.forgotten,
            tombstoneFloor: metadata.history.reduce(current) { min($0, $1.first) })
        // A state needs the tables of all ranges.
        let writtenBytes = writers.reduce(0) { $0 + $1.fileBytes }
        let isLost = writers.contains(where: \.isAbandoned) || writtenBytes > limits.spareBytes
        for writer in writers {
            if isLost { writer.abandon() }
            writer.begin(slice)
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
            oldest = max(oldest, output.oldest)
            if let table = output.table {
                edit.addedHistory.append(
                    HistoryTable(
                        table: table, first: output.first, until: until, time: policy.limits.now,
                        samples: output.samples))
            } else {
                oldest = max(oldest, until)
            }
        }
        let tables = metadata.history.filter { !edit.removed.contains($0.table.number) } + edit.addedHistory
        edit.oldest = policy.oldest(from: oldest, tables.sorted { $0.until < $1.until })
    }

    // MARK: Pruning and combining tables

    /// Whether a merge is under way, or there are too many tables.
    func needsMerge(_ metadata: VersionMetadata) -> Bool {
        guard let policy, policy.limits.now >= retryTime else { return merge != nil }
        return merge != nil || metadata.history.count > policy.options.maxTables
    }

    /// Runs one slice of pruning or combining tables.
    ///
    /// - Returns: the edit after the last slice, and the error if the edit drops a table that cannot be read.
    mutating func runMergeSlice(of version: Version) throws(StorageError) -> (VersionEdit?, damage: StorageError?) {
        let metadata = version.metadata
        if let merge, policy == nil || !merge.inputs.allSatisfy(metadata.history.contains) { abandonMerge() }
        if merge == nil, let plan = policy?.pruning(of: metadata) ?? policy?.combination(of: metadata.history) {
            merge = writer().map { HistoryMerge(plan, of: version, $0) }
        }
        guard let merge else { return (nil, nil) }
        let others = VersionLookup(version, includesLiveTables: true, excluding: merge.inputs.map(\.table.number))
        try beginSlice([merge.writer], of: metadata, leaving: 0, lookup: others, oldest: merge.plan.oldest ?? 0)
        defer { merge.writer.endSlice() }
        do throws(StorageError) {
            guard try merge.runSlice(bytes: options.mergeSliceBytes, others: others) else { return (nil, nil) }
        } catch {
            abandonMerge()
            let edit = edit(after: error, in: merge, metadata)
            return (edit, edit == nil ? nil : error)
        }
        self.merge = nil
        failedMerges = 0
        return (merge.finish(nextFileNumber: storage.nextNumber), nil)
    }

    /// The edit that drops what a merge could not read; nil if the merge will be retried.
    private mutating func edit(after error: StorageError, in merge: HistoryMerge, _ metadata: VersionMetadata)
        -> VersionEdit?
    {
        let table = metadata.history.first { storage.path($0.table.number) == error.path }
        failedMerges += 1
        guard table != nil && error.isDamage || failedMerges >= Self.maxFailedMerges else {
            retryTime = policy?.limits.now.adding(seconds: Self.retrySeconds) ?? retryTime
            return nil
        }
        failedMerges = 0
        return VersionEdit(nextFileNumber: storage.nextNumber, oldest: (table ?? merge.inputs.last)?.until)
    }

    mutating func abandonMerge() { merge.take()?.writer.abandon() }
}
