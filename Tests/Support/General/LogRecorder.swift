import Logging
import Synchronization

/// Records log lines at or above a level, which defaults to warning.
package final class LogRecorder: Sendable {
    private let kept = Mutex<[String]>([])
    private let level: Logger.Level

    package init(level: Logger.Level = .warning) {
        self.level = level
    }

    package var warnings: [String] { kept.withLock { $0 } }

    package var logger: Logger {
        Logger(label: "transport") { _ in Handler(recorder: self, logLevel: level) }
    }

    private struct Handler: LogHandler {
        let recorder: LogRecorder
        var metadataProvider: Logger.MetadataProvider?
        var metadata: Logger.Metadata = [:]
        var logLevel: Logger.Level

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            recorder.kept.withLock { $0.append("\(event.message)") }
        }
    }
}
