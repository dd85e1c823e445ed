import NIOCore
import VikPlatform
import VikWire

/// All work that changes the tables: flushes, merges, and the installation of snapshots. Used only by the background
/// lane; after each job the engine publishes ``version`` and ``status``.
struct TableMaintenance {
    /// The state published to other threads between jobs.
    struct Status {
        /// Whether a merge is in progress or due, or a sweep is unfinished.
        var needsMerge = false
        var needsHistoryMerge = false
        /// See ``HistoryKeeper/retryTime``.
        var historyRetryTime = UnixTime(seconds: 0)
        var isSweeping = false
        var counters = EngineCounters()
        var lastMerge: FinishedMerge?
        var readFailure: MergeFailure?
        /// Whether flushes wait for ``Engine/retryMerges()``.
        var holdsFlushes: Bool = false
    }

    private enum FlushState {
        case working
        /// The last one could not read its new table.
        case held
        case retrying
    }

    let storage: TableStorage
    private let options: EngineOptions
    private var versions: VersionSet
    private var scheduler: MergeScheduler
    private var merge: MergeJob?
    private var history: HistoryKeeper
    private var counters = EngineCounters()
    private var lastMerge: FinishedMerge?
    private var lastFailure: MergeFailure?
    private var flushState: FlushState = .working
    /// See ``Engine/forgetEffects(through:)``.
    var effectsFloor: LogIndex = 0

    /// Opens the tables in `directory`. Throws the same errors as ``VersionSet/init(directory:fileSystem:options:)``.
    init(directory: String, fileSystem: any FileSystem, options: EngineOptions) throws(StorageError) {
        self.options = options
        versions = try VersionSet(directory: directory, fileSystem: fileSystem, options: options)
        storage = versions.storage
        history = HistoryKeeper(storage, options)
        scheduler = MergeScheduler(options)
        scheduler.update(for: versions.current)
    }

    var version: Version { versions.current }

    var status: Status {
        Status(
            needsMerge: merge != nil || scheduler.isSweeping || scheduler.isDue,
            needsHistoryMerge: history.needsMerge(version.metadata), historyRetryTime: history.retryTime,
            isSweeping: scheduler.isSweeping, counters: counters, lastMerge: lastMerge,
            readFailure: scheduler.unreadable.isEmpty && flushState == .working ? nil : lastFailure,
            holdsFlushes: flushState == .held)
    }

    /// See ``Engine/retryMerges()``.
    mutating func retry() {
        scheduler.retryUnreadable()
        if flushState == .held { flushState = .retrying }
    }

    func verifyManifest(_ fileSystem: any FileSystem) throws(StorageError) { try versions.verifyManifest(fileSystem) }

    /// See ``Engine/trimEffects(_:)``.
    mutating func trimEffects(_ isOn: Bool) { scheduler.trimsEffects = isOn }

    private mutating func apply(_ edit: VersionEdit) throws(StorageError) {
        try versions.apply(edit)
        scheduler.update(for: version)
    }

    /// Applies an edit that continues the current state, and with it the history.
    private mutating func apply(_ edit: VersionEdit, discarded: [HistoryWriter.Output]) throws(StorageError) {
        var edit = edit
        history.complete(&edit, of: version.metadata, discarded: discarded)
        try apply(edit)
        counters.historyWrittenBytes += edit.addedHistory.map(\.table).fileBytes
    }

    // MARK: History

    var damageAtStartup: [StorageError] { versions.historyDamage }
    var droppedRecord: FileDamage? { versions.droppedRecord }

    /// - Parameter policy: nil to keep none.
    mutating func setHistoryPolicy(_ policy: HistoryPolicy?) { history.policy = policy }

    /// Drops the history tables that are beyond the limits.
    mutating func trimHistory() throws(StorageError) {
        try versions.renewManifestIfNeeded()
        try apply(VersionEdit(nextFileNumber: storage.nextNumber), discarded: [])
    }

