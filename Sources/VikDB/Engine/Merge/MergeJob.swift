import Glibc
import VikWire

/// A merge in progress: reads the tables of a plan, and writes the newest version of each key into new tables. Runs in
/// slices, so that flushes can run in between. Used only by the background lane.
final class MergeJob {
    let plan: MergePlan
    private let cursor: MergeCursor
    /// The tables below the output level. A tombstone must stay while one of them may have its key.
    private let below: [[Table]]
    private let sliceBytes: Int
    /// The effects of transactions up to this log index are no longer needed.
    private let effectsFloor: LogIndex
    private let trimsEffects: Bool
    private var output: MultiTableWriter
    private let stemStorage = UnsafeMutableRawPointer.allocate(byteCount: InternalKey.maxBytes, alignment: 8)
    /// The stem of the last key seen; further versions of it are older.
    private var seen: UnsafeRawBufferPointer
    private var isStarted = false

    init(
        _ plan: MergePlan, in version: Version, _ storage: TableStorage, _ options: EngineOptions,
        effectsFloor: LogIndex, trimsEffects: Bool
    ) {
        self.plan = plan
        let (upper, lower) = (Set(plan.upper), Set(plan.lower))
        let lowerTables = version.levels[plan.outputLevel].filter { lower.contains($0.metadata.number) }
        var cursors: [Cursor] = version.levels[plan.level]
            .filter { upper.contains($0.metadata.number) }
            .map { TableCursor($0, .once) }
        if !lowerTables.isEmpty { cursors.append(LevelCursor(lowerTables, .once)) }
        cursor = MergeCursor(cursors)
        below = Array(version.levels.dropFirst(plan.outputLevel + 1))
        output = MultiTableWriter(storage, maxTableBytes: options.maxTableBytes)
        sliceBytes = options.mergeSliceBytes
        self.effectsFloor = effectsFloor
        self.trimsEffects = trimsEffects
        seen = UnsafeRawBufferPointer(start: stemStorage, count: 0)
    }

    deinit {
        stemStorage.deallocate()
    }

    /// Merges the next slice.
    ///
    /// - Returns: the new tables after the last slice, and nil until then. Their contents are durable, but their
    ///   directory entries are not yet.
    /// - Throws: ``StorageError`` if a table cannot be read or written. The caller must then call ``abandon()``.
    func runSlice() throws(StorageError) -> [TableMetadata]? {
        if !isStarted {
            let first = SearchKey.first()
            try cursor.seek(first.bytes)
            isStarted = true
        }
        var bytes = 0
        while cursor.isValid && bytes < sliceBytes {
            bytes += cursor.key.count + cursor.value.count
            if isNeeded(cursor.key) { try write(cursor.key, cursor.value) }
            try cursor.next()
        }
        return try cursor.isValid ? nil : output.finish()
    }

    /// Size of the new tables so far, in bytes.
    var writtenBytes: UInt64 { output.bytes }

    /// Removes the new tables.
    func abandon() {
        output.abandon()
    }

    private func write(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(StorageError) {
        guard trimsEffects, TransactionEffects.isLarge(key, value) else { return try output.add(key, value) }
        let trimmed = TransactionEffects.trimmed
        try trimmed.span.withUnsafeBytes { mark throws(StorageError) in try output.add(key, mark) }
    }

    private func isNeeded(_ key: UnsafeRawBufferPointer) -> Bool {
        let stem = InternalKey.stem(key)
        if !seen.isEmpty, InternalKey.compareStems(stem, seen) == 0 { return false }
        memcpy(stemStorage, stem.baseAddress!, stem.count)
        seen = UnsafeRawBufferPointer(start: stemStorage, count: stem.count)
        if key[0] == KeySpace.effects.rawValue { return InternalKey.index(key) > effectsFloor }
        return !InternalKey.isDelete(key) || mayExistBelow(key, stem)
    }

    private func mayExistBelow(_ key: UnsafeRawBufferPointer, _ stem: UnsafeRawBufferPointer) -> Bool {
        below.contains { level in
            // Older versions sort after `key`, so a table that ends with one of them is found too.
            let position = level.firstTable(endingNotBefore: key)
            return position < level.count && level[position].covers(stem)
        }
    }
}
