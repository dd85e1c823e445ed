import Logging
import Synchronization

/// Records log lines.
package final class LineRecorder: LogHandler, Sendable {
    package let lines = Mutex<[(text: String, metadata: String)]>([])

    package init() {}

    package var logLevel: Logger.Level {
        get { .info }
        set {}
    }
    package var metadata: Logger.Metadata {
        get { [:] }
        set {}
    }

    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { nil }
        set {}
    }

    package func log(event: LogEvent) {
        let metadata = event.metadata.map { " \($0)" } ?? ""
        lines.withLock { $0.append(("\(event.level) \(event.message)", metadata)) }
    }
}
