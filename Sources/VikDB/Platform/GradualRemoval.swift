import CVikLinux
import Glibc
import NIOCore
import Synchronization

/// Frees the space of removed files in small steps. Safe on any thread.
///
/// A file system that is mounted with `discard` passes each freed extent on to the disk, and the log's next fdatasync
/// waits behind that.
enum GradualRemoval {
    private static let stepBytes: Int = 1 << 20
    private static let pause: TimeAmount = .milliseconds(10)
    private static let maxFiles: Int = 16
    /// Files wait only while this many times their size is free, so a nearly full disk gets its space at once.
    private static let spaceFactor: Int = 8
    /// One thread runs while this is not empty. A file stays in it until all its space is free.
    private static let queue = Mutex<[(descriptor: Int32, size: Int)]>([])

    /// Takes over the descriptor of a file that has been unlinked. One that has another name or reader is left whole.
    static func close(_ descriptor: Int32) {
        guard let size = sizeToFree(descriptor), isOnlyUser(descriptor), enqueue(descriptor, size: size) else {
            Glibc.close(descriptor)
            return
        }
    }

    private static func sizeToFree(_ descriptor: Int32) -> Int? {
        var file = stat()
        var disk = statvfs()
        let queuedBytes = queue.withLock { $0.reduce(0) { $0 + $1.size } }
        guard fstat(descriptor, &file) == 0, file.st_nlink == 0, file.st_size > 2 * stepBytes,
            fstatvfs(descriptor, &disk) == 0, disk.f_bavail * disk.f_frsize > spaceFactor * (queuedBytes + file.st_size)
        else { return nil }
        return file.st_size
    }

    /// The kernel grants a write lease only if nobody else has the file open. It would announce a later open with
    /// SIGIO, which is fatal, so SIGURG takes its place.
    private static func isOnlyUser(_ descriptor: Int32) -> Bool {
        // F_SETSIG and F_SETLEASE, which glibc defines only under _GNU_SOURCE.
        let (setSignal, setLease): (Int32, Int32) = (10, 1_024)
        guard fcntl(descriptor, setSignal, SIGURG) == 0, fcntl(descriptor, setLease, F_WRLCK) == 0 else { return false }
        return fcntl(descriptor, setLease, F_UNLCK) == 0
    }

    private static func enqueue(_ descriptor: Int32, size: Int) -> Bool {
        queue.withLock { queue in
            guard queue.count < maxFiles else { return false }
            if queue.isEmpty, !DetachedThread.run(drain) { return false }
            queue.append((descriptor, size))
            return true
        }
    }

    private static func drain() {
        var next = queue.withLock { $0.first }
        while let (descriptor, size) = next {
            // From the front: with a journal, each truncation would discard all that follows it again.
            for offset in stride(from: 0, to: size, by: stepBytes) {
                guard fallocate(descriptor, VIK_FALLOC_PUNCH_HOLE_KEEP_SIZE, offset, stepBytes) == 0 else { break }
                sleepThread(for: pause)
            }
            Glibc.close(descriptor)
            next = queue.withLock { queue in
                queue.removeFirst()
                return queue.first
            }
        }
    }
}
