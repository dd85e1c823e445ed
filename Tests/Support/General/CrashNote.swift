import Glibc
import Synchronization

/// Reports which seed was running when a precondition failure in the code under test ends the process. Usable from any
/// thread, and from a signal handler.
package enum CrashNote {
    /// The seed is per thread, since tests run in parallel and a trap is handled by the thread that caused it.
    private static let seed: pthread_key_t = {
        var key = pthread_key_t()
        precondition(pthread_key_create(&key, nil) == 0, "a process may have hundreds of keys")
        return key
    }()
    private static let isInstalled = Atomic<Bool>(false)

    /// Attributes subsequent traps on this thread to `newSeed`, or to no seed if it is nil.
    package static func running(_ newSeed: UInt64?) {
        pthread_setspecific(seed, UnsafeRawPointer(bitPattern: UInt(newSeed ?? 0)))
        guard !isInstalled.exchange(true, ordering: .relaxed) else { return }
        for number in [SIGILL, SIGTRAP, SIGSEGV] { signal(number, report) }
    }

    private static let report: @convention(c) (Int32) -> Void = { number in
        // Async-signal-safe calls only: format the digits from last to first, then write once.
        var rest = UInt(bitPattern: pthread_getspecific(CrashNote.seed))
        if rest > 0 {
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 64) { buffer in
                var start = buffer.count
                func prepend(_ byte: UInt8) {
                    start -= 1
                    buffer[start] = byte
                }
                prepend(UInt8(ascii: "\n"))
                repeat {
                    prepend(UInt8(ascii: "0") + UInt8(rest % 10))
                    rest /= 10
                } while rest > 0
                let name: StaticString = "VIK_SEED="
                for offset in stride(from: name.utf8CodeUnitCount - 1, through: 0, by: -1) {
                    prepend(name.utf8Start[offset])
                }
                _ = write(STDERR_FILENO, buffer.baseAddress! + start, buffer.count - start)
            }
        }
        signal(number, SIG_DFL)
        raise(number)
    }
}
