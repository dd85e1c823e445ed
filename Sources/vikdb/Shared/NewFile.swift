import Glibc
import VikDB

/// Creates or replaces a file atomically.
enum NewFile {
    struct Failure: Error, CustomStringConvertible {
        let path: String
        let reason: String

        var description: String { "\(path): \(reason)" }
    }

    /// - Parameter keepsAccess: whether a replaced file keeps its owner, its group and that group's right to read, so
    ///   that a service that runs as another user can still read it.
    static func write(_ bytes: [UInt8], to path: String, mode: mode_t, keepsAccess: Bool = false) throws(Failure) {
        let temporary = path + ".tmp"
        unlink(temporary)
        let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard file >= 0 else { throw Failure(path: path, reason: errorText(errno)) }
        if keepsAccess { copyAccess(of: path, to: file, atMost: mode | S_IRGRP) }
        let count = Glibc.write(file, bytes, bytes.count)
        let isWritten = count == bytes.count && fsync(file) == 0 && rename(temporary, path) == 0
        let reason = isWritten ? nil : errorText(count < 0 || count == bytes.count ? errno : ENOSPC)
        close(file)
        guard let reason else { return }
        unlink(temporary)
        throw Failure(path: path, reason: reason)
    }

    private static func copyAccess(of path: String, to file: Int32, atMost mode: mode_t) {
        var former = stat()
        guard stat(path, &former) == 0 else { return }
        // Only root may give a file away, but its owner may choose among their own groups.
        let owner = geteuid() == 0 ? former.st_uid : geteuid()
        if fchown(file, owner, former.st_gid) == 0 { fchmod(file, former.st_mode & mode) }
    }
}
