import CVikLinux
import Glibc

/// The production file system: plain system calls, which block the calling thread. What root creates goes to the
/// ``DirectoryOwner``.
package struct PosixFileSystem: FileSystem {
    private let shortage: DescriptorShortage?
    private var bypassesCache: Bool = false

    /// - Parameter shortage: Lets calls wait when there is no file descriptor left; if nil, they fail immediately.
    package init(shortage: DescriptorShortage? = nil) {
        self.shortage = shortage
    }

    /// It does not wait for a file descriptor, which the node needs more.
    package var uncached: any FileSystem {
        var fileSystem = PosixFileSystem()
        fileSystem.bypassesCache = true
        return fileSystem
    }

    package func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        let access =
            switch mode {
            case .read: O_RDONLY
            case .readWrite: O_RDWR
            case .create: O_RDWR | O_CREAT | O_EXCL
            }
        let descriptor = try openDescriptor(path, access)
        if mode == .read, bypassesCache { return UncachedFile(path: path, descriptor: descriptor) }
        if mode == .create { DirectoryOwner.adopt(descriptor, at: path) }
        return PosixFile(path: path, descriptor: descriptor)
    }

    package func createDirectory(_ path: String) throws(StorageError) {
        var missing: [String] = []
        var ancestor = path
        while !isDirectory(ancestor) {
            // "/" and "." are their own parents, and even they may be unreadable.
            let code = errno
            guard parent(of: ancestor) != ancestor else { throw failure("create directory", path, code) }
            missing.append(ancestor)
            ancestor = parent(of: ancestor)
        }
        for directory in missing.reversed() {
            if mkdir(directory, 0o700) == 0 {
                DirectoryOwner.adopt(directory: directory)
            } else if errno != EEXIST || !isDirectory(directory) {
                throw failure("create directory", directory)
            }
            try syncDirectory(parent(of: directory))
        }
    }

    package func list(_ directory: String) throws(StorageError) -> [String] {
        var names: [String] = []
        try list(directory) { name, _ in names.append(name) }
        return names.sorted()
    }

    package func list(_ directory: String, visit: (String, Bool?) -> Void) throws(StorageError) {
        var wait = DescriptorShortage.Wait()
        var opened = opendir(directory)
        while opened == nil, shortage?.shouldRetry(directory, errno, &wait) ?? false { opened = opendir(directory) }
        guard let stream = opened else { throw failure("list", directory) }
        defer { closedir(stream) }
        while true {
            errno = 0  // the only way to tell an error of readdir from the end of the directory
            guard let item = readdir(stream) else {
                if errno != 0 { throw failure("list", directory) }
                break
            }
            let name = withUnsafeBytes(of: item.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            let type = Int(item.pointee.d_type)
            let isDirectory = type == DT_UNKNOWN || type == DT_LNK ? nil : type == DT_DIR
            if name != ".", name != ".." { visit(name, isDirectory) }
        }
    }

    package func removeIfEmpty(_ directory: String) { rmdir(directory) }

    package func rename(_ source: String, to target: String) throws(StorageError) {
        guard Glibc.rename(source, target) == 0 else { throw failure("rename", source) }
    }

    package func remove(_ path: String) throws(StorageError) {
        defer { JobProgress.noteStep() }
        guard unlink(path) == 0 else { throw failure("remove", path) }
    }

    package func removeGradually(_ path: String) throws(StorageError) {
        let descriptor = Glibc.open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC)
        defer { if descriptor >= 0 { GradualRemoval.close(descriptor) } }
        try remove(path)
    }

    package func exists(_ path: String) throws(StorageError) -> Bool {
        var status = stat()
        if lstat(path, &status) == 0 { return true }
        let error = failure("stat", path)
        guard error.isNoSuchPath else { throw error }
        return false
    }

    package func availableBytes(_ directory: String) throws(StorageError) -> UInt64 {
        let status = try status(ofFileSystemWith: directory)
        // A file system without a size, such as ramfs, reports no blocks at all.
        guard status.f_blocks > 0 else { return .max }
        return UInt64(status.f_bavail) * UInt64(status.f_frsize)
    }

    package func availableFiles(_ directory: String) throws(StorageError) -> UInt64 {
        let status = try status(ofFileSystemWith: directory)
        // A file system that reports no inode count is limited only by its space.
        return status.f_files == 0 ? .max : UInt64(status.f_favail)
    }

    /// True for ext2 to ext4 and XFS. Copy-on-write file systems allocate new blocks for every overwrite anyway.
    package func notesFirstWrites(_ directory: String) -> Bool {
        var status = statfs()
        return statfs(directory, &status) == 0 && [0xef53, 0x5846_5342].contains(status.f_type)
    }

    private func status(ofFileSystemWith directory: String) throws(StorageError) -> statvfs {
        var status = statvfs()
        guard statvfs(directory, &status) == 0 else {
            throw .io(operation: "statvfs", path: directory, code: errno)
        }
        return status
    }

    package func syncDirectory(_ directory: String) throws(StorageError) {
        let descriptor = try openDescriptor(directory, O_RDONLY | O_DIRECTORY, followsLinks: true)
        defer { close(descriptor) }
        guard fsync(descriptor) == 0 else { throw failure("sync directory", directory) }
    }

    package func lock(_ path: String, create: Bool) throws(StorageError) -> any FileLock {
        if create { DirectoryOwner.reserve(path) }
        // NFS does not allow exclusive locks on files opened read-only.
        let (access, kind) = create ? (O_RDWR | O_CREAT, LOCK_EX) : (O_RDONLY, LOCK_SH)
        let lock = PosixFileLock(descriptor: try openDescriptor(path, access))
        guard flock(lock.descriptor, kind | LOCK_NB) == 0 else {
            throw errno == EWOULDBLOCK ? .locked(path: path) : failure("lock", path)
        }
        return lock
    }

    package func canonicalPath(_ directory: String) -> String {
        var existing = directory
        var rest: [String] = []
        while true {
            if let resolved = realpath(existing, nil) {
                defer { free(resolved) }
                let path = String(cString: resolved)
                guard !rest.isEmpty else { return path }
                return ([path == "/" ? "" : path] + rest.reversed()).joined(separator: "/")
            }
            let parent = parent(of: existing)
            guard parent != existing else { return directory }
            if let name = existing.fields(separatedBy: "/").last(where: { !$0.isEmpty }), name != "." {
                rest.append(name)
            }
            existing = parent
        }
    }

    /// Operators may use links to directories, but the files of a store are never links.
    private func openDescriptor(
        _ path: String, _ access: Int32, followsLinks: Bool = false
    ) throws(StorageError) -> Int32 {
        let flags = access | (followsLinks ? 0 : O_NOFOLLOW) | O_CLOEXEC
        var wait = DescriptorShortage.Wait()
        while true {
            let descriptor = Glibc.open(path, flags, 0o600)
            if descriptor >= 0 { return descriptor }
            let code = errno
            if code == EINTR || shortage?.shouldRetry(path, code, &wait) ?? false { continue }
            throw failure("open", path, code)
        }
    }

    private func isDirectory(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    private func parent(of path: String) -> String {
        var rest = Substring(path)
        while rest.count > 1, rest.last == "/" { rest.removeLast() }
        guard let directory = rest.splitAtLastSlash.directory else { return "." }
        return directory == "/" ? directory : String(decoding: directory.utf8.dropLast(), as: UTF8.self)
    }
}

