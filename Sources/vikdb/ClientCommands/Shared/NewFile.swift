import Glibc
import VikPlatform

/// Creates or replaces a file atomically.
enum NewFile {
    struct Failure: Error, CustomStringConvertible {
        let path: String
        let reason: String

        var description: String { "\(path): \(reason)" }
    }

    /// Who may use the file, within its mode.
    enum Access {
        /// The umask applies.
        case usual
        /// A replaced file keeps its owner, its group and that group's right to read, so that a service that runs as
        /// another user can still read it.
        case inherited
        /// The umask does not apply. Without a group, the file gets the usual one.
        case exact(group: gid_t?)
    }

    static func write(_ bytes: [UInt8], to path: String, mode: mode_t, access: Access = .usual) throws(Failure) {
        let temporary = path + ".tmp"
        unlink(temporary)
        let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard file >= 0 else { throw Failure(path: path, reason: errorText(errno)) }
        defer { close(file) }
        let isWritten = grant(access, to: file, replacing: path, mode: mode) && fill(file, with: bytes)
        guard isWritten, rename(temporary, path) == 0 else {
            let reason = errorText(errno)
            unlink(temporary)
            throw Failure(path: path, reason: reason)
        }
    }

    private static func fill(_ file: Int32, with bytes: [UInt8]) -> Bool {
        bytes.withUnsafeBytes { writeAll($0, to: file) } == nil && fsync(file) == 0
    }

    private static func grant(_ access: Access, to file: Int32, replacing path: String, mode: mode_t) -> Bool {
        switch access {
        case .usual: break
        case .inherited: copyAccess(of: path, to: file, atMost: mode | S_IRGRP)
        case .exact(let group): return fchown(file, .max, group ?? .max) == 0 && fchmod(file, mode) == 0
        }
        return true
    }

    private static func copyAccess(of path: String, to file: Int32, atMost mode: mode_t) {
        var former = stat()
        guard stat(path, &former) == 0 else { return }
        // Only root may give a file away, but its owner may choose among their own groups.
        let owner = geteuid() == 0 ? former.st_uid : geteuid()
        if fchown(file, owner, former.st_gid) == 0 { fchmod(file, former.st_mode & mode) }
    }
}
