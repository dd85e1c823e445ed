import Glibc
import VikDB

extension StorageError {
    /// The error message, with a pointer to the recovery instructions if the store is damaged.
    var withRemedy: String {
        switch self {
        case .corrupt:
            "\(self). Run vikdb check on the node's directories, and see docs/backup-and-recovery.md, \"Damaged stores\""
        case .io(_, _, EIO): "\(self). If the disk has failed, see docs/backup-and-recovery.md, \"Damaged stores\""
        // These messages need no further advice.
        case .io, .full, .locked, .incompatible, .rolledBack: "\(self)"
        }
    }
}
