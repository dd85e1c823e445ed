import Synchronization
import Testing
import VikPlatform
import VikTestSupport

/// A disk that runs a closure once, just before or after a file is next opened for reading, to simulate interleaving
/// with another thread.
final class InterruptedFileSystem: ForwardingFileSystem {
    enum Moment {
        case before
        case after
    }

    private struct Interruption {
        let moment: Moment
        let work: @Sendable () throws -> Void
    }

    let disk = MemoryFileSystem()
    private let interruption = Mutex<Interruption?>(nil)

    func interrupt(_ moment: Moment, _ work: @escaping @Sendable () throws -> Void) {
        interruption.withLock { $0 = Interruption(moment: moment, work: work) }
    }

    private func reach(_ moment: Moment) {
        let due = interruption.withLock { interruption -> Interruption? in
            guard interruption?.moment == moment else { return nil }
            defer { interruption = nil }
            return interruption
        }
        #expect(throws: Never.self) { try due?.work() }
    }

    func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        guard mode == .read else { return try disk.open(path, mode) }
        reach(.before)
        let file = try disk.open(path, mode)
        reach(.after)
        return file
    }
}
