import VikPlatform
import VikService
import VikStorage
import VikWire

/// A search of the log for the oldest write that is not archived.
package struct ArchiveScan: Sendable {
    private static let maxBytes: Int = 256 << 10

    /// The last archived entry when the search began.
    fileprivate let archived: LogIndex
    /// The last entry that was searched.
    fileprivate let through: LogIndex
    /// Whether the search found a write that needs a backup.
    fileprivate let hasWrite: Bool
    /// When that write was made.
    fileprivate let time: UnixTime?

    /// May block.
    init(_ engine: Engine, _ log: LogStore, archived: LogIndex, after searched: LogIndex) throws(StorageError) {
        let view = engine.view()
        var timeline = try HistoryTimeline(view)
        self.archived = archived
        var entries: [Entry] = []
        if searched < view.index {
            entries = try log.read(from: searched + 1, through: view.index, maxBytes: Self.maxBytes)
        }
        let write = entries.first(where: \.needsBackup)
        // A new leader's label may be much older than the first write after it, and configurations have no label. In
        // those cases the next label is the better estimate.
        var label = try write.flatMap { write throws(StorageError) in try timeline.label(of: write.index) }
        let labelIndex: LogIndex = label?.index ?? 0
        if labelIndex <= archived || write?.kind == .configuration {
            label = try timeline.firstLabel(after: write?.index ?? archived)
        }
        time = label?.time
        // Where the log no longer has the entries, a label is the only sign of a write.
        hasWrite = entries.isEmpty ? time != nil : write != nil
        through = entries.last?.index ?? max(searched, log.base.index)
    }

    /// Assumes that the entries have a write, so that a damaged log does not hide a stopped archiver.
    init(archived: LogIndex, unreadableAfter searched: LogIndex) {
        self.archived = archived
        through = searched
        hasWrite = true
        time = nil
    }
}

/// Keeps track of the oldest write that is not archived, and of the entries that a responsive archiver still needs.
struct ArchiveMonitor {
    /// An archiver counts as responsive for this long after a report or a request. It may be silent while it uploads
    /// one file.
    private static let silenceTimeout: NodeDuration = .minutes(2)
    /// The requests of this many rounds are remembered, so that a fast archiver does not hide a slow one.
    private static let maxRequests: Int = 10

    private var record: ArchiveRecord?
    /// No entry after the archived one, up to this one, needs a backup.
    private var searched: LogIndex = 0
    /// When the oldest write that is not archived was found, how old it was then, and its time label.
    private var oldestWrite: (foundAt: NodeInstant, age: Duration, time: UnixTime?)?
    private var isScanning: Bool = false
    /// For each recent round, the lowest index after which an archiver has read the log here.
    private var requests: [(after: LogIndex, at: NodeInstant)] = []

    /// Follows the archivers' newest report.
    ///
    /// - Returns: the arguments of the next ``ArchiveScan``, if one is due. The caller must then run and finish it.
    mutating func update(_ record: ArchiveRecord?, applied: LogIndex) -> (archived: LogIndex, searched: LogIndex)? {
        if record?.index != self.record?.index {
            searched = record?.index ?? 0
            oldestWrite = nil
        }
        self.record = record
        guard let record, record.unarchivedSince == nil, oldestWrite == nil, searched < applied, !isScanning else {
            return nil
        }
        isScanning = true
        return (record.index, searched)
    }

    mutating func finish(_ scan: ArchiveScan, now: NodeInstant, wallTime: UnixTime?) {
        isScanning = false
        // A report that arrived during the scan makes its result obsolete.
        guard scan.archived == record?.index else { return }
        searched = scan.through
        guard scan.hasWrite else { return }
        oldestWrite = (now, Self.duration(from: scan.time, to: wallTime), scan.time)
    }

    /// See ``NodeStatus/unarchivedTime``. It is at least this node's uptime, whatever the wall clock says.
    func unarchivedTime(at now: NodeInstant, wallTime: UnixTime?) -> Duration? {
        record?.unarchivedSince.map { max(Self.duration(from: $0, to: wallTime), .seconds((now - .start).seconds)) }
    }

    func status(at now: NodeInstant, wallTime: UnixTime?) -> ArchiveStatus? {
        guard let record, record.unarchivedSince == nil else { return nil }
        var lag: Duration = .zero
        if let oldestWrite {
            let sinceFound = now - oldestWrite.foundAt
            // Ticks omit a suspension, and the wall clock may be set back. Neither may hide a stopped archiver.
            let byTicks = oldestWrite.age + .seconds(sinceFound.seconds)
            lag = max(byTicks, Self.duration(from: oldestWrite.time, to: wallTime))
        }
        let backup = record.backup.map { backup in
            ArchiveStatus.FullBackup(
                age: Self.duration(from: backup.time, to: wallTime),
                overdue: Self.duration(from: backup.nextDue, to: wallTime))
        }
        return ArchiveStatus(index: record.index, lag: lag, fullBackup: backup)
    }

    /// Zero if either time is unknown, or `start` is the later one.
    private static func duration(from start: UnixTime?, to end: UnixTime?) -> Duration {
        guard let start, let end else { return .zero }
        return end.duration(since: start)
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
        var positions = requests.filter { now - $0.at < Self.silenceTimeout }.map(\.after)
        // An archiver that leaves a write unarchived for this long no longer counts as responsive.
        let hasStalled = oldestWrite.map { now - $0.foundAt >= Self.silenceTimeout } ?? false
        if let record, !hasStalled { positions.append(record.index) }
        return positions.filter { $0 >= floor }.min()
    }
}
