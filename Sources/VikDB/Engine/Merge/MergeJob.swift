import VikWire

/// A merge in progress. It runs in slices, so that flushes can run in between. Used only by the background lane.
///
/// A large merge is divided into key ranges, like RocksDB's subcompactions. Their slices run on a thread each, and all
/// their tables take effect in one edit.
final class MergeJob {
    let plan: MergePlan
    /// A dry run writes nothing. It only counts ``readBytes`` and ``keptBytes``.
    let isDryRun: Bool
    private let ranges: [RangeMerge]
    private let storage: TableStorage
    private let options: EngineOptions

    /// - Parameter history: makes the writer for the versions that one range discards.
    init(
        _ plan: MergePlan, in version: Version, _ storage: TableStorage, _ options: EngineOptions,
        effectsFloor: LogIndex, trimsEffects: Bool, isDryRun: Bool, history: () -> HistoryWriter?
    ) {
        self.plan = plan
        self.isDryRun = isDryRun
        self.storage = storage
        self.options = options
        let lower = Set(plan.lower)
        let boundaries: [[UInt8]?] = Self.boundaries(
            among: version.metadata.levels[plan.outputLevel].filter { lower.contains($0.number) }, options)
        ranges = zip([nil] + boundaries, boundaries + [nil]).map { start, end in
            RangeMerge(
                plan, from: start, to: end, in: version, storage, options, effectsFloor: effectsFloor,
                trimsEffects: trimsEffects, isDryRun: isDryRun, history: history())
        }
    }

    /// The stems that divide the output level's tables into runs of about equal size. Each range ends with a partly
    /// filled table, so there are no more of them than full tables.
    private static func boundaries(among tables: [TableMetadata], _ options: EngineOptions) -> [[UInt8]] {
        let total = tables.fileBytes
        let count = min(UInt64(options.mergeThreads), total / options.maxTableBytes)
        var stems: [[UInt8]] = []
        var before: UInt64 = 0
        for table in tables {
            let next = UInt64(stems.count + 1)
            if next < count, before > 0, before + table.fileBytes / 2 >= total * next / count {
                stems.append(table.smallest.dropLast(InternalKey.trailerBytes))
            }
            before += table.fileBytes
        }
        return stems
    }

    var rangeCount: Int { ranges.count }
    /// The entries so far, and those of them that are still needed, before compression.
    var readBytes: UInt64 { ranges.reduce(0) { $0 + $1.readBytes } }
    var keptBytes: UInt64 { ranges.reduce(0) { $0 + $1.keptBytes } }
    /// Empty if no history was kept when the merge began.
    var history: [HistoryWriter] { ranges.compactMap(\.history) }

    /// Merges the next slice.
    ///
    /// - Parameter maxBytes: the slice ends early once it has written about this much.
    /// - Returns: the new tables after the last slice, and nil until then. Their contents are durable, but their
    ///   directory entries are not yet.
    /// - Throws: ``StorageError`` if a table cannot be read or written. The caller must then call ``abandon()``.
    func runSlice(writingAtMost maxBytes: UInt64) throws(StorageError) -> [TableMetadata]? {
        let unfinished = ranges.filter { $0.tables == nil }
        let count = UInt64(unfinished.count)
        let (reading, writing) = (max(1, UInt64(options.mergeSliceBytes) / count), max(1, maxBytes / count))
        let errors = ForkJoin.run(unfinished, onThreads: !options.mergesSerially) { range throws(StorageError) in
            try range.runSlice(reading: reading, writingAtMost: writing)
        }
        // A full disk is survivable, so it must not hide another range's failed sync (invariant 23).
        let fatal = errors.first { if case .full = $0 { false } else { true } }
        if let error = fatal ?? errors.first { throw error }
        return ranges.allSatisfy { $0.tables != nil } ? ranges.flatMap { $0.tables ?? [] } : nil
    }

    /// Removes the new tables. Not to be called once ``runSlice(writingAtMost:)`` has returned them.
    func abandon() {
        for range in ranges {
            range.abandon()
            for table in range.tables ?? [] { storage.discard(table.number) }
        }
    }
}
