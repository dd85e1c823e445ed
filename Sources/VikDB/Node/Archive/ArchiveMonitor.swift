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

/// Keeps track of the oldest write that is not archived.
struct ArchiveMonitor {
    private var archived: LogIndex?
    /// No entry after the archived one, up to this one, needs a backup.
    private var searched: LogIndex = 0
    /// When that write was found, and how old it was then.
    private var oldestWrite: (foundAt: NodeInstant, seconds: UInt64)?
    private var isScanning: Bool = false

    /// - Returns: the arguments of the next ``ArchiveScan``, if one is due.
    mutating func update(archived: LogIndex?, applied: LogIndex) -> (archived: LogIndex, searched: LogIndex)? {
        if archived != self.archived { (self.archived, searched, oldestWrite) = (archived, archived ?? 0, nil) }
        guard let archived, oldestWrite == nil, searched < applied, !isScanning else { return nil }
        isScanning = true
        return (archived, searched)
    }

    mutating func finish(_ scan: ArchiveScan, now: NodeInstant, wallTime: UnixTime?) {
        isScanning = false
        guard scan.archived == archived else { return }
        searched = scan.through
        guard scan.hasWrite else { return }
        let (written, current) = (scan.time?.seconds ?? .max, wallTime?.seconds ?? 0)
        oldestWrite = (now, current - min(current, written))
    }

    func status(at now: NodeInstant) -> ArchiveStatus? {
        archived.map { index in
            ArchiveStatus(
                index: index, lagSeconds: oldestWrite.map { $0.seconds + UInt64((now - $0.foundAt).seconds) } ?? 0)
        }
    }
}
