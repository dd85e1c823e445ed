import VikPlatform
import VikWire

/// Why an archive cannot be written or read.
package enum ArchiveError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The directory or rclone has failed.
    case storage(String)
    /// The storage has read a file's bytes and rejected them itself, as one that decrypts does.
    case wrongBytes(String)
    /// No node has provided what the archiver needs.
    case cluster(String)
    /// The temporary copy of the state cannot be written.
    case scratch(StorageError)
    /// The file's bytes were read, and are wrong.
    case damaged(ArchiveFile, String)
    /// The file is no longer listed.
    case missing(ArchiveFile)
    /// The file is listed, but several attempts to read it have failed. It may well be intact.
    case unreadable(ArchiveFile, String)
    /// The archive cannot restore the state that was asked for.
    case unreachable(String)
    /// The cluster does not have the entry at this index that its archive has.
    case diverged(ClusterID, LogIndex)

    /// The file that cannot be used, if the error concerns only one.
    var file: ArchiveFile? {
        switch self {
        case .damaged(let file, _), .missing(let file), .unreadable(let file, _): file
        case .storage, .wrongBytes, .cluster, .scratch, .unreachable, .diverged: nil
        }
    }

    package var description: String {
        switch self {
        case .storage(let reason), .wrongBytes(let reason), .cluster(let reason), .unreachable(let reason): reason
        case .scratch(let error): "cannot replay in a temporary directory: \(error); set TMPDIR to another one"
        case .damaged(let file, let reason): "\(file.path) is damaged: \(reason)"
        case .missing(let file): "\(file.path) is missing"
        case .unreadable(let file, let reason): "\(file.path) cannot be read right now: \(reason)"
        case .diverged(let cluster, let index):
            "the cluster no longer has entry \(index) as it was archived, so it was probably started from an old "
                + "copy of its directories; restore it from the archive, or move the folder \(cluster) elsewhere to "
                + "start a new one"
        }
    }
}