    /// - Returns: why a history table could not be read, if so. It has been dropped.
    mutating func runHistoryMergeSlice() throws(StorageError) -> StorageError? {
        try versions.renewManifestIfNeeded()
        let (edit, damage) = try history.runMergeSlice(of: version)
        guard let edit else { return damage }
        do throws(StorageError) {
            try apply(edit, discarded: [])
        } catch  where error.isFailedReadOfTable {
            // The merge could not read back its new table.
            let inputs: [HistoryTable] = version.metadata.history.filter { edit.removed.contains($0.table.number) }
            guard let drop = history.edit(after: error, inputs: inputs, version.metadata) else { return nil }
            try apply(drop, discarded: [])
            return error
        }
        history.noteMerged()
        return damage
    }

    /// Frees the space of all history after a write has failed for lack of it, and lets the next job run without.
    ///
    /// - Returns: false if history cannot have been the cause.
    mutating func giveUpHistory() -> Bool {
        let spareBytes: UInt64 = history.policy?.limits.spareBytes ?? 0
        let writesHistory = spareBytes > 0 && !history.isPaused
        guard !version.history.isEmpty || writesHistory else { return false }
        history.isPaused = true
        history.abandonMerge()
        for writer in merge?.history ?? [] { writer.abandon() }
        versions.dropHistory()
        return true
    }

    // MARK: Flushes

    /// Writes a sealed memtable as a level 0 table, or only moves the flushed position if it holds no operations.
    ///
    /// - Throws: ``StorageError/full(path:)`` if the table does not fit on the disk; ``StorageError`` if the table or
    ///   the manifest cannot be written.
    mutating func flush(_ sealed: SealedMemtable) throws(StorageError) {
        try versions.renewManifestIfNeeded()
        let historyWriter = history.writer()
        defer { historyWriter?.abandon() }
        try history.beginSlice(
            [historyWriter].compactMap(\.self), of: version.metadata, leaving: sealed.memtable.bytes, lookup: nil)
        let table = try FlushJob(
            memtable: sealed.memtable, storage: storage, trimsEffects: scheduler.trimsEffects, history: historyWriter
        ).run()
        let mergeInputs: [UInt64] = merge.map { $0.plan.upper + $0.plan.lower } ?? []
        var edit = VersionEdit(
            flushed: sealed.last, nextFileNumber: storage.nextNumber, removed: outdatedEffects(except: mergeInputs))
        if let table { edit.added = [VersionEdit.AddedTable(level: 0, table: table)] }
        let discarded = historyWriter?.finish()
        do throws(StorageError) {
            try apply(edit, discarded: [discarded].compactMap(\.self))
        } catch  where error.isFailedReadOfTable {
            flushState = .held
            lastFailure = MergeFailure(error: error, wastedBytes: UInt64(sealed.memtable.bytes))
            throw error
        }
        flushState = .working
        history.isPaused = false
        scheduler.noteFlush()
        counters.flushes += 1
        counters.flushWrittenBytes += table?.fileBytes ?? 0
    }

    // MARK: Merges

    /// Starts a sweep through all levels, or restarts the one in progress.
    mutating func beginSweep(_ cause: MergeCause) {
        scheduler.beginSweep(cause)
    }

