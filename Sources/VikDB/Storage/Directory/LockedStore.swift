import NIOCore
import VikPlatform
import VikWire

/// The identity of a store: a log directory and a table directory that belong together, as shown by the random id in
/// both (invariant 7).
///
/// Holds the locks on both directories until it is released.
package final class LockedStore: Sendable {
    /// An offline operation during which no node may start on the store. The id file is renamed for the duration, which
    /// also keeps out builds that predate these operations.
    package enum Work: String, CaseIterable, Sendable {
        case restore = "store-id.restoring"
        case recovery = "store-id.recovering"

        /// What to do if the operation was interrupted.
        var advice: String {
            switch self {
            case .restore: "a restore was interrupted here: run vikdb restore again, or empty the directory"
            case .recovery: "a recovery was interrupted here: run vikdb recover again"
            }
        }
    }

    package let id: StoreID
    private let locks: [any FileLock]

    private init(id: StoreID, locks: [any FileLock]) {
        self.id = id
        self.locks = locks
    }

    /// Locks both directories and reads their id. On the first start it creates the directories and the id.
    ///
    /// Only empty directories get a new id. A member that started with the log or the tables of another store, or
    /// without one of them, would break its promises.
    ///
    /// - Throws: `.locked` if another process uses the store; `.incompatible` if the directories do not belong
    ///   together, if one is not empty but has no id, or if both are the same; `.corrupt` if an id is damaged;
    ///   `.retired` or `.rolledBack` if an earlier run marked the store; or a file system error.
    package static func open(
        walDirectory: String, tableDirectory: String, fileSystem: any FileSystem,
        using generator: inout some RandomNumberGenerator
    ) throws(StorageError) -> LockedStore {
        guard fileSystem.canonicalPath(walDirectory) != fileSystem.canonicalPath(tableDirectory) else {
            throw .incompatible(path: walDirectory, reason: "the log and tables need separate directories")
        }
        let directories = [walDirectory, tableDirectory]
        var locks: [any FileLock] = []
        var ids: [StoreID?] = []
        for directory in directories {
            try fileSystem.createDirectory(directory)
            locks.append(try fileSystem.lock(directory + "/" + lockName, create: true))
            for work in Work.allCases where try fileSystem.exists(directory + "/" + work.rawValue) {
                throw .incompatible(path: directory, reason: work.advice)
            }
            if try fileSystem.exists(directory + "/" + retiredName) {
                throw .retired(
                    path: directory, reason: "this store is retired, since a recovered cluster has replaced its own")
            }
            ids.append(try stored(in: directory, fileSystem))
        }
        try StoreQuarantine(logDirectory: walDirectory, fileSystem: fileSystem).enforce()
        if let id = ids[0], id == ids[1] {
            // A killed process may have left directory entries that are not durable yet.
            for directory in directories { try fileSystem.syncDirectory(directory) }
            return LockedStore(id: id, locks: locks)
        }
        if ids[0] != nil, ids[1] != nil {
            throw .incompatible(
                path: walDirectory, reason: "belongs to another store than \(tableDirectory)")
        }
        for directory in directories {
            if let data = try contents(of: directory, besides: directories, fileSystem).first {
                let lacking = ids[0] == nil ? walDirectory : tableDirectory
                let other = ids[0] == nil ? tableDirectory : walDirectory
                throw .incompatible(
                    path: lacking,
                    reason: "has no store-id, but the store that it forms with \(other) is not new "
                        + "(\(directory)/\(data) exists)")
            }
        }
        let id = ids[0] ?? ids[1] ?? StoreID(using: &generator)
        for (directory, found) in zip(directories, ids) where found == nil {
            try write(id, directory, fileSystem)
        }
        return LockedStore(id: id, locks: locks)
    }

    /// The names in `directory`, whether store files or not, except those that an empty store may contain. One of
    /// `directories`, or a link to it, may be inside the other.
    package static func contents(
        of directory: String, besides directories: [String], _ fileSystem: any FileSystem
    ) throws(StorageError) -> [String] {
        let paths = directories.map { fileSystem.canonicalPath($0) + "/" }
        let path = fileSystem.canonicalPath(directory) + "/"
        return try fileSystem.list(directory).filter { name in
            let place = fileSystem.canonicalPath(path + name) + "/"
            return !ownNames.contains(name) && !paths.contains { $0.hasBytePrefix(place) }
        }
    }

    /// Takes the lock of a directory without changing anything in it. Returns nil if there is no lock file, because no
    /// node has ever run there.
    ///
    /// - Throws: `.locked` if another process uses the directory, or a file system error.
    package static func lock(_ directory: String, _ fileSystem: any FileSystem) throws(StorageError) -> (any FileLock)?
    {
        let path = directory + "/" + lockName
        guard try fileSystem.exists(path) else { return nil }
        return try fileSystem.lock(path, create: false)
    }

    package static let fileName = "store-id"
    /// Earlier builds do not start on it either.
    package static let retiredName: String = "store-id.retired"
    package static let lockName = "lock"
    /// Files that a directory may have and still count as empty, even if it is the root of a volume.
    private static let ownNames = [fileName, fileName + ".tmp", lockName, "lost+found"]
    package static let magic: UInt64 = 0x56_69_6b_44_42_2d_69_64  // "VikDB-id"
    private static let version: UInt32 = 1
    private static let byteCount = 32

    /// - Parameter name: a name other than ``fileName`` keeps nodes from starting on the store.
    package static func write(
        _ id: StoreID, _ directory: String, as name: String = fileName, _ fileSystem: any FileSystem
    ) throws(StorageError) {
        var bytes = ByteBuffer()
        bytes.writeMultipleIntegers(magic, version, id.high, id.low)
        bytes.writeInteger(Checksum.crc32(bytes))
        let path = directory + "/" + name
        let temporary = directory + "/" + fileName + ".tmp"
        try fileSystem.removeIfPresent(temporary)
        let file = try fileSystem.open(temporary, .create)
        try file.write(bytes, at: 0)
        try file.sync()
        try fileSystem.replaceFile(at: path, by: temporary)
    }

    /// Whether `directory` belongs, or once belonged, to a store.
    package static func isIn(_ directory: String, _ fileSystem: any FileSystem) throws(StorageError) -> Bool {
        if try fileSystem.exists(directory + "/" + fileName) { return true }
        return try fileSystem.exists(directory + "/" + retiredName)
    }

    /// Retires or quarantines the store if `failure` calls for that. The evidence may be gone at the next start.
    package static func preventRestart(
        after failure: StorageError, walDirectory: String, tableDirectory: String, fileSystem: any FileSystem
    ) throws(StorageError) {
        switch failure {
        case .retired:
            for directory in [walDirectory, tableDirectory] where try fileSystem.exists(directory + "/" + fileName) {
                try fileSystem.replaceFile(at: directory + "/" + retiredName, by: directory + "/" + fileName)
            }
        case .rolledBack(_, let reason):
            try StoreQuarantine(logDirectory: walDirectory, fileSystem: fileSystem).impose(reason: reason)
        case .io, .full, .locked, .corrupt, .incompatible: break
        }
    }

    /// For tools, which also read a retired store.
    package static func storedOrRetired(in directory: String, _ fileSystem: any FileSystem) throws(StorageError)
        -> StoreID?
    {
        if let id = try stored(in: directory, fileSystem) { return id }
        return try stored(in: directory, as: retiredName, fileSystem)
    }

    /// The id in a directory, or nil if there is none.
    ///
    /// - Throws: The same errors as ``read(_:)``.
    package static func stored(
        in directory: String, as name: String = fileName, _ fileSystem: any FileSystem
    ) throws(StorageError) -> StoreID? {
        let path = directory + "/" + name
        guard try fileSystem.exists(path) else { return nil }
        return try read(try fileSystem.open(path, .read))
    }

    /// - Throws: `.corrupt` if the file is damaged, `.incompatible` if a newer build wrote it, or a file system error.
    package static func read(_ file: any File) throws(StorageError) -> StoreID {
        let path = file.path
        let bytes = try file.bytes(at: 0, count: byteCount)
        guard
            let (magic, version, high, low, checksum) = bytes.getMultipleIntegers(
                at: 0, as: (UInt64, UInt32, UInt64, UInt64, UInt32).self),
            magic == Self.magic, checksum == Checksum.crc32(bytes.getSlice(at: 0, length: byteCount - 4)!)
        else { throw .corrupt(path: path, offset: 0, reason: "the store id does not match its checksum") }
        guard version == Self.version else {
            throw .incompatible(
                path: path, reason: "store format \(version) is not known, this build reads \(Self.version)")
        }
        return StoreID(high: high, low: low)
    }
}
