import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// An archive in a directory, which must exist.
///
/// If the directory vanishes, or a cluster's folder in it, its disk is probably no longer mounted. Creating either
/// again would put the archive on the disk beneath, so writing and listing fail until it is back.
package final class DirectoryStorage: ArchiveStorage {
    private static let pieceBytes: Int = 1 << 20
    /// A listing has the sizes of this many files, since each costs a request on a network file system.
    private static let maxListedSizes: Int = 20_000

    private let root: String
    private let fileSystem: any FileSystem
    private let isReadOnly: Bool
    /// The clusters' folders that have been seen.
    private let knownFolders: Mutex<Set<String>> = Mutex([])
    /// The files that are being written.
    private let partialFiles: Mutex<Set<String>> = Mutex([])

    package init(_ root: String, fileSystem: any FileSystem, isReadOnly: Bool = false) {
        self.root = root
        self.fileSystem = fileSystem
        self.isReadOnly = isReadOnly
    }

    /// Throws if the root is missing, or if the cluster's folder has existed before and is missing now.
    private func requireMounted(_ clusterFolder: String) throws(ArchiveError) {
        let path = "\(root)/\(clusterFolder)"
        if try exists(path) {
            knownFolders.withLock { _ = $0.insert(clusterFolder) }
            return
        }
        let isNewCluster = !knownFolders.withLock { $0.contains(clusterFolder) }
        if isNewCluster, try exists(root) { return }
        throw .storage("\(path) is gone; mount its disk again, or restart the archiver to begin a new archive")
    }

    private func exists(_ path: String) throws(ArchiveError) -> Bool {
        try translatingErrors { () throws(StorageError) in try fileSystem.exists(path) }
    }

    /// Removes the files that are still being written. It is for a program that is about to exit.
    package func removePartialFiles() {
        for path in partialFiles.withLock({ $0 }) { try? fileSystem.remove(path) }
    }

    package func clusters() throws(ArchiveError) -> [ClusterID] {
        try translatingErrors { () throws(StorageError) in try fileSystem.list(root).compactMap(ClusterID.init) }
    }

    package func list(_ cluster: ClusterID, visit: (String, Int?) -> Void) throws(ArchiveError) {
        var remainingSizes = isReadOnly ? 0 : Self.maxListedSizes
        func visitFile(_ path: String) {
            remainingSizes -= 1
            guard remainingSizes >= 0 else { return visit(path, nil) }
            let size = try? sizes(of: [path])[path]
            visit(path, size)
        }
        var days: [String] = []
        try list(folder: "\(cluster)") { name, isDirectory in
            if ArchiveFile.isDay(name) {
                days.append(name)
            } else if isDirectory != true {
                visitFile("\(cluster)/\(name)")
            }
        }
        // The newest days come first, because their sizes matter most.
        for day in days.sorted(by: >) {
            let folder = "\(cluster)/\(day)"
            try list(folder: folder) { name, isDirectory in
                if isDirectory != true { visitFile("\(folder)/\(name)") }
            }
        }
        try requireMounted("\(cluster)")
    }

    /// Visits each name, and whether it is a directory if that is known. A folder that does not exist is empty.
    private func list(folder: String, visit: (String, Bool?) -> Void) throws(ArchiveError) {
        do throws(StorageError) {
            try fileSystem.list("\(root)/\(folder)", visit: visit)
            // An archiver that was killed after a rename must not count on a name that a power loss takes away.
            if !isReadOnly { try fileSystem.syncDirectory("\(root)/\(folder)") }
        } catch {
            guard error.isNoSuchPath else { throw .storage("\(error)") }
        }
    }

    package func sizes(of paths: [String]) throws(ArchiveError) -> [String: Int] {
        var sizes: [String: Int] = [:]
        for path in paths {
            do throws(StorageError) {
                sizes[path] = Int(clamping: try fileSystem.open("\(root)/\(path)", .read).size())
            } catch {
                guard error.isNoSuchPath else { throw .storage("\(error)") }
            }
        }
        return sizes
    }

    package func open(_ path: String) throws(ArchiveError) -> Bytes {
        let file = try translatingErrors { () throws(StorageError) in try fileSystem.open("\(root)/\(path)", .read) }
        return Self.bytes(of: file)
    }

    package static func bytes(of file: any File) -> Bytes {
        var offset: UInt64 = 0
        return { () throws(ArchiveError) in
            let piece = try translatingErrors { () throws(StorageError) in
                try file.bytes(at: offset, count: Self.pieceBytes)
            }
            offset += UInt64(piece.readableBytes)
            return piece
        }
    }

    package func create(_ path: String, from next: Bytes) throws(ArchiveError) {
        let name = "\(root)/\(path)"
        let partial = name + ArchiveFile.partialSuffix
        let clusterFolder = String(path.prefix { $0 != "/" })
        try requireMounted(clusterFolder)
        partialFiles.withLock { _ = $0.insert(partial) }
        defer { partialFiles.withLock { _ = $0.remove(partial) } }
        let file = try translatingErrors { () throws(StorageError) in
            let folder = String(name[..<name.lastIndex(of: "/")!])
            try fileSystem.createDirectory(folder)
            return try fileSystem.open(partial, .create)
        }
        knownFolders.withLock { _ = $0.insert(clusterFolder) }
        do throws(ArchiveError) {
            var offset: UInt64 = 0
            while case let piece = try next(), piece.readableBytes > 0 {
                try translatingErrors { () throws(StorageError) in
                    try file.write(piece, at: offset)
                    // The disk may be a node's too, whose syncs must not queue behind a whole backup.
                    try file.writeBack(piece.readableBytes, at: offset)
                }
                offset += UInt64(piece.readableBytes)
            }
            try translatingErrors { () throws(StorageError) in
                try file.sync()
                try fileSystem.replaceFile(at: name, by: partial)
            }
        } catch {
            try? fileSystem.remove(partial)
            throw error
        }
    }

    package func remove(_ paths: [String]) throws(ArchiveError) {
        for path in paths.map({ "\(root)/\($0)" }) {
            do throws(StorageError) {
                try fileSystem.remove(path)
            } catch {
                if try exists(path) { throw .storage("\(error)") }
            }
        }
        for folder in Self.dailyFolders(of: paths) { fileSystem.removeIfEmpty("\(root)/\(folder)") }
    }
}

private func translatingErrors<Value>(_ body: () throws(StorageError) -> Value) throws(ArchiveError) -> Value {
    do throws(StorageError) {
        return try body()
    } catch {
        throw .storage("\(error)")
    }
}