    /// Runs one slice of the merge in progress, or of the next one that fits on the disk.
    ///
    /// - Returns: false if a merge is due but does not fit, or has run out of space.
    /// - Throws: ``StorageError/full(path:)`` if the disk fills up; ``StorageError`` if a table or the manifest cannot
    ///   be read or written. The merge is abandoned.
    mutating func runMergeSlice() throws(StorageError) -> Bool {
        try versions.renewManifestIfNeeded()
        // History's space counts as available, because history is dropped as the merge fills the disk.
        let (sum, overflows) = try storage.availableBytes().addingReportingOverflow(version.metadata.historyBytes)
        let available = overflows ? .max : sum
        if merge == nil {
            guard let plan = scheduler.next(available: available, effectsFloor: effectsFloor) else {
                return !scheduler.isDue
            }
            guard !plan.isMove else {
                try move(plan)
                return true
            }
            begin(plan, isDryRun: plan.cause == .space)
        }
        guard let merge else { preconditionFailure("a merge was in progress or has begun") }
        let spare = scheduler.spareBytes(for: merge.plan, available)
        guard spare > 0 || merge.isDryRun else {
            abandonMerge()
            return false
        }
        do throws(StorageError) {
            // Only a rewrite has versions in other live tables between those that it reads.
            let lookup = VersionLookup(version, includesLiveTables: merge.plan.isRewrite)
            try history.beginSlice(
                merge.history, of: version.metadata, leaving: options.mergeSliceBytes, lookup: lookup)
            defer { for writer in merge.history { writer.endSlice() } }
            guard let outputs = try merge.runSlice(writingAtMost: spare) else { return true }
            self.merge = nil
            if merge.isDryRun { try finishDryRun(merge, available) } else { try finish(merge, outputs) }
            return true
        } catch  where error.isFailedReadOfTable || version.table(causing: error, in: storage) != nil {
            // The scheduler must not take this for a lack of space.
            self.merge.take()?.abandon()
            // A merge also reads tables that are not its input: its output, and for a rewrite any other.
            let input: [UInt64] = merge.plan.upper + merge.plan.lower
            let culprit: UInt64? = input.first { storage.path($0) == error.path }
            scheduler.noteUnreadable(culprit.map { [$0] } ?? input)
            lastFailure = MergeFailure(error: error, wastedBytes: merge.readBytes)
            throw error
        } catch {
            abandonMerge()
            throw error
        }
    }

    private mutating func finishDryRun(_ merge: MergeJob, _ available: UInt64) throws(StorageError) {
        scheduler.noteRead(merge.plan)
        guard scheduler.accepts(merge, available) else { return }
        // A table of nothing but garbage is dropped even if no space is left at all.
        if merge.keptBytes == 0 { try finish(merge, []) } else { begin(merge.plan, isDryRun: false) }
    }

    private mutating func begin(_ plan: MergePlan, isDryRun: Bool) {
        merge = MergeJob(
            plan, in: version, storage, options, effectsFloor: effectsFloor, trimsEffects: scheduler.trimsEffects,
            isDryRun: isDryRun, history: history.writer)
        for writer in merge?.history ?? [] where isDryRun { writer.abandon() }
    }

    /// Runs a whole merge, if there is one that fits on the disk.
    mutating func mergeWhatFits() throws(StorageError) {
        repeat { _ = try runMergeSlice() } while merge != nil
    }

    private mutating func move(_ plan: MergePlan) throws(StorageError) {
        let tables = version.metadata.levels[plan.level].filter { plan.upper.contains($0.number) }
        try replace(plan, by: tables, discarded: [])
        counters.moves += 1
    }

    private mutating func finish(_ merge: MergeJob, _ outputs: [TableMetadata]) throws(StorageError) {
        let plan = merge.plan
        let inputBytes = scheduler.inputBytes(of: merge.plan)
        // History may have been enabled since the merge began.
        let unknown = HistoryWriter.Output(until: version.metadata.flushed.index)
        let discarded = merge.history.isEmpty ? [unknown] : merge.history.compactMap { $0.finish() }
        try replace(plan, by: outputs, discarded: discarded)
        history.isPaused = false
        scheduler.noteFinished(plan)
        counters.merges += 1
        if merge.rangeCount > 1 { counters.parallelMerges += 1 }
        counters.mergesByCause[plan.cause, default: 0] += 1
        counters.mergeReadBytes += inputBytes
        counters.mergeWrittenBytes += outputs.fileBytes
        lastMerge = FinishedMerge(
            number: counters.merges, plan: plan, readBytes: inputBytes, tables: outputs.count,
            writtenBytes: outputs.fileBytes)
    }

    private mutating func replace(_ plan: MergePlan, by tables: [TableMetadata], discarded: [HistoryWriter.Output])
        throws(StorageError)
    {
        let merged = plan.upper + plan.lower
        try apply(
            VersionEdit(
                nextFileNumber: storage.nextNumber, removed: merged + outdatedEffects(except: merged),
                added: tables.map { VersionEdit.AddedTable(level: plan.outputLevel, table: $0) }), discarded: discarded)
    }

