import ArgumentParser
import Logging
import VikCommandLine
import VikWire

/// What a node writes to standard error and to its audit log.
struct LoggingFlags: ParsableArguments {
    @Option(
        name: .both("log-level"),
        help: .value(
            "level",
            "Minimum severity logged. One of trace, debug, info, notice, warning, error or critical. Messages "
                + "go to standard error.", default: "info"),
        transform: FlagValues.logLevel)
    var logLevel: Logger.Level = .info

    @Option(
        name: .both("log-format"),
        help: .value(
            "text|json",
            "Message format: text or json. JSON has one object per line, with time, level, message and the "
                + "event's own fields.", default: "text"),
        transform: FlagValues.logFormat)
    var logFormat: LogFormat = .text

    @Option(
        name: .both("slow-request"),
        help: .value(
            "time",
            "Log requests that take at least this long after their last byte, with the stages of a write and "
                + "the client's traceparent. Each HTTP thread logs at most ten per second. A bare number is in ms. "
                + "From 1ms to 10m.", default: "none are logged"),
        transform: FlagValues.duration(.milliseconds(1) ... .seconds(600), bareUnit: "ms"))
    var slowRequest: Duration?

    @Option(
        name: .both("audit-log"),
        help: .value(
            "path",
            "Audit log file. It gets one JSON line for each membership or leadership change, and for each "
                + "client or request rejected for security reasons."),
        completion: .file(), transform: FlagValues.file)
    var auditLog: String?

    @Flag(name: .both("audit-writes"), help: "Also audit all writes. Keys are recorded, values are not.")
    var auditWrites: Bool = false
}
