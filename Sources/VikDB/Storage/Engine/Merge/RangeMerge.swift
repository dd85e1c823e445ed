import Glibc
import VikPlatform
import VikWire

/// One key range of a ``MergeJob``: reads the tables of its plan, and writes the newest version of each key into new
/// tables. Used by one thread at a time.
///
/// A *rewrite* stays on its level, and also looks up each key in the tables outside its plan. So it drops what they
/// hide without writing any of them, and its output holds only newest versions, which are correct on any level.
final class RangeMerge {
    /// A dry run writes nothing. It only counts ``readBytes`` and ``keptBytes``.
    private let isDryRun: Bool
    /// The uncompressed size of the entries read so far.
    private(set) var readBytes: UInt64 = 0
    /// The part of ``readBytes`` that is still needed.
    private(set) var keptBytes: UInt64 = 0
    /// Receives the versions that are not needed.
    let history: HistoryWriter?
    /// The new tables, once the last slice has run.
    private(set) var tables: [TableMetadata]?
    /// The stems at which the range begins and before which it ends; nil for no limit.
    private let start: [UInt8]?
    private let end: [UInt8]?
    private let cursor: MergeCursor
    /// The sorted runs that may have other versions of a key, newest first: for a rewrite all others, and otherwise the
    /// levels below the output.
    private let others: [[Table]]
    private let isRewrite: Bool
    /// The effects of transactions up to this log index are no longer needed.
    private let effectsFloor: LogIndex
    private let trimsEffects: Bool
    private var output: MultiTableWriter
    private let stemStorage = UnsafeMutableRawPointer.allocate(byteCount: InternalKey.maxBytes, alignment: 8)
    /// The stem of the last key seen; further versions of it are older.
    private var seen: UnsafeRawBufferPointer
    /// The index of the last version seen.
    private var newer: LogIndex = 0
    private var isStarted = false

    init(
        _ plan: MergePlan, from start: [UInt8]?, to end: [UInt8]?, in version: Version, _ storage: TableStorage,
        _ options: EngineOptions, effectsFloor: LogIndex, trimsEffects: Bool, isDryRun: Bool, history: HistoryWriter?
    ) {
        self.history = history
        self.start = start
        self.end = end
        self.isDryRun = isDryRun
        isRewrite = plan.isRewrite
        let upper = Set(plan.upper)
        let lower = Set(plan.lower)
        let lowerTables = version.levels[plan.outputLevel].filter { lower.contains($0.metadata.number) }
        var cursors: [Cursor] = version.levels[plan.level]
            .filter { upper.contains($0.metadata.number) }
            .map { TableCursor($0, .once) }
        if !lowerTables.isEmpty { cursors.append(LevelCursor(lowerTables, .once)) }
        cursor = MergeCursor(cursors)
        if plan.isRewrite {
            let rest = version.levels.map { $0.filter { !upper.contains($0.metadata.number) } }
            others = rest[0].map { [$0] } + rest.dropFirst().filter { !$0.isEmpty }
        } else {
            others = Array(version.levels.dropFirst(plan.outputLevel + 1))
        }
        if plan.outputLevel == 0, !isDryRun {
            output = MultiTableWriter(forLevel0: storage)
        } else {
            output = MultiTableWriter(storage, maxTableBytes: options.maxTableBytes)
        }
        self.effectsFloor = effectsFloor
        self.trimsEffects = trimsEffects
        seen = UnsafeRawBufferPointer(start: stemStorage, count: 0)
    }

    deinit {
        stemStorage.deallocate()
    }

    /// Merges about `sliceBytes` of input, or less once it has written about `maxBytes`.
    func runSlice(reading sliceBytes: UInt64, writingAtMost maxBytes: UInt64) throws(StorageError) {
        if !isStarted {
            let stem = start ?? [KeySpace.system.rawValue]
            let first = stem.span.withUnsafeBytes { SearchKey(stem: $0, bound: .max) }
            try cursor.seek(first.bytes)
            isStarted = true
        }
        var read: UInt64 = 0
        var kept: UInt64 = 0
        while hasEntry && read < sliceBytes && (kept < maxBytes || isDryRun) {
            let key = cursor.key
            let value = cursor.value
            let overhead = UInt64(key.count) + TableProperties.entryBytes
            read += overhead + UInt64(value.count)
            if try isNeeded(key, value) {
                let writtenValueBytes = try write(key, value)
                kept += overhead + UInt64(writtenValueBytes)
            }
            try cursor.next()
        }
        readBytes += read
        keptBytes += kept
        if !hasEntry { tables = try output.finish() }
    }

    /// Whether the cursor is at an entry before the end of the range.
    private var hasEntry: Bool {
        guard cursor.isValid, let end else { return cursor.isValid }
        return end.withUnsafeBytes { InternalKey.compareStems(InternalKey.stem(cursor.key), $0) < 0 }
    }

    /// Removes the new tables, except for those in ``tables``.
    func abandon() {
        output.abandon()
        history?.abandon()
    }

    /// - Returns: the size of the value as written.
    private func write(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(StorageError) -> Int {
        guard trimsEffects, let trimmed = RecordFormat.trimmedValue(ofKey: key, value) else {
            if !isDryRun { try output.add(key, value) }
            return value.count
        }
        if !isDryRun { try trimmed.span.withUnsafeBytes { mark throws(StorageError) in try output.add(key, mark) } }
        return trimmed.count
    }

    /// Whether the output must keep this version. If not, the version goes to ``history``.
    ///
    /// It must be called once for every entry, in order, because it compares each with the one before.
    private func isNeeded(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(StorageError) -> Bool {
        let stem = InternalKey.stem(key)
        let index = InternalKey.index(key)
        defer { newer = index }
        if !seen.isEmpty, InternalKey.compareStems(stem, seen) == 0 {
            history?.add(key, value, hiddenBy: newer)
            return false
        }
        memcpy(stemStorage, stem.baseAddress!, stem.count)
        seen = UnsafeRawBufferPointer(start: stemStorage, count: stem.count)
        if key[0] == KeySpace.effects.rawValue { return index > effectsFloor }
        if isRewrite, let other = try newestOtherVersion(of: stem) {
            if other > index { history?.add(key, value, hiddenBy: other) }
            // If the other version is older, this one is kept even if it is a tombstone, to go on hiding it.
            return other < index
        }
        guard InternalKey.isDelete(key) else { return true }
        // A tombstone is needed while it may hide something. A rewrite has just found that it does not.
        if !isRewrite, mayExistBelow(key, stem) { return true }
        history?.addTombstone(key, value)
        return false
    }

    /// The index of the newest version of a key in the tables outside the plan.
    private func newestOtherVersion(of stem: UnsafeRawBufferPointer) throws(StorageError) -> LogIndex? {
        // With a higher bound it could equal an index block's separator, and lead to the block before the key.
        let target = SearchKey(stem: stem, bound: WireLimits.maxIndex)
        let hash = Hash64.hash(stem)
        for run in others {
            let position = run.firstTable(endingNotBefore: target.bytes)
            guard position < run.count, run[position].covers(stem) else { continue }
            if let index = try run[position].reader(.waiting).index(of: target, hash: hash) { return index }
        }
        return nil
    }

    /// Whether the key range of a table below the output level includes the key. No table is read.
    private func mayExistBelow(_ key: UnsafeRawBufferPointer, _ stem: UnsafeRawBufferPointer) -> Bool {
        others.contains { level in
            // Older versions sort after `key`, so a table that ends with one of them is found too.
            let position = level.firstTable(endingNotBefore: key)
            return position < level.count && level[position].covers(stem)
        }
    }
}
