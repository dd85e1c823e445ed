import NIOCore
import VikWire

/// An archive in a directory, which must exist. If it vanishes, its disk is probably no longer mounted, and a new
/// directory would put the archive on the wrong one.
package struct DirectoryStorage: ArchiveStorage {
    private static let pieceBytes: Int = 1 << 20

    private let root: String
    private let fileSystem: any FileSystem
    private let isReadOnly: Bool

    package init(_ root: String, fileSystem: any FileSystem, isReadOnly: Bool = false) {
        self.root = root
        self.fileSystem = fileSystem
        self.isReadOnly = isReadOnly
    }

    private func requireRoot() throws(ArchiveError) {
        guard !fileSystem.exists(root) else { return }
        throw .storage("\(root) no longer exists; mount its disk again, or create the directory to begin a new archive")
    }

    package func clusters() throws(ArchiveError) -> [ClusterID] {
        try translatingErrors { () throws(StorageError) in try fileSystem.list(root).compactMap(ClusterID.init) }
    }

    package func list(_ cluster: ClusterID, visit: (String) -> Void) throws(ArchiveError) {
        var days: [String] = []
        try list(folder: "\(cluster)") { name, isDirectory in
            if ArchiveFile.isDay(name) {
                days.append(name)
            } else if isDirectory != true {
                visit("\(cluster)/\(name)")
            }
        }
        for folder in days.sorted().map({ "\(cluster)/\($0)" }) {
            try list(folder: folder) { name, isDirectory in
                if isDirectory != true { visit("\(folder)/\(name)") }
            }
        }
        try requireRoot()
    }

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
        Self.bytes(
            of: try translatingErrors { () throws(StorageError) in try fileSystem.open("\(root)/\(path)", .read) })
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
        try requireRoot()
        let file = try translatingErrors { () throws(StorageError) in
            try fileSystem.createDirectory(String(name[..<name.lastIndex(of: "/")!]))
            return try fileSystem.open(partial, .create)
        }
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
                if fileSystem.exists(path) { throw .storage("\(error)") }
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
