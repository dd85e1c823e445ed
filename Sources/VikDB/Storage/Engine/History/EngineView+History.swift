import VikPlatform
import VikWire

/// Finds the versions of earlier states, in the memtables, the live tables and the history tables together. The caller
/// must not read a state before ``Engine/oldestIndex(in:)``, because some of its versions may be gone.
extension EngineView {
    /// The same view for the present only, which does not keep history tables on the disk.
    package var withoutHistory: EngineView {
        guard let version = state.version.withoutHistory else { return self }
        let state = ReadState(active: state.active, sealed: state.sealed, version: version, access: state.access)
        return EngineView(index: index, state: state, gaps: gaps)
    }

    /// A cursor over every version of `keys` that the states at `indexes` need. It also visits other keys and versions,
    /// which the caller must skip.
    func versions(of keys: KeyRange, in indexes: ClosedRange<LogIndex>) throws(StorageError) -> MergeCursor {
        let history = state.version.history
            .filter { $0.metadata.until > indexes.lowerBound && $0.metadata.first <= indexes.upperBound }.map(\.table)
        let isSingleKey = keys.end == keys.start + [0]
        guard isSingleKey else {
            return MergeCursor(state.cursors(state.access) + history.map { TableCursor($0, state.access) })
        }
        // For a single key, the filters rule out most tables.
        let target = SearchKey(.user, keys.start, bound: WireLimits.maxIndex)
        let stem = InternalKey.stem(target.bytes)
        let hash = Hash64.hash(stem)
        var cursors: [Cursor] = [MemtableCursor(state.active)] + state.sealed.map { MemtableCursor($0.memtable) }
        let covering = state.version.tables(covering: target) + history.filter { $0.covers(stem) }
        for table in covering {
            guard try table.reader(state.access).mayContain(hash: hash, state.access) else { continue }
            cursors.append(TableCursor(table, state.access))
        }
        // `stem` points into `target`.
        withExtendedLifetime(target) {}
        return MergeCursor(cursors)
    }

    /// The stored value of a user key at `point`; nil if the key did not exist.
    ///
    /// ``ReadState/find(_:)`` stops at the first table that has the key. That is not possible here, because history
    /// tables are not ordered by the age of their versions, so all candidates are merged.
    func findIncludingHistory(_ key: [UInt8], at point: LogIndex) throws(StorageError) -> StoredValue? {
        let cursor = try versions(of: KeyRange(start: key, end: key + [0]), in: point...point)
        let target = SearchKey(.user, key, bound: point)
        try cursor.seek(target.bytes)
        guard cursor.isValid, !InternalKey.isDelete(cursor.key),
            InternalKey.compareStems(InternalKey.stem(cursor.key), InternalKey.stem(target.bytes)) == 0
        else { return nil }
        guard let value = StoredValue(cursor.key, cursor.value) else { throw .damagedRecord("a key's metadata") }
        return value
    }
}
