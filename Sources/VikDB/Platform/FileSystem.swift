import Glibc
import NIOCore

/// The port for all file I/O in the log and the engine. The simulator and the crash tests implement it with a disk that
/// loses unsynced data, and otherwise run the same code as production.
///
/// Calls block, so they must not be made on an event loop. They are safe on any thread and throw `.io`, or `.full` if
/// the disk or the quota is full.
package protocol FileSystem: Sendable {
    /// Opens a file. Symbolic links to directories are followed, but the file itself must not be a link.
    func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File
    /// Creates a directory and its parents durably, unless they exist.
    func createDirectory(_ path: String) throws(StorageError)
    /// The names in a directory, sorted, without "." and "..".
    func list(_ directory: String) throws(StorageError) -> [String]
    /// Visits the same names in any order, without holding them in memory. `isDirectory` is nil if it is unknown.
    func list(_ directory: String, visit: (_ name: String, _ isDirectory: Bool?) -> Void) throws(StorageError)
    /// Removes a directory if it is empty, and if that is possible.
    func removeIfEmpty(_ directory: String)
    /// Renames `source` to `target` atomically, and replaces `target` if it exists. Durable after
    /// ``syncDirectory(_:)``.
    func rename(_ source: String, to target: String) throws(StorageError)
    /// Removes a file. Durable after ``syncDirectory(_:)``.
    func remove(_ path: String) throws(StorageError)
    /// The same, but its space may return over some seconds, and anyone who opens it at that moment may read zeros.
    func removeGradually(_ path: String) throws(StorageError)
    /// False only if the path leads nowhere. Any other error is thrown, since it says nothing about the file.
    func exists(_ path: String) throws(StorageError) -> Bool
    /// The canonical path of a directory, which need not exist: absolute, without links, dots or double slashes.
    func canonicalPath(_ directory: String) -> String
    /// Makes the names in `directory` durable after files were created, renamed or removed.
    func syncDirectory(_ directory: String) throws(StorageError)
    /// The free space on the file system of `directory`, in bytes; `.max` if there is no known limit.
    func availableBytes(_ directory: String) throws(StorageError) -> UInt64
    /// The number of files that can still be created on the file system of `directory`; `.max` if there is no known
    /// limit.
    func availableFiles(_ directory: String) throws(StorageError) -> UInt64
    /// Whether syncing the first write to a preallocated block costs more than syncing later writes, because the file
    /// system must durably record that the block now holds data.
    func notesFirstWrites(_ directory: String) -> Bool
    /// Takes an advisory lock on the file at `path`. The lock is held until the result is released.
    ///
    /// - Parameter create: true for writers, which create the file if it is missing. If false, the file must exist but
    ///   need not be writable, and the lock excludes only writers.
    /// - Throws: `.locked` if another process holds a conflicting lock; `.io` with the operation `lock` if the file
    ///   system does not support locks.
    func lock(_ path: String, create: Bool) throws(StorageError) -> any FileLock
    /// The same files, which bypass the page cache if they are opened for reading and the file system allows that.
    var uncached: any FileSystem { get }
}

extension FileSystem {
    package var uncached: any FileSystem { self }

    package func removeGradually(_ path: String) throws(StorageError) { try remove(path) }

    /// Removes a file that an interrupted attempt may have left.
    package func removeIfPresent(_ path: String) throws(StorageError) {
        if try exists(path) { try remove(path) }
    }

    /// Durably renames `temporary` to `path`, replacing any existing file. Its contents must already be durable.
    package func replaceFile(at path: String, by temporary: String) throws(StorageError) {
        try rename(temporary, to: path)
        try syncDirectory(path.fields(separatedBy: "/").dropLast().joined(separator: "/"))
    }

    package func list(_ directory: String, visit: (String, Bool?) -> Void) throws(StorageError) {
        for name in try list(directory) { visit(name, nil) }
    }

    package func removeIfEmpty(_ directory: String) {}

    /// For file systems without links whose callers always use the same path.
    package func canonicalPath(_ directory: String) -> String { directory }