/// An open file that owns its descriptor. Positioned reads and writes share no state, so threads need no lock.
private final class PosixFile: File {
    let path: String
    private let descriptor: Int32

    init(path: String, descriptor: Int32) {
        self.path = path
        self.descriptor = descriptor
    }

    deinit {
        close(descriptor)
    }

    func size() throws(StorageError) -> UInt64 {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw failure("stat", path) }
        return UInt64(status.st_size)
    }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
        defer { JobProgress.noteStep() }
        var done = 0
        while done < buffer.count {
            let rest = UnsafeMutableRawBufferPointer(rebasing: buffer[done...])
            let count = pread(descriptor, rest.baseAddress, rest.count, Int(offset) + done)
            if count == 0 { break }
            if count > 0 { done += count } else if errno != EINTR { throw failure("read", path) }
        }
        return done
    }

    /// Always false on a file system that cannot tell, such as NFS.
    func readIfCached(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Bool {
        vik_read_cached(descriptor, buffer.baseAddress, buffer.count, Int(offset)) == buffer.count
    }

    func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError) {
        defer { JobProgress.noteStep() }
        if let code = writeAll(bytes, to: descriptor, at: Int(offset)) { throw failure("write", path, code) }
    }

    func allocate(_ size: UInt64) throws(StorageError) {
        // If the file system cannot reserve space, glibc writes to every block instead.
        while true {
            let code = posix_fallocate(descriptor, 0, Int(size))
            if code == 0 { return }
            if code != EINTR { throw failure("allocate", path, code) }
        }
    }

    func truncate(to size: UInt64) throws(StorageError) {
        while ftruncate(descriptor, Int(size)) != 0 {
            if errno != EINTR { throw failure("truncate", path) }
        }
    }

    func writeBack(_ count: Int, at offset: UInt64) throws(StorageError) {
        // If this call is not supported, the sync does all the work.
        let isBegun = sync_file_range(descriptor, Int(offset), count, VIK_SYNC_FILE_RANGE_WRITE) == 0
        guard isBegun, offset > 0 else { return }
        let start = max(0, Int(offset) - 2 * count)
        let isWritten =
            sync_file_range(descriptor, start, Int(offset) - start, VIK_SYNC_FILE_RANGE_WAIT_BEFORE) == 0
        // The kernel reports a writeback error only once, here or at the sync. gVisor does not support this wait.
        guard isWritten || [ENOSYS, EINVAL, EOPNOTSUPP].contains(errno) else { throw failure("write back", path) }
    }

    func forgetCopies(in range: Range<UInt64>) {
        // This is only a hint, which the kernel may ignore.
        posix_fadvise(descriptor, Int(range.lowerBound), range.count, POSIX_FADV_DONTNEED)
    }

    func sync() throws(StorageError) {
        defer { JobProgress.noteStep() }
        // Never retried, not even after EINTR: only the first call is certain to report an error from earlier writes.
        guard fdatasync(descriptor) == 0 else { throw failure("sync", path) }
    }
}

/// Owns the descriptor of a locked file; closing it releases the lock.
private final class PosixFileLock: FileLock {
    let descriptor: Int32

    init(descriptor: Int32) {
        self.descriptor = descriptor
    }

    deinit {
        close(descriptor)
    }
}

/// The error for an errno, by default the current one.
private func failure(_ operation: String, _ path: String, _ code: Int32 = errno) -> StorageError {
    StorageError(operation: operation, path: path, code: code)
}
