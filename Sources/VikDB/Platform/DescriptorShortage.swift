import Glibc
import NIOCore
import Synchronization

/// Lets a thread wait when the process or the system has run out of file descriptors.
///
/// Descriptors become free again, for example when connections close. Waiting is safe, because nothing has changed when
/// a file cannot be opened, and costs no more than a slow disk does. An error would stop the node instead. Safe on any
/// thread.
package final class DescriptorShortage: Sendable {
    private static let pause: TimeAmount = .milliseconds(20)
    /// After this many pauses, which take five minutes, the shortage becomes an error.
    private static let maxPauses = 15_000
    /// The minimum interval between calls to `note`, across all files.
    private static let noteInterval: TimeAmount = .minutes(1)

    /// How many times one operation has waited.
    struct Wait {
        fileprivate var pauses = 0
    }

    private let note: @Sendable (_ path: String, _ code: Int32) -> Void
    /// The earliest time of the next call to `note`, as ``MonotonicInstant/nanoseconds``.
    private let nextNote = Atomic<UInt64>(0)

    /// - Parameter note: Called by a waiting thread, at most once a minute, with the path and the errno.
    package init(note: @escaping @Sendable (_ path: String, _ code: Int32) -> Void) {
        self.note = note
    }

    /// Whether to retry an operation on `path` that failed with `code`. If so, this pauses before it returns.
    func shouldRetry(_ path: String, _ code: Int32, _ wait: inout Wait) -> Bool {
        guard code == EMFILE || code == ENFILE, wait.pauses < Self.maxPauses else { return false }
        wait.pauses += 1
        let now = MonotonicClock.now
        let next = nextNote.load(ordering: .relaxed)
        if now.nanoseconds >= next,
            nextNote.compareExchange(
                expected: next, desired: (now + Self.noteInterval).nanoseconds, ordering: .relaxed
            ).exchanged
        {
            note(path, code)
        }
        sleepThread(for: Self.pause)
        return true
    }
}
