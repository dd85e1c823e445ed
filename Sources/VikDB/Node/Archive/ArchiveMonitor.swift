import VikWire

/// A search of the log for the oldest write that is not archived.
package struct ArchiveScan: Sendable {
    private static let maxBytes: Int = 256 << 10

    fileprivate let archived: LogIndex
    /// The last entry that was searched.
    fileprivate let through: LogIndex
    fileprivate let hasWrite: Bool
    /// When that write was made.
    fileprivate let time: UnixTime?

    /// May block.
    init(_ engine: Engine, _ log: LogStore, archived: LogIndex, after searched: LogIndex) throws(StorageError) {
        let view = engine.view()
        var timeline = try HistoryTimeline(view)
        self.archived = archived
        let entries =
            searched < view.index
            ? try log.read(from: searched + 1, through: view.index, maxBytes: Self.maxBytes) : []
        let write = entries.first(where: \.needsBackup)
        // A new leader's label may be much older than the first write after it, and configurations have no label.
        var label = try write.flatMap { write throws(StorageError) in try timeline.label(of: write.index) }
        if label?.index ?? 0 <= archived || write?.kind == .configuration {
            label = try timeline.firstLabel(after: write?.index ?? archived)
        }
        time = label?.time
        // Where the log no longer has the entries, a label is the only sign of a write.
        hasWrite = entries.isEmpty ? time != nil : write != nil
        through = entries.last?.index ?? max(searched, log.base.index)
    }
}

/// Keeps track of the oldest write that is not archived, and of the entries that a responsive archiver still needs.
struct ArchiveMonitor {
    /// An archiver counts as responsive for this long after a report or a request. It may be silent while it uploads
    /// one file.
    private static let patience: NodeDuration = .minutes(2)
    /// The requests of this many rounds are remembered, so that a fast archiver does not hide a slow one.
    private static let maxRequests: Int = 10

    private var record: ArchiveRecord?
    /// No entry after the archived one, up to this one, needs a backup.
    private var searched: LogIndex = 0
    /// When that write was found, and how old it was then.
    private var oldestWrite: (foundAt: NodeInstant, seconds: UInt64)?
    private var isScanning: Bool = false
    private var requests: [(after: LogIndex, at: NodeInstant)] = []

    /// - Returns: the arguments of the next ``ArchiveScan``, if one is due.
    mutating func update(_ record: ArchiveRecord?, applied: LogIndex) -> (archived: LogIndex, searched: LogIndex)? {
        if record?.index != self.record?.index {
            searched = record?.index ?? 0
            oldestWrite = nil
        }
        self.record = record
        guard let record, oldestWrite == nil, searched < applied, !isScanning else { return nil }
        isScanning = true
        return (record.index, searched)
    }

    mutating func finish(_ scan: ArchiveScan, now: NodeInstant, wallTime: UnixTime?) {
        isScanning = false
        guard scan.archived == record?.index else { return }
        searched = scan.through
        guard scan.hasWrite else { return }
        oldestWrite = (now, Self.seconds(from: scan.time, to: wallTime))
    }

    func status(at now: NodeInstant, wallTime: UnixTime?) -> ArchiveStatus? {
        guard let record else { return nil }
        let lag = oldestWrite.map { $0.seconds + UInt64((now - $0.foundAt).seconds) } ?? 0
        let backup = record.backup.map {
            ArchiveStatus.FullBackup(
                ageSeconds: Self.seconds(from: $0.time, to: wallTime),
                overdueSeconds: Self.seconds(from: $0.nextDue, to: wallTime))
        }
        return ArchiveStatus(index: record.index, lagSeconds: lag, fullBackup: backup)
    }

    /// Zero if either time is unknown, or `start` is the later one.
    private static func seconds(from start: UnixTime?, to end: UnixTime?) -> UInt64 {
        guard let start, let end, start < end else { return 0 }
        return end.seconds - start.seconds
    }

    // MARK: The log

    /// - Parameter index: the lowest one after which this node has served entries since the last call.
    mutating func noteRequest(after index: LogIndex, at now: NodeInstant) {
        requests = requests.suffix(Self.maxRequests - 1) + [(index, now)]
    }

    /// The last entry that no responsive archiver needs; nil if there is no such archiver.
    ///
    /// Reports reach every node, so an archiver can turn to another one. Requests cover an archiver that has nothing to
    /// report yet, because its first full backup is still running.
    ///
    /// - Parameter floor: the log cannot wait for an archiver that is behind this entry.
    func lastUnneeded(notBefore floor: LogIndex, at now: NodeInstant) -> LogIndex? {
        var positions = requests.filter { now - $0.at < Self.patience }.map(\.after)
        let hasStalled = oldestWrite.map { now - $0.foundAt >= Self.patience } ?? false
        if let record, !hasStalled { positions.append(record.index) }
        return positions.filter { $0 >= floor }.min()
    }
}
