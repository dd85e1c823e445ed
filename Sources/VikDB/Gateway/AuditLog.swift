import Glibc
import Logging
import NIOCore
import VikWire

/// The file of `-audit-log`: who changed the cluster, who was refused, and, with `-audit-writes`, who wrote.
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
            sentence: { "{\"time\":\"\(WallClock.timestamp)\",\"dropped\":\($0)}" })
    }

    private static func open(_ path: String) throws(Failure) -> Int32 {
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

    /// Waits until all lines so far are written, for at most this many milliseconds.
    ///
    /// - Returns: whether they were all written in time.
    package func drain(milliseconds: UInt64) -> Bool { writer.drain(milliseconds: milliseconds) }

    /// The total number of dropped lines.
    var droppedLines: Int { writer.dropped }

    func write(_ record: AuditRecord) {
        writer.write(line: record.line(at: WallClock.timestamp))
    }
}

/// A line of the audit log: the client, its request and the outcome. It may contain keys, but never values.
struct AuditRecord {
    /// Who sent a request.
    struct Client {
        var address: String
        /// The subject and fingerprint of the client's certificate, if one was required.
        var certificate: String?
        var fingerprint: String?
    }

    /// What a request is about, beyond its route.
    enum Subject {
        case key([UInt8])
        /// - operations: for a transaction, the total of both branches.
        case batch(operations: Int, firstKeys: [[UInt8]])
        case range(KeyRange)
        case member(String, address: String? = nil)
        case leases([LogIndex])
        /// A change of a token or the mode, in words.
        case change(String)

        /// The maximum number of a batch's keys listed on one line.
        private static let maxKeys = 16
    }

    var client: Client
    var identity = Identity.anonymous
    /// Nil, like `path`, if the connection was refused before a request arrived.
    var method: RequestMethod?
    /// The route as written in docs/http-api.md.
    var path: String?
    var subject: Subject?
    /// Nil if no response was sent.
    var status: HTTPStatus?
    /// Why the request failed.
    var reason: String?
    /// How many failed requests have no line, since the previous one that has.
    var omitted = 0

    /// The record as JSON, with control characters escaped, so that it is one line.
    func line(at time: String) -> String {
        var line = ByteBuffer(string: "{\"time\":\"\(time)\"")
        line.writeField("client", client.address)
        line.writeField("certificate", client.certificate)
        line.writeField("fingerprint", client.fingerprint)
        line.writeField("token", identity.token?.name)
        if identity.isRoot { line.writeString(",\"root\":true") }
        line.writeField("claimed_token", identity.claimedName)
        line.writeField("method", method?.rawValue)
        line.writeField("route", path)
        switch subject {
        case .key(let key):
            line.writeString(",\"key\":")
            line.writeBase64(key)
        case .batch(let operations, let keys):
            line.writeString(",\"operations\":\(operations),\"keys\":[")
            for (position, key) in keys.enumerated() {
                if position > 0 { line.writeString(",") }
                line.writeBase64(key)
            }
            line.writeString("]")
        case .range(let range):
            line.writeString(",\"start\":")
            line.writeBase64(range.start)
            line.writeString(",\"end\":")
            line.writeBase64(range.end)
        case .member(let nodeName, let address):
            line.writeField("member", nodeName)
            line.writeField("address", address)
        case .leases(let leases):
            line.writeString(",\"leases\":[" + leases.map(String.init).joined(separator: ",") + "]")
        case .change(let change): line.writeField("change", change)
        case nil: break
        }
        if let status { line.writeString(",\"status\":\(status.rawValue)") }
        line.writeField("reason", reason)
        if omitted > 0 { line.writeString(",\"omitted\":\(omitted)") }
        line.writeString("}")
        return String(buffer: line)
    }
}

extension AuditRecord.Subject {
    init?(_ request: AdminRequest) {
        switch request {
        case .setMember(let nodeName, let address, _): self = .member(nodeName, address: address)
        case .remove(let nodeName), .promote(let nodeName), .transferLeadership(to: let nodeName?):
            self = .member(nodeName)
        case .transferLeadership(to: nil), .mergeTables: return nil
        }
    }

    /// Lists the keys that the operations write, and the start key of each range that they delete.
    init(_ operations: [Transaction.Operation]) {
        var keys: [[UInt8]] = []
        for operation in operations where keys.count < Self.maxKeys && !keys.contains(operation.key) {
            keys.append(operation.key)
        }
        self = .batch(operations: operations.count, firstKeys: keys)
    }

    /// - Parameter command: the encoded batch.
    init?(_ command: ByteBuffer) {
        var keys: [[UInt8]] = []
        let count = try? Command.forEachOperation(in: command) { _, key, _ in
            // Duplicate keys are listed once, so that they cannot crowd out other keys.
            if keys.count < Self.maxKeys, !keys.contains(where: { $0.elementsEqual(key) }) { keys.append(Array(key)) }
        }
        guard let count else { return nil }
        self = .batch(operations: count, firstKeys: keys)
    }
}

extension ByteBuffer {
    /// Writes nothing if `text` is nil.
    fileprivate mutating func writeField(_ name: StaticString, _ text: String?) {
        guard let text else { return }
        writeString(",\"\(name)\":")
        writeQuoted(text)
    }

    fileprivate mutating func writeBase64(_ bytes: [UInt8]) {
        writeString("\"")
        Base64.encode(bytes.span, into: &self)
        writeString("\"")
    }
}
