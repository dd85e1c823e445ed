import VikPlatform
import VikWire

/// The current ``Version``, and the manifest that records every change to it. Used only by the background lane.
///
/// Each change takes the same steps: new tables are written and synced, then their directory is synced, then the edit
/// is appended to the manifest and synced, and only then are the old tables retired. So a crash leaves the version
/// before the edit or the one after it, and at most some orphaned tables, which the next startup removes.
struct VersionSet {
    private(set) var current: Version
    let storage: TableStorage
    private let directory: String
    private let fileSystem: any FileSystem
    private var manifest: Manifest
    /// Tables of an edit whose append failed: the broken manifest may or may not name them.
    private var undecided: [UInt64] = []
    /// Whether the manifest still lists history tables that the version has dropped.
    private var isManifestOutdated = false
    /// Why history tables could not be opened at startup.
    private(set) var historyDamage: [StorageError] = []
    /// The torn or damaged record with which the manifest ended at startup, if any.
    private(set) var droppedRecord: FileDamage?

    /// Recovers the current version from `directory`, or begins with an empty one.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if files that the manifest needs are missing or damaged,
    ///   ``StorageError/incompatible(path:reason:)`` if another version of the engine wrote them, and any file system
    ///   error.
    init(directory: String, fileSystem: any FileSystem, options: EngineOptions) throws(StorageError) {
        self.directory = directory
        self.fileSystem = fileSystem
        try fileSystem.createDirectory(directory)
        // A killed process leaves directory entries and edits that a power failure can still undo. The directory is
        // therefore synced before it is read, and no file is removed until a new manifest holds the old one's state.
        try fileSystem.syncDirectory(directory)
        let listing = try DirectoryListing(directory, fileSystem)
        var metadata = VersionMetadata()
        if let current = try Manifest.current(in: directory, fileSystem) {
            let loaded = try Manifest.load(current, from: directory, fileSystem)
            metadata = loaded.metadata
            if loaded.tornBytes > 0 {
                let path = EngineFile.manifest(current.manifest).path(in: directory)
                droppedRecord = FileDamage(path: path, offset: loaded.end, reason: "no intact record follows")
            }
        } else {
            try listing.checkWithoutCurrent()
        }
        try listing.checkNumbers()
        storage = TableStorage(
            directory: directory, fileSystem: fileSystem, options: options,
            nextNumber: max(metadata.nextFileNumber, listing.nextNumber))
        var tables: [UInt64: Table] = [:]
        for table in metadata.levels.joined() { tables[table.number] = try Table.open(table, in: storage) }
        metadata.addTombstoneCounts(from: tables)
        for history in metadata.history.reversed() where history.until > metadata.oldest {
            do throws(StorageError) {
                tables[history.table.number] = try Table.open(history.table, in: storage)
            } catch  where error.isDamage {
                historyDamage.append(error)
                metadata.dropHistory(before: history.until)
            } catch {
                // The first read tries again.
                tables[history.table.number] = Table(history.table, in: storage)
            }
        }
        let number = storage.takeNumber()
        metadata.setNextFileNumber(storage.nextNumber)
        manifest = try Manifest.create(number: number, for: metadata, in: directory, fileSystem)
        let listed = Set(metadata.allTables.map(\.number))
        // CURRENT.tmp is gone: creating the manifest has renamed it to CURRENT.
        for file in listing.leftovers(tables: listed, manifest: number) where file != .currentTemporary {
            try fileSystem.remove(file.path(in: directory))
        }
        current = Version(metadata, tables)
    }

    /// Makes `edit` durable and makes the resulting version current.
    ///
    /// - Throws: ``StorageError`` if the edit conflicts with the version, a new table cannot be opened, or the edit
    ///   cannot be made durable. The current version stays, but after a failed append a restart may find the new one.
    mutating func apply(_ edit: VersionEdit) throws(StorageError) {
        var tables = openTables
        let new = (edit.added.map(\.table) + edit.addedHistory.map(\.table)).filter { tables[$0.number] == nil }
        var metadata = current.metadata
        do throws(StorageError) {
            if let conflict = metadata.apply(edit) { throw manifestMismatch(conflict) }
            for table in new { tables[table.number] = try readBack(table) }
            if !new.isEmpty { try storage.syncNames() }
        } catch {
            for table in new { storage.discard(table.number) }
            throw error
        }
        do throws(StorageError) {
            try manifest.append(edit)
        } catch {
            undecided += new.map(\.number)
            throw error
        }
        makeCurrent(metadata, tables)
    }

    /// A failed `open` is reported as a read, which can be retried. Otherwise it would look like a failed creation.
    private func readBack(_ table: TableMetadata) throws(StorageError) -> Table {
        do {
            return try Table.open(table, in: storage)
        } catch {
            guard case .io(_, let path, let code) = error, FileDamage(error) != nil else { throw error }
            throw .io(operation: "read", path: path, code: code)
        }
    }

    /// A merge is planned from the key ranges in the manifest. If a table holds other keys, its result does not fit.
    private func manifestMismatch(_ conflict: String) -> StorageError {
        .corrupt(
            path: EngineFile.manifest(manifest.number).path(in: directory), offset: 0,
            reason: "it does not match the tables, since after a change \(conflict); vikdb check names the table")
    }

    /// Drops all history tables without writing anything, because a full disk may have no room for an edit. If the node
    /// restarts before the next one, it finds them missing and does the same.
    mutating func dropHistory() {
        guard let last = current.metadata.history.last else { return }
        var metadata = current.metadata
        metadata.dropHistory(before: last.until)
        makeCurrent(metadata, openTables)
        isManifestOutdated = true
    }

    private var openTables: [UInt64: Table] {
        let tables = current.levels.joined() + current.history.map(\.table)
        return Dictionary(uniqueKeysWithValues: tables.map { ($0.metadata.number, $0) })
    }

    /// Retires those of `tables` that `metadata` does not list.
    private mutating func makeCurrent(_ metadata: VersionMetadata, _ tables: [UInt64: Table]) {
        let listed = Set(metadata.allTables.map(\.number))
        for (number, table) in tables.sorted(by: { $0.key < $1.key }) where !listed.contains(number) { table.retire() }
        current = Version(metadata, tables)
    }

    func verifyManifest(_ fileSystem: any FileSystem) throws(StorageError) {
        try manifest.verify(in: directory, fileSystem)
    }

    /// Replaces the manifest if it has grown too long or is outdated, or if an append has failed.
    ///
    /// - Throws: ``StorageError`` if the new manifest cannot be written or the old one cannot be removed.
    mutating func renewManifestIfNeeded() throws(StorageError) {
        guard manifest.isBroken || manifest.isFull || isManifestOutdated else { return }
        let old = manifest.number
        let number = storage.takeNumber()
        var metadata = current.metadata
        metadata.setNextFileNumber(storage.nextNumber)
        manifest = try Manifest.create(number: number, for: metadata, in: directory, fileSystem)
        isManifestOutdated = false
        try fileSystem.remove(EngineFile.manifest(old).path(in: directory))
        for number in undecided { storage.discard(number) }
        undecided = []
    }
}
