import VikWire

/// The state at one applied index, unaffected by later writes (a snapshot in LevelDB). Safe on any thread.
///
/// A view keeps memtables and files alive, so it should be short-lived. It must be released before the directory is
/// opened again, because that removes files that the manifest no longer lists.
package struct EngineView: Sendable {
    package let index: LogIndex
    let state: ReadState
    /// Key ranges known to be empty at ``index``. There may be others.
    let gaps: KeyGaps

    /// The same view, whose reads throw ``StorageError/wouldWait`` instead of waiting for the disk.
    package var withoutWaiting: EngineView { with(.withoutWaiting) }

    func with(_ access: TableAccess) -> EngineView {
        let state = ReadState(active: state.active, sealed: state.sealed, version: state.version, access: access)
        return EngineView(index: index, state: state, gaps: gaps)
    }

    /// Executes a client's query, which sees only the user space.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. This applies to every read.
    package func execute(_ query: Query) throws(StorageError) -> QueryResult {
        switch query {
        case .get(let key):
            return .value(try value(of: key))
        case .range(let range):
            return .page(try page(range))
        case .stateHash:
            return .stateHash(try stateHash())
        case .changes, .changesWithPrevious, .history, .log: preconditionFailure("the shell handles this query")
        case .listing(let listing): return .listing(try page(listing))
        case .pinned(_, let range): return .page(try page(range))
        case .decide(let transaction, let along):
            // The transaction writes nothing, so the cluster's level does not restrict it.
            var evaluation = TransactionEvaluation(state, at: index + 1, .newest, time: try clock().time)
            let decision = try evaluation.decide(transaction, along)
            return .decided(decision, evaluation.results)
        case .lease(let id): return .lease(try lease(id))
        case .leases(let first, let limit):
            let (leases, next) = try leases(from: first, limit: limit)
            return .leases(leases, next: next)
        case .tokens(let first, let limit):
            let (tokens, next) = try tokens(from: first, limit: limit)
            return .tokens(tokens, next: next)
        }
    }

    /// Walks all replicated keys without ever pausing. Reads tables, so it may block.
    package func cursor() -> VisibleCursor {
        VisibleCursor(state.cursor(), bound: index, maxSkipped: .max)
    }

    /// Like ``cursor()``, but it pauses after stepping over this many tombstones and old versions.
    func cursor(pausingAfter steps: Int) -> VisibleCursor {
        VisibleCursor(state.cursor(), bound: index, maxSkipped: steps)
    }

    /// The sorted runs that a read merges, with all versions of all keys.
    package func runs() -> [Cursor] {
        state.cursors(state.access)
    }

    func get(_ space: KeySpace, _ key: [UInt8]) throws(StorageError) -> StoredValue? {
        let target = SearchKey(space, key, bound: index)
        return try state.find(target)
    }

    /// The stored ``TransactionEffects`` of an entry, or at least their first `valueBytes` bytes.
    func effects(of entry: LogIndex, valueBytes: Int = .max) throws(StorageError) -> StoredValue? {
        let key = withUnsafeBytes(of: entry.rawValue.bigEndian) { Array($0) }
        return try state.find(SearchKey(.effects, key, bound: index, valueBytes: valueBytes))
    }

    /// Whether a full disk has cost the record of an entry's effects.
    package func hasTrimmedEffects(of entry: LogIndex) throws(StorageError) -> Bool {
        try effects(of: entry, valueBytes: TransactionEffects.trimmed.count + 1)?.bytes == TransactionEffects.trimmed
    }

    /// Hashes the whole state at once; see ``StateHasher``.
    package func stateHash() throws(StorageError) -> UInt64 {
        try stateHasher().next(targetBytes: .max)!
    }

    func stateHasher() -> StateHasher { StateHasher(state, at: index) }
}
