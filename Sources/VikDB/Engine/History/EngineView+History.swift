import VikWire

/// Reads earlier states, from the memtables, the live tables and the history tables together. The caller must not ask
/// for one before ``Engine/oldestIndex(in:)``.
extension EngineView {
    /// The same view for the present only, which does not keep history tables on the disk.
    var withoutHistory: EngineView {
        guard let version = state.version.withoutHistory else { return self }
        let state = ReadState(active: state.active, sealed: state.sealed, version: version, access: state.access)
        return EngineView(index: index, state: state, gaps: gaps)
    }

    /// All versions of `keys` that the states at `indexes` consist of, among others.
    func versions(of keys: KeyRange, in indexes: ClosedRange<LogIndex>) throws(StorageError) -> MergeCursor {
        let history = state.version.history
            .filter { $0.metadata.until > indexes.lowerBound && $0.metadata.first <= indexes.upperBound }.map(\.table)
        guard keys.end == keys.start + [0] else {
            return MergeCursor(state.cursors(state.access) + history.map { TableCursor($0, state.access) })
        }
        // For a single key, the filters rule out most tables.
        let target = SearchKey(.user, keys.start, bound: WireLimits.maxIndex)
        let stem = InternalKey.stem(target.bytes)
        let hash = Hash64.hash(stem)
        var cursors: [Cursor] = [MemtableCursor(state.active)] + state.sealed.map { MemtableCursor($0.memtable) }
        for table in state.version.tables(covering: target) + history.filter({ $0.covers(stem) })
        where try table.reader(state.access).mayContain(hash: hash, state.access) {
            cursors.append(TableCursor(table, state.access))
        }
        withExtendedLifetime(target) {}
        return MergeCursor(cursors)
    }

    /// The key as it was, without its TTL.
    func get(_ key: [UInt8], at point: LogIndex) throws(StorageError) -> StoredValue? {
        let cursor = try versions(of: KeyRange(start: key, end: key + [0]), in: point...point)
        let target = SearchKey(.user, key, bound: point)
        try cursor.seek(target.bytes)
        guard cursor.isValid, !InternalKey.isDelete(cursor.key),
            InternalKey.compareStems(InternalKey.stem(cursor.key), InternalKey.stem(target.bytes)) == 0
        else { return nil }
        guard var value = StoredValue(cursor.key, cursor.value) else { throw .damagedRecord("a key's metadata") }
        if case .at = value.expiration { value.expiration = nil }
        return value
    }

    /// The keys as they were, without their TTLs.
    func page(_ query: RangeQuery, at point: LogIndex) throws(StorageError) -> RangePage {
        let runs = try versions(of: KeyRange(start: query.start, end: query.end), in: point...point)
        var page = try view(at: point).page(query, from: runs)
        for position in page.items.indices {
            if case .at = page.items[position].metadata.expiration { page.items[position].metadata.expiration = nil }
        }
        return page
    }
}
