import VikPlatform
import VikWire

/// Keeps history in step with the live tables: it completes every manifest edit with the history tables of that edit
/// and the oldest readable state. Used only by the background lane.
struct HistoryKeeper {
    /// An error that is not damage, such as a lack of descriptors, may be transient, so a merge is retried.
    private static let retryDelay: Duration = .seconds(10)
    /// After this many failures in a row the tables are dropped, because the limits cannot wait forever.
    private static let maxFailedMerges: Int = 10

    /// Nil while no history is kept.
    var policy: HistoryPolicy?
    /// Set after a write has failed for lack of space, until a flush or merge succeeds without history.
    var isPaused = false
    /// No merge of history tables begins before this time.
    private(set) var retryTime = UnixTime(seconds: 0)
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
        let reserved = options.space.reserve + UInt64(needed)
        let spare = available - min(available, reserved)
        let growthPerWriter = min(spare, limits.spareBytes) / UInt64(writers.count)
        let currentOldest = max(metadata.oldest, limits.floor)
        // A merge that prunes looks up its versions itself, so the writer need not.
        let checkedBefore: LogIndex = oldest > 0 ? 0 : limits.forgotten
        let tombstoneFloor = metadata.history.reduce(currentOldest) { min($0, $1.first) }
        let slice = HistoryWriter.Slice(
            oldest: max(currentOldest, oldest), maxGrowth: growthPerWriter, lookup: lookup,
            checkedBefore: checkedBefore, tombstoneFloor: tombstoneFloor)
        // A state needs the tables of all key ranges, so once one of them is lost, the others are useless.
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
        // The tables of one edit share their `until`, so that they are dropped together, and after all earlier ones.
        let previousUntil = metadata.history.last?.until ?? 0
        let until = discarded.reduce(previousUntil) { max($0, $1.until) }
        for output in discarded {
            oldest = max(oldest, output.oldest)
            if let table = output.table {
                edit.addedHistory.append(
                    HistoryTable(
                        table: table, first: output.first, until: until, time: policy.timestamp,
                        samples: output.samples))
            } else {
                // These versions were lost, and with them every state that needs one.
                oldest = max(oldest, until)
            }
        }
        let tables = metadata.history.filter { !edit.removed.contains($0.table.number) } + edit.addedHistory
        edit.oldest = policy.oldest(from: oldest, tables.sorted { $0.until < $1.until })
    }

    // MARK: Pruning and combining tables

    /// Whether a merge is under way, or there are too many tables.
    func needsMerge(_ metadata: VersionMetadata) -> Bool {
        if merge != nil { return true }
        guard let policy, policy.limits.now >= retryTime else { return false }
        return metadata.history.count > policy.options.maxTables
    }

    /// Runs one slice of pruning or combining tables.
    ///
    /// - Returns: the edit after the last slice, and the error if the edit drops a table that cannot be read.
    mutating func runMergeSlice(of version: Version) throws(StorageError) -> (VersionEdit?, damage: StorageError?) {
        let metadata = version.metadata
        if let merge {
            let hasAllInputs = merge.inputs.allSatisfy(metadata.history.contains)
            if policy == nil || !hasAllInputs { abandonMerge() }
        }
        if merge == nil { beginMerge(of: version) }
        guard let merge else { return (nil, nil) }
        let others = VersionLookup(version, includesLiveTables: true, excluding: merge.inputs.map(\.table.number))
        try beginSlice([merge.writer], of: metadata, leaving: 0, lookup: others, oldest: merge.plan.oldest ?? 0)
        defer { merge.writer.endSlice() }
        do throws(StorageError) {
            let isFinished = try merge.runSlice(bytes: options.mergeSliceBytes, others: others)
            guard isFinished else { return (nil, nil) }
        } catch {
            abandonMerge()
            guard let edit = edit(after: error, inputs: merge.inputs, metadata) else { return (nil, nil) }
            return (edit, error)
        }
        self.merge = nil
        return (merge.finish(nextFileNumber: storage.nextNumber), nil)
    }

    /// Records that the edit of a merge has been applied.
    mutating func noteMerged() { failedMerges = 0 }

    /// Begins a merge if one is due. Pruning goes first, because it enforces the limits.
    private mutating func beginMerge(of version: Version) {
        guard let policy else { return }
        let plan = policy.pruning(of: version.metadata) ?? policy.combination(of: version.metadata.history)
        guard let plan, let writer = writer() else { return }
        merge = HistoryMerge(plan, of: version, writer)
    }

    /// The edit that drops what a merge could not read; nil if the merge will be retried.
    mutating func edit(after error: StorageError, inputs: [HistoryTable], _ metadata: VersionMetadata) -> VersionEdit? {
        let failedTable = metadata.history.first { storage.path($0.table.number) == error.path }
        failedMerges += 1
        guard failedMerges >= Self.maxFailedMerges else {
            if let policy { retryTime = policy.limits.now.adding(Self.retryDelay) }
            return nil
        }
        failedMerges = 0
        // If the error names no history table, all inputs are dropped.
        let newestDropped = failedTable ?? inputs.last
        return VersionEdit(nextFileNumber: storage.nextNumber, oldest: newestDropped?.until)
    }

    mutating func abandonMerge() { merge.take()?.writer.abandon() }
}
