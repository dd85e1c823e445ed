import NIOCore
import VikWire

/// An archive in a directory.
package struct DirectoryStorage: ArchiveStorage {
    private static let pieceBytes: Int = 1 << 20

    private let root: String
    private let fileSystem: any FileSystem

    package init(_ root: String, fileSystem: any FileSystem) {
        (self.root, self.fileSystem) = (root, fileSystem)
    }

    package func list(_ folder: ClusterID?) throws(ArchiveError) -> [String] {
        try translatingErrors { () throws(StorageError) in
            guard fileSystem.exists(root) else { return [] }
            var paths: [String] = []
            for name in try fileSystem.list(root) {
                guard let cluster = ClusterID(name), cluster == folder ?? cluster else { continue }
                // An archiver that was killed after a rename must not count on a name that a power loss takes away.
                if folder != nil { try fileSystem.syncDirectory("\(root)/\(name)") }
                paths += try fileSystem.list("\(root)/\(name)").map { "\(name)/\($0)" }
            }
            return paths
        }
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
        let (name, partial) = ("\(root)/\(path)", "\(root)/\(path)\(ArchiveFile.partialSuffix)")
        let file = try translatingErrors { () throws(StorageError) in
            try fileSystem.createDirectory("\(root)/\(path.prefix { $0 != "/" })")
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
    }
}

private func translatingErrors<Value>(_ body: () throws(StorageError) -> Value) throws(ArchiveError) -> Value {
    do throws(StorageError) {
        return try body()
    } catch {
        throw .storage("\(error)")
    }
}
