import Glibc
import VikPlatform

extension StorageError {
    /// The error message, with advice if the store is damaged or belongs to another user.
    var withRemedy: String {
        switch self {
        case .corrupt:
            "\(self). Run vikdb check on the node's directories, and see docs/disaster-recovery.md, \"Damaged stores\""
        case .io(_, _, EIO):
            "\(self). Fix the cause, and reboot the machine before you start the node again, since the kernel may keep "
                + "what it failed to write. If the disk has failed, see docs/disaster-recovery.md, \"Damaged stores\""
        case .io(_, _, EACCES):
            "\(self). The node runs as user \(geteuid()), who must own its directories and everything in them; "
                + "as root, chown -R them"
        // These messages need no further advice.
        case .io, .full, .locked, .incompatible, .rolledBack, .retired: "\(self)"
        }
    }
}
