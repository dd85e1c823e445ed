import Glibc
import VikPlatform
import VikStorage

/// Replaces a store with one that is built beside it. The old one is renamed, never deleted.
///
/// Until the new one is complete, the old one is untouched. During the swap the two directories do not match, so no
/// node starts on them, and ``swap(keepingOldIn:)`` can be repeated.
struct StoreReplacement {
    private static let stagingFolder: String = "recovering"

    /// The log's, and then the tables'.
    private let directories: [String]
    private let fileSystem = PosixFileSystem()

    init(logDirectory: String, tableDirectory: String) {
        directories = [logDirectory, tableDirectory].map(PosixFileSystem().canonicalPath)
    }

    var newLogDirectory: String { Self.path(of: directories[0], in: Self.stagingFolder) }
    var newTableDirectory: String { Self.path(of: directories[1], in: Self.stagingFolder) }

    /// Whether the new store was completed, and the old log has made way for it.
    func isSwapInterrupted() throws(StorageError) -> Bool {
        guard try LockedStore.isIn(newTableDirectory, fileSystem) else { return false }
        guard try fileSystem.exists(newLogDirectory) else { return true }
        return try !LockedStore.isIn(directories[0], fileSystem)
    }

    /// Provides empty directories for the new store, with the owners of the old ones.
    func prepare() throws(StorageError) {
        try discard()
        for (old, new) in zip(directories, [newLogDirectory, newTableDirectory]) {
            var status = stat()
            var parent = stat()
            let exists = try fileSystem.exists(old)
            if exists, stat(old, &status) != 0 || stat(Self.parent(of: old) + "/", &parent) != 0 {
                throw StorageError(operation: "stat", path: old, code: errno)
            }
            guard status.st_dev == parent.st_dev, !directories.contains(where: { $0.hasBytePrefix(old + "/") }) else {
                throw .incompatible(
                    path: old,
                    reason: "cannot be renamed, since it is a mount point or holds the store's other directory: move "
                        + "its files into a subdirectory, and name that in the node's settings")
            }
            try fileSystem.createDirectory(new)
            if exists { lchown(new, status.st_uid, status.st_gid) }
        }
    }

    /// Deletes a new store that has not been put in place.
    func discard() throws(StorageError) {
        // This id goes first, so that a part of the store is never taken for all of it.
        let id = newTableDirectory + "/" + LockedStore.fileName
        if try fileSystem.exists(id) {
            try fileSystem.remove(id)
            try fileSystem.syncDirectory(newTableDirectory)
        }
        for directory in [newTableDirectory, newLogDirectory] where try fileSystem.exists(directory) {
            for name in try fileSystem.list(directory) { try fileSystem.remove(directory + "/" + name) }
            fileSystem.removeIfEmpty(directory)
            fileSystem.removeIfEmpty(Self.parent(of: directory))
        }
    }

    /// - Parameter folder: the name of a new folder beside each old directory.
    /// - Returns: the new paths of the old directories.
    func swap(keepingOldIn folder: String) throws(StorageError) -> [String] {
        var kept: [String] = []
        for (directory, new) in zip(directories, [newLogDirectory, newTableDirectory]) where try fileSystem.exists(new)
        {
            if try fileSystem.exists(directory) {
                let aside = Self.path(of: directory, in: folder)
                try fileSystem.createDirectory(Self.parent(of: aside))
                try fileSystem.replaceFile(at: aside, by: directory)
                kept.append(aside)
            }
            try fileSystem.replaceFile(at: directory, by: new)
            fileSystem.removeIfEmpty(Self.parent(of: new))
        }
        return kept
    }

    /// The shell command with which an operator moves the store into such a folder. It moves only files, because a
    /// directory may be a mount point, or hold the other.
    func command(movingInto folder: String) -> String {
        let commands = directories.map { directory in
            let outer = directories.first { directory.hasBytePrefix($0 + "/") } ?? directory
            let target =
                (Self.path(of: outer, in: folder)
                + String(decoding: directory.utf8.dropFirst(outer.utf8.count), as: UTF8.self)).shellQuoted
            return
                "mkdir -p -m 700 \(target) && find \(directory.shellQuoted) -maxdepth 1 -type f -exec mv -t \(target) {} +"
        }
        // One command, so that a sudo before it covers all of it.
        return "sh -c " + commands.joined(separator: " && ").shellQuoted
    }

    /// One level deeper, where `vikdb check` does not take it for a part of the current store.
    private static func path(of directory: String, in folder: String) -> String {
        let parent = parent(of: directory)
        return parent + "/" + folder + directory.dropFirst(parent.count)
    }

    private static func parent(of path: String) -> String {
        path.fields(separatedBy: "/").dropLast().joined(separator: "/")
    }
}
