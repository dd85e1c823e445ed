import NIOCore
import VikWire

/// Where an archive's files are. Paths are those of ``ArchiveFile``. Calls block, and may come from several threads.
/// One that fails may still take effect, even later.
package protocol ArchiveStorage: Sendable {
    /// Returns the next bytes of a file, or an empty buffer at its end.
    typealias Bytes = () throws(ArchiveError) -> ByteBuffer

    /// The clusters that have a folder.
    func clusters() throws(ArchiveError) -> [ClusterID]
    /// Visits the paths in a cluster's folder and its daily folders, in any order and without holding them in memory.
    /// A folder that does not exist is empty. Sizes may be left out for all but the newest files.
    func list(_ cluster: ClusterID, visit: (_ path: String, _ size: Int?) -> Void) throws(ArchiveError)
    /// The sizes of those files that exist. It lists no folder.
    func sizes(of paths: [String]) throws(ArchiveError) -> [String: Int]
    func open(_ path: String) throws(ArchiveError) -> Bytes
    /// Continues a read that has failed after `offset` bytes.
    func open(_ path: String, from offset: Int) throws(ArchiveError) -> Bytes
    /// Waits before a read is tried again, after this many failures in a row.
    func pause(afterFailures count: Int)
    /// Announces that these files will be opened in this order.
    func prefetch(_ paths: [String])
    /// Creates a file as durably as the storage can. It has its name only once it is complete. Until then it is
    /// invisible, or has ``ArchiveFile/partialSuffix``.
    func create(_ path: String, from next: Bytes) throws(ArchiveError)
    /// Files that do not exist are skipped. Daily folders that become empty are removed too.
    func remove(_ paths: [String]) throws(ArchiveError)
}

/// What a listing shows about a file.
package enum ListedCondition {
    /// It is being written, or was abandoned halfway.
    case partial
    case empty
    /// Only reading it shows whether it is intact.
    case complete
}

extension ArchiveStorage {
    package func prefetch(_ paths: [String]) {}

    package func pause(afterFailures count: Int) {}

    /// Reads the file again from its start, and skips what the caller has.
    package func open(_ path: String, from offset: Int) throws(ArchiveError) -> Bytes {
        let next = try open(path)
        var unwanted = offset
        return { () throws(ArchiveError) in
            while true {
                var piece = try next()
                let skipped = min(unwanted, piece.readableBytes)
                unwanted -= skipped
                piece.moveReaderIndex(forwardBy: skipped)
                // An empty piece would mean the end of the file, so one that was skipped entirely is not returned.
                let isSkippedEntirely = skipped > 0 && piece.readableBytes == 0
                if !isSkippedEntirely { return piece }
            }
        }
    }

    /// Visits a cluster's files in any order. Names that no archiver would have written are ignored.
    ///
    /// - Returns: the newest record of `-keep`.
    @discardableResult
    package func forEachFile(of cluster: ClusterID, visit: (ArchiveFile, ListedCondition) -> Void) throws(ArchiveError)
        -> RetentionRecord?
    {
        var newest: RetentionRecord?
        try list(cluster) { path, size in
            let isPartial = path.hasSuffix(ArchiveFile.partialSuffix)
            let finalPath = isPartial ? String(path.dropLast(ArchiveFile.partialSuffix.count)) : path
            guard let file = ArchiveFile(path: finalPath) else {
                if let record = RetentionRecord(path: path), record.supersedes(newest) { newest = record }
                return
            }
            let condition: ListedCondition = if isPartial { .partial } else if size == 0 { .empty } else { .complete }
            visit(file, condition)
        }
        return newest
    }

    /// Lists a cluster's files. Empty ones are included, so that a restore reports them instead of ending before them.
    package func catalog(of cluster: ClusterID) throws(ArchiveError) -> ArchiveCatalog {
        var files: [ArchiveFile] = []
        try forEachFile(of: cluster) { file, condition in
            if condition != .partial { files.append(file) }
        }
        return ArchiveCatalog(of: cluster, files: files)
    }

    /// The daily folders that hold these paths.
    package static func dailyFolders(of paths: [String]) -> [String] {
        var folders: Set<String> = []
        for path in paths {
            // A path in a daily folder is CLUSTER/DAY/NAME.
            let components = path.split(separator: "/")
            if components.count == 3 { folders.insert("\(components[0])/\(components[1])") }
        }
        return folders.sorted()
    }
}
