import VikPlatform
import VikWire

/// A position in a sorted run of internal keys that moves in both directions (an iterator in LevelDB). Used by one
/// thread.
///
/// `key` and `value` point into memory that the cursor keeps alive, and are valid until it moves.
///
/// This is a class rather than a protocol because ``MergeCursor`` reads the key of every source on every step: a stored
/// property costs a load, whereas a protocol witness costs a call. Exclusivity checking is off for cursor state because
/// it took half the time of a step. This is safe because only one thread moves a cursor, and calls never re-enter it.
package class Cursor {
    @exclusivity(unchecked) package final var isValid = false
    @exclusivity(unchecked) package final var key = UnsafeRawBufferPointer(start: nil, count: 0)
    @exclusivity(unchecked) package final var value = UnsafeRawBufferPointer(start: nil, count: 0)

    /// Moves to the first key that is not less than `target`.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. This applies to every move.
    package func seek(_ target: UnsafeRawBufferPointer) throws(StorageError) {
        preconditionFailure("every cursor overrides seek")
    }

    /// Moves to the next key. The cursor must be valid.
    package func next() throws(StorageError) {
        preconditionFailure("every cursor overrides next")
    }

    /// Like ``next()``, but may pass over older versions of the current key, if that is faster than visiting them.
    package func skipOlderVersions() throws(StorageError) { try next() }

    /// Moves to the last key that is less than `target`.
    package func seek(before target: UnsafeRawBufferPointer) throws(StorageError) {
        preconditionFailure("every cursor overrides seek")
    }

    /// Moves to the last key.
    package func seekToLast() throws(StorageError) {
        preconditionFailure("every cursor overrides seekToLast")
    }

    /// Moves to the previous key. The cursor must be valid, and becomes invalid before the first key.
    package func previous() throws(StorageError) {
        preconditionFailure("every cursor overrides previous")
    }
}

/// The result of looking up a key in one memtable or table.
package enum Lookup {
    /// There is no visible version; an older memtable or table may have one.
    case absent
    /// The newest visible version is a tombstone.
    case deleted
    /// The newest visible version, copied.
    case found(StoredValue)
}
