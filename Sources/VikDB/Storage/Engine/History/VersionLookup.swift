import VikPlatform
import VikWire

/// Finds the versions of a key in tables that a job does not read. It keeps their files on the disk, so a job holds it
/// only for one slice.
struct VersionLookup {
    /// Sorted runs, in no particular order.
    private let runs: [[Table]]

    /// - Parameters:
    ///   - includesLiveTables: false to search only history tables.
    ///   - excluded: the numbers of tables not to search.
    init(_ version: Version, includesLiveTables: Bool, excluding excluded: [UInt64] = []) {
        var runs = version.history.filter { !excluded.contains($0.metadata.table.number) }.map { [$0.table] }
        if includesLiveTables {
            runs += version.levels[0].map { [$0] }
            runs += version.levels.dropFirst()
        }
        self.runs = runs
    }

    /// The index of the newest version, up to `bound`, of the same user key as the internal key `key`.
    func newestIndex(of key: UnsafeRawBufferPointer, upTo bound: LogIndex) throws(StorageError) -> LogIndex? {
        let stem = InternalKey.stem(key)
        let hash = Hash64.hash(stem)
        let target = SearchKey(stem: stem, bound: bound)
        var indexes: [LogIndex] = []
        for table in tables(covering: stem) {
            if let index = try table.reader(.waiting).index(of: target, hash: hash) { indexes.append(index) }
        }
        return indexes.max()
    }

    /// The index at which the version with the internal key `key` was overwritten or deleted: that of the oldest newer
    /// version of the same user key. Nil if these tables have none.
    func nextIndex(after key: UnsafeRawBufferPointer) throws(StorageError) -> LogIndex? {
        let stem = InternalKey.stem(key)
        let hash = Hash64.hash(stem)
        let target = SearchKey(stem: stem, bound: InternalKey.index(key))
        var indexes: [LogIndex] = []
        for table in tables(covering: stem) where try table.reader(.waiting).mayContain(hash: hash, .waiting) {
            // Newer versions sort first, so the last entry before `key` is the oldest of them.
            let cursor = TableCursor(table, .once)
            try cursor.seek(before: target.bytes)
            guard cursor.isValid, InternalKey.compareStems(InternalKey.stem(cursor.key), stem) == 0 else { continue }
            indexes.append(InternalKey.index(cursor.key))
        }
        return indexes.min()
    }

    private func tables(covering stem: UnsafeRawBufferPointer) -> [Table] {
        let newest = SearchKey(stem: stem, bound: WireLimits.maxIndex)
        var tables: [Table] = []
        for run in runs {
            let position = run.firstTable(endingNotBefore: newest.bytes)
            if position < run.count, run[position].covers(stem) { tables.append(run[position]) }
        }
        return tables
    }
}
