@preconcurrency import Glibc
import Logging
import NIOCore
import Synchronization
import VikPlatform

/// Writes lines to standard error. No thread ever waits for the reader. Each line is a single system call if the system
/// accepts it whole, so lines of several processes do not mix.
package enum StandardError {
    private enum ProgressLine {
        /// The cursor's row may hold a value without a final newline, so it must not be erased.
        case absent
        case shown
        /// Its erasure may still be in the writer's queue.
        case erasing
    }

    private static let progressLine = Mutex(ProgressLine.absent)
    private static let eraseRow: String = "\r\u{1b}[K"
    private static let defaultColumns: Int = 80

    private static let writer = LineWriter(descriptor: STDERR_FILENO) { lost in
        let lines = lost == 1 ? "1 line was" : "\(lost) lines were"
        return Journal.marked(
            "\(WallClock.timestamp) warning \(lines) dropped because standard error was not read", as: .warning)
    }

    /// The maximum time to wait until the lines are read.
    private static let drainLimit: TimeAmount = .seconds(1)

    /// Writes text that may come from users, without its control characters.
    package static func write(line: String) {
        write(verbatim: LogText.escaped(line))
    }

    private static func write(verbatim line: String) {
        progressLine.withLock { progress in
            erase(&progress)
            writer.write(line: line)
        }
    }

    /// Writes a line that has this priority in systemd's journal.
    package static func write(line: String, level: Logger.Level) {
        write(verbatim: Journal.marked(line, as: level))
    }

    /// Reports something that does not stop a command.
    package static func warn(_ command: String, _ sentence: String) {
        write(line: "vikdb \(command): \(LogText.escaped(sentence))", level: .warning)
    }

    /// Shows a question, and leaves the cursor after it. Waits as ``drain()`` does.
    static func write(prompt: String) {
        clearProgress()
        writer.write(text: prompt)
        drain()
    }

    /// Replaces the previous progress line, on a terminal only. An empty line removes it, as does any other output
    /// through this type or ``StandardOutput``.
    package static func writeProgress(_ line: String) {
        guard isatty(STDERR_FILENO) == 1 else { return }
        let columns: Int = Terminal.size(of: STDERR_FILENO)?.columns ?? defaultColumns
        progressLine.withLock { progress in
            guard !line.isEmpty else { return erase(&progress) }
            // A line that wraps cannot be replaced.
            writer.write(text: eraseRow + Terminal.cut(LogText.escaped(line), to: columns - 1))
            progress = .shown
        }
    }

    /// Removes any progress line, and waits for that as ``drain()`` does. Call it before writing to standard output,
    /// which would otherwise overtake the erasure.
    package static func clearProgress() {
        let isErasing: Bool = progressLine.withLock { progress in
            erase(&progress)
            return exchange(&progress, with: .absent) == .erasing
        }
        if isErasing { drain() }
    }

    private static func erase(_ progress: inout ProgressLine) {
        guard progress == .shown else { return }
        writer.write(text: eraseRow)
        progress = .erasing
    }

    /// Waits up to a second for all pending lines to be written.
    package static func drain() {
        writer.drain(atMost: drainLimit)
    }

    /// Ends the process with an error as its last line, which is lost if nobody reads it.
    package static func end(_ line: String, status: Int32) -> Never {
        progressLine.withLock { erase(&$0) }
        writer.write(lastLine: Journal.marked(line, as: .error))
        end(status: status)
    }

    /// Ends the process with an error of the program as a whole.
    package static func reject(_ sentence: String, status: Int32) -> Never {
        end("vikdb: \(LogText.escaped(sentence))", status: status)
    }

    /// Installs an exit handler that reports lost standard output, and changes a successful exit status to 74. This is
    /// needed because `print` ignores write errors and the last lines are only flushed at exit. Call it once.
    package static func answerForOutput() {
        on_exit(
            { status, _ in
                let isWritten = fflush(stdout) == 0
                let code = errno
                guard !isWritten || ferror(stdout) != 0 else { return }
                var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
                // A reader that closes the pipe early is not an error.
                guard poll(&output, 1, 0) <= 0 || output.revents & Int16(POLLERR) == 0 else { return }
                let why = isWritten ? "not all of it could be written" : errorText(code)
                StandardError.write(line: "vikdb: standard output: \(why)")
                StandardError.drain()
                if status == EXIT_SUCCESS { _exit(EX_IOERR) }
            }, nil)
    }

    /// Ends the process after waiting for its lines as ``drain()`` does.
    package static func end(status: Int32) -> Never {
        drain()
        exit(status)
    }
}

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
