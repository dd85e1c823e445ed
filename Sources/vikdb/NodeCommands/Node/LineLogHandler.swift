import Logging
import NIOCore
import VikClientCommands
import VikGateway
import VikPlatform
import VikWire

/// How log events are written.
enum LogFormat: String, CaseIterable {
    /// `time level message key=value …`.
    case text
    /// One JSON object per line, with `time`, `level`, `message` and the event's own fields.
    case json
}

/// Writes each log event as a line to standard error.
struct LineLogHandler: LogHandler {
    var logLevel: Logger.Level
    var metadata: Logger.Metadata = [:]
    var metadataProvider: Logger.MetadataProvider?

    private let format: LogFormat

    init(level: Logger.Level, format: LogFormat) {
        logLevel = level
        self.format = format
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var fields = metadata
        if let provided = metadataProvider?.get() { fields.merge(provided) { _, new in new } }
        if let own = event.metadata { fields.merge(own) { _, new in new } }
        if let error = event.error { fields["error"] = "\(error)" }
        let sorted = fields.sorted { $0.key < $1.key }.map { (name: $0.key, value: "\($0.value)") }
        StandardError.write(line: format.line(event.level.rawValue, "\(event.message)", sorted), level: event.level)
    }
}

extension LogFormat {
    /// Formats one log line.
    func line(_ level: String, _ message: String, _ fields: [(name: String, value: String)] = []) -> String {
        guard self == .json else {
            return fields.reduce("\(WallClock.timestamp) \(level) \(LogText.escaped(message))") {
                "\($0) \($1.name)=\(LogText.quoted($1.value))"
            }
        }
        return JSONWriter.text { json in
            json.field("time", WallClock.timestamp)
            json.field("level", level)
            json.field("message", message)
            for (name, value) in fields {
                json.name(escaping: name)
                json.element(value)
            }
        }
    }
}
