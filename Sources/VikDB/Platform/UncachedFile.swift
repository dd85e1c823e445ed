import CVikLinux
import Glibc
import Synchronization

/// A file that is only read, from the disk itself where the file system allows that. The page cache would hide damage
/// until the next reboot, and a whole store would push the clients' data out of it.
///
/// Direct reads must be aligned and get no read-ahead, so all reads are served from an aligned window.
final class UncachedFile: File {
    private struct Window: ~Copyable {
        var storage: [UInt8] = Array(repeating: 0, count: UncachedFile.windowBytes + UncachedFile.alignment)
        /// The bytes of the file that it holds.
        var range: Range<UInt64> = 0..<0
    }

    /// The largest block size that a file system may require.
    private static let alignment: Int = 64 << 10
    private static let windowBytes: Int = 256 << 10

    let path: String
    private let descriptor: Int32
    private let window: Mutex<Window> = Mutex(Window())

    /// Takes over a descriptor that is open for reading.
    init(path: String, descriptor: Int32) {
        self.path = path
        self.descriptor = descriptor
        // If this fails, the reads go through the page cache.
        _ = vik_set_direct_io(descriptor, 1)
    }

    deinit {
        close(descriptor)
    }

    func size() throws(StorageError) -> UInt64 {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw StorageError(operation: "stat", path: path, code: errno) }
        return UInt64(status.st_size)
    }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
        try window.withLock { window throws(StorageError) in
            var done = 0
            while done < buffer.count {
                let position = offset + UInt64(done)
                if !window.range.contains(position) { try fill(&window, around: position) }
                guard window.range.contains(position) else { break }
                let skipped = Int(position - window.range.lowerBound)
                let count = min(buffer.count - done, window.range.count - skipped)
                window.storage.withUnsafeMutableBytes { storage in
                    let source = UnsafeRawBufferPointer(start: Self.start(of: storage) + skipped, count: count)
                    UnsafeMutableRawBufferPointer(rebasing: buffer[done...]).copyMemory(from: source)
                }
                done += count
            }
            return done
        }
    }

    private func fill(_ window: inout Window, around position: UInt64) throws(StorageError) {
        defer { JobProgress.noteStep() }
        let start = position - position % UInt64(Self.alignment)
        let end = min(try size(), start + UInt64(Self.windowBytes))
        window.range = start..<start
        var hasFallenBack = false
        while window.range.upperBound < end {
            let filled = window.range.count
            let (count, code) = window.storage.withUnsafeMutableBytes { storage in
                let target = Self.start(of: storage) + filled
                return (pread(descriptor, target, Self.windowBytes - filled, Int(start) + filled), errno)
            }
            if count == 0 { break }
            if count > 0 {
                window.range = start..<start + UInt64(filled + count)
            } else if code == EINVAL, !hasFallenBack {
                // Some file systems accept the flag, and then reject the read.
                _ = vik_set_direct_io(descriptor, 0)
                hasFallenBack = true
            } else if code != EINTR {
                throw StorageError(operation: "read", path: path, code: code)
            }
        }
    }

    private static func start(of storage: UnsafeMutableRawBufferPointer) -> UnsafeMutableRawPointer {
        let address = Int(bitPattern: storage.baseAddress)
        return storage.baseAddress! + (alignment - address % alignment) % alignment
    }

    func readIfCached(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Bool { false }
    func forgetCopies(in range: Range<UInt64>) {}

    private var readOnly: StorageError { .io(operation: "write", path: path, code: EBADF) }

    func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError) { throw readOnly }
    func allocate(_ size: UInt64) throws(StorageError) { throw readOnly }
    func truncate(to size: UInt64) throws(StorageError) { throw readOnly }
    func writeBack(_ count: Int, at offset: UInt64) throws(StorageError) { throw readOnly }
    func sync() throws(StorageError) { throw readOnly }
}
