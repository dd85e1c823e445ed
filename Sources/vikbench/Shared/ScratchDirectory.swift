import FoundationEssentials
import Glibc
import VikDB

/// A temporary directory for the nodes' files, removed when the benchmark ends, even by an ``Interruption``.
///
/// Create it on the main thread before any other thread starts, so that all threads inherit the signal mask.
struct ScratchDirectory: Sendable {
    let path: String

    private static let maximumAttempts = 50

    /// - Parameter endOnSignal: stops the directory's users before it is removed on a signal.
    init(parent: String?, endOnSignal: @escaping @Sendable () -> Void = {}) throws {
        Interruption.watch()
        path = try Interruption.postponed {
            let path = try Self.create(in: parent ?? TemporaryStorage.defaultDirectory)
            Interruption.onSignal {
                endOnSignal()
                Self.removeFiles(at: path)
            }
            return path
        }
    }

    func remove() {
        Interruption.postponed { Self.removeFiles(at: path) }
    }

    private static func create(in parent: String) throws -> String {
        do throws(SystemCallFailure) {
            return try TemporaryStorage.createDirectory(in: parent, prefix: "vikbench")
        } catch {
            throw BenchmarkError("cannot create a directory in \(parent): \(error)")
        }
    }

    /// Retries, because nodes that are still running may create files in the meantime.
    private static func removeFiles(at path: String) {
        for _ in 0..<maximumAttempts {
            try? FileManager.default.removeItem(atPath: path)
            if access(path, F_OK) != 0 { return }
            usleep(10_000)
        }
        printNotice("cannot remove \(path)")
    }
}
