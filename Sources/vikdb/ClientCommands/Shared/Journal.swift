import Glibc
import Logging

/// systemd's journal, which takes a line's priority from a prefix such as `<4>` (sd-daemon(3)).
enum Journal {
    /// Child processes inherit the variable even if their output goes elsewhere, so its value must match too.
    private static let isStandardError: Bool = {
        var status = stat()
        guard let stream = getenv("JOURNAL_STREAM"), fstat(STDERR_FILENO, &status) == 0 else { return false }
        return String(cString: stream) == "\(status.st_dev):\(status.st_ino)"
    }()

    /// `text` with the priority before each of its lines, or unchanged unless standard error is the journal.
    static func marked(_ text: String, as level: Logger.Level) -> String {
        guard isStandardError else { return text }
        let prefix = "<\(priority(of: level))>"
        return prefix + text.replacing("\n", with: "\n" + prefix)
    }

    private static func priority(of level: Logger.Level) -> Int32 {
        switch level {
        case .trace, .debug: LOG_DEBUG
        case .info: LOG_INFO
        case .notice: LOG_NOTICE
        case .warning: LOG_WARNING
        case .error: LOG_ERR
        case .critical: LOG_CRIT
        }
    }
}