    package func availableFiles(_ directory: String) throws(StorageError) -> UInt64 { .max }

    package func notesFirstWrites(_ directory: String) -> Bool { false }
}

/// How a file is opened.
package enum OpenMode: Sendable {
    /// Reading an existing file.
    case read
    /// Reading and writing an existing file.
    case readWrite
    /// Reading and writing a new file with permissions 0600; an error if the file exists.
    case create
}

/// An open file, which is closed when its last reference is released. Any number of threads may read, but only one may
/// write at a time.
package protocol File: AnyObject, Sendable {
    var path: String { get }
    /// The size in bytes.
    func size() throws(StorageError) -> UInt64
    /// Fills `buffer` with bytes at `offset` and returns the number read, which falls short only at the end of the
    /// file.
    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int
    /// Fills `buffer` with bytes at `offset` if that needs no wait for the disk.
    ///
    /// - Returns: false if it does, or on any error, which ``read(at:into:)`` then reports.
    func readIfCached(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Bool
    /// Writes all of `bytes` at `offset`; the file grows as needed.
    func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError)
    /// Reserves `size` bytes, which read as zeros, so that later writes neither grow the file nor run out of space.
    func allocate(_ size: UInt64) throws(StorageError)
    func truncate(to size: UInt64) throws(StorageError)
    /// Starts writing `count` bytes at `offset` to disk, and waits until the preceding bytes are written. This keeps a
    /// large file from filling the disk's queue and delaying the syncs of other files. It does not make anything
    /// durable. Errors are permanent, as for ``sync()``.
    func writeBack(_ count: Int, at offset: UInt64) throws(StorageError)
    /// Advises the kernel to drop the clean pages that lie wholly within a nonempty range from the page cache.
    func forgetCopies(in range: Range<UInt64>)
    /// Makes the file's data durable (fdatasync). An error is permanent: the caller must stop instead of retrying
    /// (invariant 23).
    func sync() throws(StorageError)
}

package protocol FileLock: AnyObject, Sendable {}

extension File {
    /// Reads `count` bytes at `offset` into a new buffer, or fewer at the end of the file.
    package func bytes(at offset: UInt64, count: Int) throws(StorageError) -> ByteBuffer {
        var buffer = ByteBuffer()
        var failure: StorageError?
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            do throws(StorageError) {
                return try read(at: offset, into: UnsafeMutableRawBufferPointer(rebasing: space[..<count]))
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw failure }
        return buffer
    }

    /// Makes the next reads of `range` return what the disk holds, if the kernel follows the advice.
    ///
    /// After a failed sync, the page cache has bytes that never reached the disk. On ext4, they may not reach it even
    /// if they are written and synced again, unless their pages are dropped first.
    package func syncAndDropCache(in range: Range<UInt64>) throws(StorageError) {
        // Linux drops only clean folios that lie wholly within the range, and a folio may be as large as what one page
        // of a page table maps: 2 MiB with pages of 4 KiB, and 512 MiB with pages of 64 KiB.
        let pageBytes = UInt64(getpagesize())
        let folioBytes: UInt64 = pageBytes * (pageBytes / 8)
        let start = range.lowerBound / folioBytes * folioBytes
        let end = (range.upperBound / folioBytes + 1) * folioBytes
        try sync()
        forgetCopies(in: start..<end)
    }

    package func write(_ buffer: ByteBuffer, at offset: UInt64) throws(StorageError) {
        let outcome: Result<Void, StorageError> = buffer.withUnsafeReadableBytes { bytes in
            Result { () throws(StorageError) in try write(bytes, at: offset) }
        }
        try outcome.get()
    }
}

extension FileSystem {
    /// Replaces a small file in one step. The directory is not synced: a failure must reach the log's writer, and the
    /// kernel reports it only once.
    package func replace(_ path: String, with contents: ByteBuffer) throws(StorageError) {
        let temporary: String = path + ".tmp"
        try removeIfPresent(temporary)
        let file = try open(temporary, .create)
        try file.write(contents, at: 0)
        try file.sync()
        try rename(temporary, to: path)
    }
}
