import NIOCore

/// What an archiver reports about its newest full backup.
package struct FullBackupReport: Equatable, Sendable {
    package static let byteCount: Int = 24

    package var index: LogIndex
    package var time: UnixTime
    /// When the next one is due; nil while no write follows this one, since an idle cluster needs no other.
    package var nextDue: UnixTime?

    package init(index: LogIndex, time: UnixTime, nextDue: UnixTime?) {
        self.index = index
        self.time = time
        self.nextDue = nextDue
    }

    package func write(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(index.rawValue, time.seconds, nextDue?.seconds ?? 0)
    }

    package init(from buffer: inout ByteBuffer) throws(WireError) {
        guard let (index, time, due) = buffer.readMultipleIntegers(as: (UInt64, UInt64, UInt64).self) else {
            throw .truncated("full backup")
        }
        try checkIndex(LogIndex(rawValue: index))
        guard max(time, due) <= UnixTime.latest.seconds else {
            throw .tooLarge(field: "time", value: max(time, due), limit: UnixTime.latest.seconds)
        }
        self.init(
            index: LogIndex(rawValue: index), time: UnixTime(seconds: time),
            nextDue: due == 0 ? nil : UnixTime(seconds: due))
    }
}

/// The payload of an entry of kind ``EntryKind/archive``; the layout is in `proto-spec.md`.
package enum ArchiveCommand: Equatable, Sendable {
    /// The state after this entry can be restored from an archive.
    case archived(through: LogIndex, backup: FullBackupReport? = nil)
    /// The nodes no longer expect an archive to keep up.
    case stopMonitoring
    /// The archive has lost files, so earlier reports no longer hold.
    case withdrawn

    private enum Kind: UInt8 {
        case archived = 1
        case stopMonitoring = 2
        case archivedWithBackup = 3
        case withdrawn = 4
    }

    /// The lowest level that allows it.
    package var level: Level {
        switch self {
        case .archived(_, .some), .withdrawn: .backupReports
        case .archived, .stopMonitoring: .archive
        }
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        switch self {
        case .archived(let index, nil): buffer.writeMultipleIntegers(Kind.archived.rawValue, index.rawValue)
        case .archived(let index, let backup?):
            buffer.writeMultipleIntegers(Kind.archivedWithBackup.rawValue, index.rawValue)
            backup.write(into: &buffer)
        case .stopMonitoring: buffer.writeInteger(Kind.stopMonitoring.rawValue)
        case .withdrawn: buffer.writeInteger(Kind.withdrawn.rawValue)
        }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        guard let rawKind: UInt8 = body.readInteger() else { throw .truncated("archive command") }
        let kind = Kind(rawValue: rawKind)
        switch kind {
        case .archived, .archivedWithBackup:
            guard let index: LogIndex = body.readInteger() else { throw .truncated("archived index") }
            try checkIndex(index)
            let backup = kind == .archivedWithBackup ? try FullBackupReport(from: &body) : nil
            self = .archived(through: index, backup: backup)
        case .stopMonitoring: self = .stopMonitoring
        case .withdrawn: self = .withdrawn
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
        case .noOp, .cleanup, .archive: return false
        case .command, .configuration, .transaction, .lease, .token: return true
        case .clock:
            guard let clock = try? ClockEntry(from: payload) else { return true }
            return clock.due.contains { $0.subject != .idempotencyKeys }
        case .history: return timeLabel == nil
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
