import VikPlatform
import VikWire

/// The state at one applied index, unaffected by later writes (a snapshot in LevelDB). Safe on any thread.
///
/// A view keeps memtables and files alive, so it should be short-lived. It must be released before the directory is
/// opened again, because that removes files that the manifest no longer lists.
package struct EngineView: Sendable {
    package let index: LogIndex
    package let state: ReadState
    /// Key ranges known to be empty at ``index``. There may be others.
    let gaps: KeyGaps

    /// The same view, whose reads throw ``StorageError/wouldWait`` instead of waiting for the disk.
    package var withoutWaiting: EngineView { with(.withoutWaiting) }

    package func with(_ access: TableAccess) -> EngineView {
        let state = ReadState(active: state.active, sealed: state.sealed, version: state.version, access: access)
        return EngineView(index: index, state: state, gaps: gaps)
    }

    /// The same memtables and tables, as of another index up to which they hold all entries.
    package func view(at index: LogIndex) -> EngineView {
        EngineView(index: index, state: state, gaps: KeyGaps())
    }

    /// Whether both views retain the same memtables and tables.
    package func sharesStorage(with other: EngineView) -> Bool {
        state.active === other.state.active && state.version === other.state.version
            && state.sealed.count == other.state.sealed.count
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

    package func get(_ space: KeySpace, _ key: [UInt8]) throws(StorageError) -> StoredValue? {
        let target = SearchKey(space, key, bound: index)
        return try state.find(target)
    }

    /// Hashes the whole state at once; see ``StateHasher``.
    package func stateHash() throws(StorageError) -> UInt64 {
        try stateHasher().next(targetBytes: .max)!
    }

    func stateHasher() -> StateHasher { StateHasher(state, at: index) }
}
