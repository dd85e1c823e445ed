import Dispatch
import FoundationEssentials
import Glibc
import Synchronization

/// A temporary directory for the nodes' files, removed when the benchmark ends, even by SIGINT or SIGTERM.
///
/// Create it on the main thread before any other thread starts, so that all threads inherit the signal mask.
struct ScratchDirectory: Sendable {
    let path: String

    private static let maximumAttempts = 50
    /// Locked forever on a signal, so that the main thread cannot report the killed nodes as an error.
    private static let removal = Mutex(())

    /// - Parameter endOnSignal: stops the directory's users before it is removed on a signal.
    init(parent: String?, endOnSignal: @escaping @Sendable () -> Void = {}) throws {
        let parent = parent ?? getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        var template = Array("\(parent)/vikbench-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw BenchmarkError("cannot create a directory in \(parent): \(String(cString: strerror(errno)))")
        }
        path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        removeOnSignal(after: endOnSignal)
    }

    func remove() {
        Self.removal.withLock { _ in removeFiles() }
    }

    /// Retries, because nodes that are still running may create files in the meantime.
    private func removeFiles() {
        for _ in 0..<Self.maximumAttempts {
            try? FileManager.default.removeItem(atPath: path)
            if access(path, F_OK) != 0 { return }
            usleep(10_000)
        }
        printError("vikbench: cannot remove \(path)")
    }

    private func removeOnSignal(after end: @escaping @Sendable () -> Void) {
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, SIGINT)
        sigaddset(&signals, SIGTERM)
        pthread_sigmask(SIG_BLOCK, &signals, nil)
        DispatchQueue(label: "signals").async { [self, signals] in
            var signals = signals
            var number: Int32 = 0
            while sigwait(&signals, &number) != 0 {}
            Self.removal.withLock { _ in
                end()
                removeFiles()
                _exit(128 + number)
            }
        }
    }
}
