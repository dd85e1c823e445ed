import VikPlatform
import VikWire

/// Everything that a read has to look at, as of one moment: memtables and a version. Immutable except for the active
/// memtable, in which a view sees only the entries up to its index.
package final class ReadState: Sendable {
    let active: Memtable
    /// Oldest first.
    let sealed: [SealedMemtable]
    let version: Version
    package let access: TableAccess

    init(active: Memtable, sealed: [SealedMemtable], version: Version, access: TableAccess = .waiting) {
        self.access = access
        self.active = active
        self.sealed = sealed
        self.version = version
    }

    /// The newest version of `target`'s key within its bound; nil if there is none, or if it is a tombstone. Searches
    /// from the newest data to the oldest, and stops at the first place that has the key.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged.
    func find(_ target: borrowing SearchKey) throws(StorageError) -> StoredValue? {
        var found = active.find(target)
        for sealed in sealed.reversed() {
            guard case .absent = found else { break }
            found = sealed.memtable.find(target)
        }
        if case .absent = found { found = try version.find(target, access) }
        guard case .found(let value) = found else { return nil }
        return value
    }

    func cursor() -> MergeCursor { cursor(access) }

    func cursor(_ access: TableAccess) -> MergeCursor {
        MergeCursor(cursors(access))
    }

    /// One cursor for each sorted run: each memtable, each level 0 table and each lower level.
    func cursors(_ access: TableAccess) -> [Cursor] {
        let memtables = [MemtableCursor(active)] + sealed.map { MemtableCursor($0.memtable) }
        return memtables + version.cursors(access)
    }

    /// Memory that all memtables use, in bytes.
    var memtableBytes: Int { sealed.reduce(active.bytes) { $0 + $1.memtable.bytes } }

    /// Memory used by the memtables of several states, in bytes. Shared memtables count once.
    static func memtableBytes(of states: [ReadState]) -> Int {
        var counted: Set<ObjectIdentifier> = []
        return states.flatMap { [$0.active] + $0.sealed.map(\.memtable) }
            .reduce(0) { $0 + (counted.insert(ObjectIdentifier($1)).inserted ? $1.bytes : 0) }
    }
}
