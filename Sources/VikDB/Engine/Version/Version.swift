import VikWire

/// The live tables at one moment. Immutable and safe on any thread. A view retains its version, and with it the files.
///
/// Each view also retains the memtables that existed when it was opened, and a table holds only entries that were
/// applied before it was written. So no view needs an older version of a key from a newer table, and a merge may keep
/// just the newest one.
final class Version: Sendable {
    let metadata: VersionMetadata
    let levels: [[Table]]
    private let level0: [Table]
    /// Levels 1 and below, without the empty ones.
    private let sortedLevels: [[Table]]

    /// - Parameter tables: all tables that `metadata` names, by number.
    init(_ metadata: VersionMetadata, _ tables: [UInt64: Table]) {
        self.metadata = metadata
        levels = metadata.levels.map { level in level.map { tables[$0.number]! } }
        level0 = levels[0]
        sortedLevels = levels.dropFirst().filter { !$0.isEmpty }
    }

    /// Finds the newest version of `target`'s key within its bound.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged.
    func find(_ target: borrowing SearchKey, _ access: TableAccess) throws(StorageError) -> Lookup {
        let stem = InternalKey.stem(target.bytes)
        let hash = Hash64.hash(stem)
        // Loop over indices, because iterating over an array retains and releases each element.
        for position in level0.indices where level0[position].covers(stem) {
            let found = try level0[position].reader(access).find(target, hash: hash, access)
            guard case .absent = found else { return found }
        }
        for number in sortedLevels.indices {
            let position = sortedLevels[number].firstTable(endingNotBefore: target.bytes)
            guard position < sortedLevels[number].count, sortedLevels[number][position].covers(stem) else { continue }
            let found = try sortedLevels[number][position].reader(access).find(target, hash: hash, access)
            guard case .absent = found else { return found }
        }
        return .absent
    }

    /// One cursor for each level 0 table, and one for each lower level that has tables.
    func cursors(_ access: TableAccess) -> [Cursor] {
        level0.map { TableCursor($0, access) }
            + sortedLevels.map { LevelCursor($0, access) }
    }
}
