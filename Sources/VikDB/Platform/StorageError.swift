import Glibc
import NIOCore
import VikWire

/// A file system error, or a problem with a file's contents.
package enum StorageError: Error, Equatable, Sendable, CustomStringConvertible {
    /// A system call failed with the errno `code`.
    case io(operation: String, path: String, code: Int32)
    /// The disk or the quota is full.
    case full(path: String)
    /// Another process holds the lock.
    case locked(path: String)
    /// The data on disk is not what was written. It is never repaired silently.
    case corrupt(path: String, offset: UInt64, reason: String)
    /// The files have a format that this build does not know, or belong to another store.
    case incompatible(path: String, reason: String)
    /// The files are intact, but older than what this node has promised, or in conflict with the rest of the cluster.
    case rolledBack(path: String, reason: String)
    /// The files are intact, but a recovered cluster has replaced theirs.
    case retired(path: String, reason: String)

    /// Ends a read that was told not to wait for the disk. Nothing is wrong with the file.
    package static let wouldWait = StorageError.io(operation: "read without waiting", path: "", code: EAGAIN)

    /// The error of a system call that failed with the errno `code`.
    package init(operation: String, path: String, code: Int32) {
        self =
            [ENOSPC, EDQUOT, EFBIG].contains(code)
            ? .full(path: path) : .io(operation: operation, path: path, code: code)
    }

    /// This error, with `.full` converted to `.io` so that the caller does not retry.
    package var asFinal: StorageError {
        if case .full(let path) = self { .io(operation: "write", path: path, code: ENOSPC) } else { self }
    }

    package var path: String {
        switch self {
        case .io(_, let path, _), .full(let path), .locked(let path), .corrupt(let path, _, _),
            .incompatible(let path, _), .rolledBack(let path, _), .retired(let path, _):
            path
        }
    }

    /// Whether the file was read and found wrong. Any other error may pass.
    package var isDamage: Bool {
        switch self {
        case .corrupt, .incompatible: true
        case .io, .full, .locked, .rolledBack, .retired: false
        }
    }

    /// Whether the process lacks permission to read or write the file.
    package var isDenial: Bool {
        if case .io(_, _, EACCES) = self { true } else { false }
    }

    /// Whether the path leads nowhere, as opposed to somewhere that cannot be read right now.
    package var isNoSuchPath: Bool {
        if case .io(_, _, let code) = self { code == ENOENT || code == ENOTDIR } else { false }
    }

    /// Whether the file system lacks lock support, so that other processes cannot be detected.
    package var isWithoutLocks: Bool {
        if case .io("lock", _, _) = self { true } else { false }
    }

    package var description: String {
        switch self {
        case .io("lock", let path, let code):
            "\(path) cannot be locked (\(errorText(code))), and without locks two processes might use the same files. "
                + "On NFS, start rpc.statd or mount with vers=4. If only this machine uses the directory, mount with "
                + "local_lock=flock"
        case .io(let operation, let path, let code): "\(operation) \(path): \(errorText(code))"
        case .full(let path): "no space left on the device of \(path)"
        case .locked(let path): "\(path) is locked by another running vikdb"
        case .corrupt(let path, let offset, let reason): "\(path) is corrupt at offset \(offset): \(reason)"
        case .incompatible(let path, let reason), .rolledBack(let path, let reason), .retired(let path, let reason):
            "\(path): \(reason)"
        }
    }
}

extension FileDamage {
    /// Nil unless the error shows that a file is corrupt, or that its disk cannot read it.
    package init?(_ error: StorageError) {
        switch error {
        case .corrupt(let path, let offset, let reason): self.init(path: path, offset: offset, reason: reason)
        case .io(let operation, let path, let code) where Self.isReadFailure(operation, code):
            self.init(path: path, offset: nil, reason: errorText(code))
        default: return nil
        }
    }

    /// Besides EIO, Linux reports a file system's own checksums as EBADMSG, and its broken structures as EUCLEAN.
    private static func isReadFailure(_ operation: String, _ code: Int32) -> Bool {
        ["open", "stat", "read"].contains(operation) && [EIO, EBADMSG, EUCLEAN].contains(code)
    }
}

/// The description of an errno.
package func errorText(_ code: Int32) -> String {
    String(cString: strerror(code))
}

/// A human-readable description of an error. A system error is described by its errno, without the name of the call.
package func errorText(of error: any Error) -> String {
    if let error = error as? IOError { errorText(error.errnoCode) } else { "\(error)" }
}
