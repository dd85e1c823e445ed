import Logging
import Synchronization

/// Records log lines.
final class LineRecorder: LogHandler, Sendable {
    let lines = Mutex<[(text: String, metadata: String)]>([])

    var logLevel: Logger.Level {
        get { .info }
        set {}
    }
    var metadata: Logger.Metadata {
        get { [:] }
        set {}
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { nil }
        set {}
    }

    func log(event: LogEvent) {
        let metadata = event.metadata.map { " \($0)" } ?? ""
        lines.withLock { $0.append(("\(event.level) \(event.message)", metadata)) }
    }
}
