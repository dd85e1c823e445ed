import Glibc
import Logging
import NIOCore
import VikPlatform
import VikWire

/// The file of `-audit-log`: who changed the cluster, who was rejected, and, with `-audit-writes`, who wrote.
///
/// Thread-safe. A dedicated thread writes and reopens the file, so callers never wait for the disk. The thread and the
/// open file last until the process exits.
package final class AuditLog: Sendable {
    /// Why the file cannot be opened.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    private let path: String
    /// `-audit-writes`
    let includesWrites: Bool
    private let writer: LineWriter
    private let logger: Logger

    /// - Parameters:
    ///   - includesWrites: `-audit-writes`
    ///   - limits: bounds the lines queued for the disk. Excess lines are dropped, and their count is logged.
    package init(
        path: String, includesWrites: Bool, limits: LineWriter.Limits = LineWriter.Limits(), logger: Logger
    ) throws(Failure) {
        self.path = path
        self.includesWrites = includesWrites
        self.logger = logger
        writer = LineWriter(
            descriptor: try Self.open(path), endsMidLine: Self.endsMidLine(path), limits: limits,
            failed: { code in
                logger.error(
                    "the audit log cannot be written: its lines are dropped",
                    metadata: ["file": "\(path)", "error": "\(errorText(code))"])
            },
            sentence: { count in
                JSONWriter.text { json in
                    json.field("time", WallClock.timestamp)
                    json.field("dropped", count)
                }
            })
    }

    private static func open(_ path: String) throws(Failure) -> Int32 {
        DirectoryOwner.reserve(path)
        // Without O_NONBLOCK, opening a pipe with no reader would block.
        let flags = O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC
        let descriptor = Glibc.open(path, flags, 0o600)
        guard descriptor < 0 else { return descriptor }
        throw Failure(
            description: errno == ELOOP ? "it is a symbolic link; specify its target instead" : errorText(errno))
    }

    /// Whether a full disk, or a crash, has cut the last line off.
    private static func endsMidLine(_ path: String) -> Bool {
        let descriptor = Glibc.open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var last: UInt8 = 0
        let end = lseek(descriptor, 0, SEEK_END)
        return end > 0 && pread(descriptor, &last, 1, end - 1) == 1 && last != UInt8(ascii: "\n")
    }

    /// Reopens the file after it was renamed. On failure, logs an error and keeps writing to the old file.
    package func reopen() {
        writer.move { [path, logger] in
            do throws(Failure) {
                return try Self.open(path)
            } catch {
                logger.error(
                    "the audit log cannot be opened anew: its lines go to the former file",
                    metadata: ["file": "\(path)", "error": "\(error)"])
                return nil
            }
        }
    }

    /// Waits until all lines so far are written, for at most `limit`.
    ///
    /// - Returns: whether they were all written in time.
    package func drain(atMost limit: TimeAmount) -> Bool { writer.drain(atMost: limit) }

    /// The total number of dropped lines.
    package var droppedLines: Int { writer.dropped }

    func write(_ record: AuditRecord) {
        writer.write(line: record.line(at: WallClock.timestamp))
    }
}
