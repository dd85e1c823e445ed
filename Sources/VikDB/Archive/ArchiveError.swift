import VikWire

/// Why an archive cannot be written or read.
package enum ArchiveError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The directory or rclone has failed.
    case storage(String)
    /// No node has provided what the archiver needs.
    case cluster(String)
    /// The temporary copy of the state cannot be written.
    case scratch(StorageError)
    case damaged(ArchiveFile, String)
    /// The archive cannot restore the state that was asked for.
    case unreachable(String)
    /// The cluster does not have the entry at this index that its archive has.
    case diverged(ClusterID, LogIndex)

    package var description: String {
        switch self {
        case .storage(let reason), .cluster(let reason), .unreachable(let reason): reason
        case .scratch(let error): "cannot replay in a temporary directory: \(error); set TMPDIR to another one"
        case .damaged(let file, let reason): "\(file.path) cannot be read: \(reason)"
        case .diverged(let cluster, let index):
            "the cluster no longer has entry \(index) as it was archived, so it was probably started from an old "
                + "copy of its directories; restore it from the archive, or move the folder \(cluster) elsewhere to "
                + "start a new one"
        }
    }
}
