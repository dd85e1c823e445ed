import VikPlatform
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
        let lowerTables = version.metadata.levels[plan.outputLevel].filter { lower.contains($0.number) }
        let boundaries: [[UInt8]?] = Self.boundaries(among: lowerTables, options)
        // The first range has no start, and the last one no end.
        ranges = zip([nil] + boundaries, boundaries + [nil]).map { start, end in
            RangeMerge(
                plan, from: start, to: end, in: version, storage, options, effectsFloor: effectsFloor,
                trimsEffects: trimsEffects, isDryRun: isDryRun, history: history())
        }
    }

    /// The stems that divide the output level's tables into runs of about equal size. Each range ends with a partly
    /// filled table, so there are no more of them than full tables.
    private static func boundaries(among tables: [TableMetadata], _ options: EngineOptions) -> [[UInt8]] {
        let totalBytes = tables.fileBytes
        let rangeCount = min(UInt64(options.mergeThreads), totalBytes / options.maxTableBytes)
        var stems: [[UInt8]] = []
        var bytesBefore: UInt64 = 0
        for table in tables {
            let nextRange = UInt64(stems.count + 1)
            guard nextRange < rangeCount else { break }
            // The next range begins with the first table whose middle is at or past the ideal boundary.
            let idealBoundary: UInt64 = totalBytes * nextRange / rangeCount
            let middle: UInt64 = bytesBefore + table.fileBytes / 2
            if bytesBefore > 0, middle >= idealBoundary {
                stems.append(table.smallest.dropLast(InternalKey.trailerBytes))
            }
            bytesBefore += table.fileBytes
        }
        return stems
    }

    var rangeCount: Int { ranges.count }
    /// The uncompressed size of the entries read so far.
    var readBytes: UInt64 { ranges.reduce(0) { $0 + $1.readBytes } }
    /// The part of ``readBytes`` that is still needed.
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
        let reading = max(1, UInt64(options.mergeSliceBytes) / count)
        let writing = max(1, maxBytes / count)
        let errors = ForkJoin.run(unfinished, onThreads: !options.mergesSerially) { range throws(StorageError) in
            try range.runSlice(reading: reading, writingAtMost: writing)
        }
        // A full disk is survivable, so it must not hide another range's failed sync (invariant 23).
        let fatal = errors.first { if case .full = $0 { false } else { true } }
        if let error = fatal ?? errors.first { throw error }
        guard ranges.allSatisfy({ $0.tables != nil }) else { return nil }
        return ranges.flatMap { $0.tables ?? [] }
    }

    /// Removes the new tables. Not to be called once ``runSlice(writingAtMost:)`` has returned them.
    func abandon() {
        for range in ranges {
            range.abandon()
            for table in range.tables ?? [] { storage.discard(table.number) }
        }
    }
}