    /// The tables that contain only the effects of transactions no longer in the log. On level 0, most effects share a
    /// table with keys and are dropped by merges instead.
    private func outdatedEffects(except busy: [UInt64]) -> [UInt64] {
        guard effectsFloor > 0 else { return [] }
        let outdated = version.metadata.levels.joined().filter { table in
            // Effects sort after all other keys, and by index, so the first and the last key decide.
            guard table.smallest[0] == KeySpace.effects.rawValue, !busy.contains(table.number) else { return false }
            let newest = table.largest.withUnsafeBytes { InternalKey.index($0) }
            return newest <= effectsFloor
        }
        return outdated.map(\.number)
    }

    private mutating func abandonMerge() {
        guard let merge = merge.take() else { return }
        merge.abandon()
        scheduler.noteAbandoned(merge.plan)
    }

    // MARK: Snapshots

    /// Replaces all tables with those of `snapshot`, which hold the log up to `position`.
    ///
    /// - Throws: ``StorageError`` if the last table or the manifest cannot be written. The old tables stay.
    mutating func install(_ snapshot: SnapshotWriter, at position: FlushedPosition) throws(StorageError) {
        try versions.renewManifestIfNeeded()
        // If the merge continued, it would bring back the data that is about to be replaced.
        abandonMerge()
        history.abandonMerge()
        scheduler.reset()
        let tables = try snapshot.finish()
        // On the lowest level, the tables never trigger a merge by size, and tombstones merged into them can be
        // dropped.
        let lowest = VersionMetadata.levelCount - 1
        try apply(
            VersionEdit(
                flushed: position, installed: position.index, nextFileNumber: storage.nextNumber,
                removed: version.metadata.levels.joined().map(\.number),
                added: tables.map { VersionEdit.AddedTable(level: lowest, table: $0) }))
        flushState = .working
    }

    /// Keeps all tables and continues after `position`, with some records of the system space replaced.
    ///
    /// - Throws: ``StorageError`` if the table with the records, or the manifest, cannot be written.
    mutating func beginAnew(after position: FlushedPosition, setting records: [(key: [UInt8], value: [UInt8])])
        throws(StorageError)
    {
        try versions.renewManifestIfNeeded()
        let bytes = records.reduce(0) { $0 + $1.key.count + $1.value.count }
        let room = Memtable.roomNeeded(payloadBytes: bytes, operations: records.count)
        let memtable = Memtable(capacity: Memtable.capacity(forRoom: room))
        for (key, value) in records {
            key.withUnsafeBytes { key in
                value.withUnsafeBytes { memtable.insert(.system, key, $0, index: position.index, ordinal: 0) }
            }
        }
        guard let table = try FlushJob(memtable: memtable, storage: storage).run() else {
            preconditionFailure("the memtable has the record")
        }
        try apply(
            VersionEdit(
                flushed: position, installed: position.index, nextFileNumber: storage.nextNumber,
                added: [VersionEdit.AddedTable(level: 0, table: table)]))
    }
}

/// A read that has kept a merge or flush from finishing.
package struct MergeFailure: Equatable, Sendable {
    package let error: StorageError
    /// How much that attempt had read.
    package let wastedBytes: UInt64

    package init(error: StorageError, wastedBytes: UInt64) {
        self.error = error
        self.wastedBytes = wastedBytes
    }
}

extension StorageError {
    /// Whether reading a table went wrong. That includes a new one, whose footer is read before the manifest names it.
    fileprivate var isFailedReadOfTable: Bool {
        switch self {
        case .corrupt(let path, _, _), .io("read", let path, _): path.hasSuffix(".sst")
        default: false
        }
    }
}

extension Version {
    /// The live table that is damaged or unreadable, according to `error`.
    func table(causing error: StorageError, in storage: TableStorage) -> UInt64? {
        switch error {
        case .corrupt, .io: metadata.levels.joined().first { storage.path($0.number) == error.path }?.number
        default: nil
        }
    }
}
