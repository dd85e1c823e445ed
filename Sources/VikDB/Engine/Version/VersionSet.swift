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
            metadata = try Manifest.load(current, from: directory, fileSystem).metadata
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
        let number = storage.takeNumber()
        precondition(metadata.apply(VersionEdit(nextFileNumber: storage.nextNumber)) == nil)
        manifest = try Manifest.create(number: number, for: metadata, in: directory, fileSystem)
        // CURRENT.tmp is gone: creating the manifest has renamed it to CURRENT.
        for file in listing.leftovers(tables: Set(tables.keys), manifest: number) where file != .currentTemporary {
            try fileSystem.remove(file.path(in: directory))
        }
        current = Version(metadata, tables)
    }

    /// Makes `edit` durable and makes the resulting version current.
    ///
    /// - Throws: ``StorageError`` if a new table cannot be opened or the edit cannot be made durable. The current
    ///   version stays, but after a failed append a restart may find the new one.
    mutating func apply(_ edit: VersionEdit) throws(StorageError) {
        var tables: [UInt64: Table] = [:]
        for table in current.levels.joined() { tables[table.metadata.number] = table }
        let new = edit.added.map(\.table).filter { tables[$0.number] == nil }
        var metadata = current.metadata
        if let reason = metadata.apply(edit) { preconditionFailure("an edit contradicts the version: \(reason)") }
        do throws(StorageError) {
            for table in new { tables[table.number] = try Table.open(table, in: storage) }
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
        let live = Set(metadata.levels.joined().map(\.number))
        for number in edit.removed where !live.contains(number) { tables[number]?.retire() }
        current = Version(metadata, tables.filter { live.contains($0.key) })
    }

    /// Replaces the manifest if it has grown too long, or if an append has failed.
    ///
    /// - Throws: ``StorageError`` if the new manifest cannot be written or the old one cannot be removed.
    mutating func renewManifestIfNeeded() throws(StorageError) {
        guard manifest.isBroken || manifest.isFull else { return }
        let old = manifest.number
        let number = storage.takeNumber()
        var metadata = current.metadata
        precondition(metadata.apply(VersionEdit(nextFileNumber: storage.nextNumber)) == nil)
        manifest = try Manifest.create(number: number, for: metadata, in: directory, fileSystem)
        try fileSystem.remove(EngineFile.manifest(old).path(in: directory))
        for number in undecided { storage.discard(number) }
        undecided = []
    }
}
