import Dispatch
import FoundationEssentials
import Glibc
import Synchronization
import VikDB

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
        let parent = parent ?? TemporaryStorage.defaultDirectory
        do throws(SystemCallFailure) {
            path = try TemporaryStorage.createDirectory(in: parent, prefix: "vikbench")
        } catch {
            throw BenchmarkError("cannot create a directory in \(parent): \(error)")
        }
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
        let signals = SignalSet([SIGINT, SIGTERM])
        signals.block()
        DispatchQueue(label: "signals").async { [self] in
            let number = signals.wait()
            Self.removal.withLock { _ in
                end()
                removeFiles()
                _exit(SignalSet.exitStatus(for: number))
            }
        }
    }
}
