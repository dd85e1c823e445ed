import VikPlatform
import VikStorage
import VikWire

/// A store that a command creates or changes while no node may run on it. Its id file has a different name until
/// ``finish()``, so a node rejects to start on it, and the command can be run again if it is interrupted.
///
/// Holds the locks on both directories until it is released. Used by one thread.
package final class UnfinishedStore {
    package let id: StoreID
    package let logDirectory: String
    package let tableDirectory: String
    private let work: LockedStore.Work
    private let fileSystem: any FileSystem
    private let locks: [any FileLock]

    private var directories: [String] { [logDirectory, tableDirectory] }

    private init(
        id: StoreID, _ logDirectory: String, _ tableDirectory: String, _ work: LockedStore.Work,
        _ fileSystem: any FileSystem, _ locks: [any FileLock]
    ) {
        self.id = id
        self.logDirectory = logDirectory
        self.tableDirectory = tableDirectory
        self.work = work
        self.fileSystem = fileSystem
        self.locks = locks
    }

    /// Starts creating a new store, and removes any files left by an interrupted restore.
    ///
    /// - Throws: `.incompatible` if a directory holds anything else, `.locked` if another process uses it, or a file
    ///   system error.
    package static func new(
        logDirectory: String, tableDirectory: String, fileSystem: any FileSystem,
        using generator: inout some RandomNumberGenerator
    ) throws(StorageError) -> UnfinishedStore {
        let directories = [logDirectory, tableDirectory]
        guard fileSystem.canonicalPath(logDirectory) != fileSystem.canonicalPath(tableDirectory) else {
            throw .incompatible(path: logDirectory, reason: "the log and tables need separate directories")
        }
        let work = LockedStore.Work.restore
        var locks: [any FileLock] = []
        for directory in directories {
            try fileSystem.createDirectory(directory)
            locks.append(try fileSystem.lock(directory + "/" + LockedStore.lockName, create: true))
        }
        let ids = try directories.map { directory throws(StorageError) in
            try LockedStore.stored(in: directory, as: work.rawValue, fileSystem)
        }
        for directory in directories {
            // The final rename may already have happened in one of the two directories.
            if let complete = try LockedStore.stored(in: directory, fileSystem) {
                guard ids.contains(complete) else {
                    throw .incompatible(path: directory, reason: "already holds a store")
                }
                try rename(LockedStore.fileName, to: work.rawValue, in: directory, fileSystem)
            }
        }
        for directory in directories { try empty(directory, besides: directories, work, fileSystem) }
        let id = StoreID(using: &generator)
        for directory in directories { try LockedStore.write(id, directory, as: work.rawValue, fileSystem) }
        return UnfinishedStore(id: id, logDirectory, tableDirectory, work, fileSystem, locks)
    }

    /// Removes the files of an interrupted restore, leaving its marker file until last.
    private static func empty(
        _ directory: String, besides directories: [String], _ work: LockedStore.Work, _ fileSystem: any FileSystem
    ) throws(StorageError) {
        let isMarked = try fileSystem.exists(directory + "/" + work.rawValue)
        let contents = try LockedStore.contents(of: directory, besides: directories, fileSystem)
            .filter { $0 != work.rawValue }
        if let other = contents.first(where: { !isMarked || !isStoreFile($0) }) {
            throw notEmpty(directory, other)
        }
        for name in contents { try fileSystem.remove(directory + "/" + name) }
        try fileSystem.syncDirectory(directory)
        if isMarked { try fileSystem.remove(directory + "/" + work.rawValue) }
    }

    static func notEmpty(_ directory: String, _ name: String) -> StorageError {
        .incompatible(path: directory, reason: "is not empty (it has \(name)): a restore needs new directories")
    }

    private static func isStoreFile(_ name: String) -> Bool {
        let name = name.hasSuffix(".tmp") ? String(name.dropLast(4)) : name
        return EngineFile(name: name) != nil || LogSegment.number(fileName: name) != nil
            || name == HardStateFile.fileName
    }

    /// Takes over an existing store. Nothing is changed before ``begin()``.
    ///
    /// - Throws: `.incompatible` if the directories hold no store or two different stores, `.locked` if a node is
    ///   running on it, `.corrupt` if an id is damaged, or a file system error.
    package static func existing(
        logDirectory: String, tableDirectory: String, fileSystem: any FileSystem,
        for work: LockedStore.Work = .recovery
    ) throws(StorageError) -> UnfinishedStore {
        var ids: [StoreID] = []
        var locks: [any FileLock] = []
        for directory in [logDirectory, tableDirectory] {
            var id = try LockedStore.storedOrRetired(in: directory, fileSystem)
            if id == nil { id = try LockedStore.stored(in: directory, as: work.rawValue, fileSystem) }
            guard let id else { throw .incompatible(path: directory, reason: "has no store") }
            ids.append(id)
            locks.append(try fileSystem.lock(directory + "/" + LockedStore.lockName, create: true))
        }
        guard ids[0] == ids[1] else {
            throw .incompatible(path: logDirectory, reason: "belongs to another store than \(tableDirectory)")
        }
        return UnfinishedStore(id: ids[0], logDirectory, tableDirectory, work, fileSystem, locks)
    }

    /// The id of the store that an interrupted restore has left in `directory`; nil if there is none.
    static func restored(_ directory: String, _ fileSystem: any FileSystem) throws(StorageError) -> StoreID? {
        try LockedStore.stored(in: directory, as: LockedStore.Work.restore.rawValue, fileSystem)
    }

    /// Whether an earlier run of the same operation was interrupted.
    package func isBegun() throws(StorageError) -> Bool { try has(work.rawValue) }

    func isRetired() throws(StorageError) -> Bool { try has(LockedStore.retiredName) }

    private func has(_ name: String) throws(StorageError) -> Bool {
        for directory in directories where try fileSystem.exists(directory + "/" + name) { return true }
        return false
    }

    var quarantine: StoreQuarantine { StoreQuarantine(logDirectory: logDirectory, fileSystem: fileSystem) }

    /// Keeps nodes from starting on an existing store.
    package func begin() throws(StorageError) {
        try rename(LockedStore.fileName, to: work.rawValue)
        try rename(LockedStore.retiredName, to: work.rawValue)
        try quarantine.lift()
    }

    /// Marks the store as complete, so that nodes may start on it.
    package func finish() throws(StorageError) {
        try rename(work.rawValue, to: LockedStore.fileName)
    }

    private func rename(_ name: String, to other: String) throws(StorageError) {
        for directory in directories where try fileSystem.exists(directory + "/" + name) {
            try Self.rename(name, to: other, in: directory, fileSystem)
        }
    }

    private static func rename(
        _ name: String, to other: String, in directory: String, _ fileSystem: any FileSystem
    ) throws(StorageError) {
        try fileSystem.replaceFile(at: directory + "/" + other, by: directory + "/" + name)
    }
}
