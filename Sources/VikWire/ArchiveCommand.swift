import NIOCore

/// The payload of an entry of kind ``EntryKind/archive``; the layout is in `proto-spec.md`.
package enum ArchiveCommand: Equatable, Sendable {
    /// The state after this entry can be restored from an archive.
    case archived(through: LogIndex)
    /// The nodes no longer expect an archive to keep up.
    case stopMonitoring

    private enum Kind: UInt8 {
        case archived = 1
        case stopMonitoring = 2
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        switch self {
        case .archived(let index): buffer.writeMultipleIntegers(Kind.archived.rawValue, index.rawValue)
        case .stopMonitoring: buffer.writeInteger(Kind.stopMonitoring.rawValue)
        }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        guard let rawKind: UInt8 = body.readInteger() else { throw .truncated("archive command") }
        switch Kind(rawValue: rawKind) {
        case .archived:
            guard let index: LogIndex = body.readInteger() else { throw .truncated("archived index") }
            try checkIndex(index)
            self = .archived(through: index)
        case .stopMonitoring: self = .stopMonitoring
        case nil: throw .unknown(field: "archive command", value: UInt64(rawKind))
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after an archive command") }
    }
}

extension Entry {
    /// Whether losing the entry would lose something that a client or operator did. A cluster writes the others even
    /// when it is idle, or to report on its archive.
    package var needsBackup: Bool {
        switch kind {
        case .noOp, .cleanup, .archive: false
        case .command, .configuration, .transaction, .lease, .token: true
        case .clock: (try? ClockEntry(from: payload))?.due.contains { $0.subject != .idempotencyKeys } ?? true
        case .history: timeLabel == nil
        }
    }

    /// The second in which the following entries were written, if this is a time label.
    package var timeLabel: UnixTime? {
        guard kind == .history else { return nil }
        switch try? HistoryCommand(from: payload) {
        case .label(let time, _), .runLabel(let time, _, _): return time
        case .forget, .compact, nil: return nil
        }
    }
}
