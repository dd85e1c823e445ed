import VikPlatform
import VikWire

/// The live tables at one moment. Immutable and safe on any thread. A view retains its version, and with it the files.
///
/// Each view also retains the memtables that existed when it was opened, and a table holds only entries that were
/// applied before it was written. So no view needs an older version of a key from a newer table, and a merge may keep
/// just the newest one.
final class Version: Sendable {
    let metadata: VersionMetadata
    let levels: [[Table]]
    /// Oldest first. Reads of the present never open them.
    let history: [(metadata: HistoryTable, table: Table)]
    /// The same live tables, for views that last long: a dropped history table takes space while a view has it. Nil if
    /// there is no history.
    let withoutHistory: Version?
    private let level0: [Table]
    /// Levels 1 and below, without the empty ones.
    private let sortedLevels: [[Table]]

    /// - Parameter tables: all tables that `metadata` names, by number.
    init(_ metadata: VersionMetadata, _ tables: [UInt64: Table], hasHistory: Bool = true) {
        self.metadata = metadata
        levels = metadata.levels.map { level in level.map { tables[$0.number]! } }
        history = hasHistory ? metadata.history.map { ($0, tables[$0.table.number]!) } : []
        withoutHistory = history.isEmpty ? nil : Version(metadata, tables, hasHistory: false)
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

    /// The live tables whose key ranges include `target`'s key.
    func tables(covering target: borrowing SearchKey) -> [Table] {
        let key = target.bytes
        let stem = InternalKey.stem(target.bytes)
        let sorted = sortedLevels.compactMap { $0.dropFirst($0.firstTable(endingNotBefore: key)).first }
        return (level0 + sorted).filter { $0.covers(stem) }
    }

    /// One cursor for each level 0 table, and one for each lower level that has tables.
    func cursors(_ access: TableAccess) -> [Cursor] {
        level0.map { TableCursor($0, access) }
            + sortedLevels.map { LevelCursor($0, access) }
    }
}
