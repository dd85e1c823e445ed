import Glibc

/// Gives what root creates in a user's directory to that user. Otherwise one command under `sudo` would leave files
/// that the service, which runs as that user, cannot open.
///
/// Failures are ignored: root may lack the capability, as in a container or on NFS, and can then still use its files.
package enum DirectoryOwner {
    /// - Parameters:
    ///   - descriptor: a file or directory that this process has just created.
    ///   - path: its name.
    static func adopt(_ descriptor: Int32, at path: String) {
        guard geteuid() == 0 else { return }
        let (parentPath, name) = split(path)
        var parent = stat()
        guard stat(parentPath, &parent) == 0, belongsToUser(parent) else { return }
        // The user can rename things meanwhile, so the owner counts only if its directory really holds this file.
        let directory = open(parentPath, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directory >= 0 else { return }
        defer { close(directory) }
        var created = stat()
        var named = stat()
        guard fstat(directory, &parent) == 0, belongsToUser(parent), fstat(descriptor, &created) == 0,
            fstatat(directory, name, &named, AT_SYMLINK_NOFOLLOW) == 0,
            created.st_dev == named.st_dev, created.st_ino == named.st_ino,
            fchown(descriptor, parent.st_uid, parent.st_gid) == 0
        else { return }
        // A root that may change owners but not override permissions must not lock itself out.
        if faccessat(directory, name, R_OK | W_OK, 0) != 0 { fchown(descriptor, created.st_uid, created.st_gid) }
    }

    /// - Parameter path: a directory that this process has just created.
    static func adopt(directory path: String) {
        guard geteuid() == 0 else { return }
        let (parent, name) = split(path)
        // With a final slash, a link would be followed.
        let descriptor = open(parent + name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        adopt(descriptor, at: path)
    }

    /// Creates an empty private file for the directory's owner, unless it exists or this process is not root's.
    package static func reserve(_ path: String) {
        guard geteuid() == 0 else { return }
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        adopt(descriptor, at: path)
    }

    /// A directory that everybody may write to, such as a shared `TMPDIR`, is not its owner's alone.
    private static func belongsToUser(_ directory: stat) -> Bool {
        directory.st_uid != 0 && directory.st_mode & S_IWOTH == 0
    }

    /// The parent ends with a slash.
    private static func split(_ path: String) -> (parent: String, name: String) {
        var path = Substring(path)
        while path.last == "/" { path.removeLast() }
        let (parent, name) = path.splitAtLastSlash
        return (parent ?? "./", name)
    }
}
