import Dispatch
import Logging
import Synchronization

/// Passes messages on from another thread. The application's handler may block, and must not hold up an event loop.
struct DeferringLogHandler: LogHandler {
    private final class Backlog: Sendable {
        let queue = DispatchQueue(label: "vikdb.log")
        let count = Atomic(0)
    }

    /// Further messages are dropped.
    private static let maxBacklog: Int = 1_000

    var logLevel: Logger.Level
    var metadata: Logger.Metadata = [:]
    private let destination: Logger
    private let backlog = Backlog()

    init(_ destination: Logger) {
        self.destination = destination
        logLevel = destination.logLevel
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        guard backlog.count.load(ordering: .relaxed) < Self.maxBacklog else { return }
        backlog.count.add(1, ordering: .relaxed)
        backlog.queue.async {
            destination.handler.log(event: event)
            backlog.count.subtract(1, ordering: .relaxed)
        }
    }
}
