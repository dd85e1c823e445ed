import VikWire

/// A file on which the newest state depends.
package struct NeededFile: Equatable, Sendable {
    package let file: ArchiveFile
    /// Nil if the file was only found in a listing.
    package let size: Int?
}

/// What an archiver tells its cluster.
package struct ArchiveReport: Equatable, Sendable {
    package let cluster: ClusterID
    /// The newest state that can be restored.
    package let index: LogIndex
    package let backup: FullBackupReport
}

/// A stretch of one cluster's log on its way to the archive. It does no I/O.
///
/// An entry is first in the ``buffer``, then in the ``sealed`` run while that is written, and then stored:
///
///     start ... stored | sealed | buffer | not fetched yet
struct ArchiveStream {
    enum Link {
        /// It is not known yet whether the cluster's log continues the archive, so nothing may be stored or reported.
        case unconfirmed
        case confirmed
        /// The log does not continue here. What was fetched is still stored.
        case ended
    }

    /// The most runs that are looked up before one report.
    private static let maxRecentRuns: Int = 16

    private(set) var link: Link
    /// The archive has every entry after this one, up to ``stored``.
    private let start: LogIndex
    /// The newest state that the archive could restore when it was listed.
    private let listedEnd: LogIndex
    private(set) var buffer: EntryRun
    private(set) var sealed: EntryRun?
    /// The newest full backup.
    private(set) var backup: NeededFile?
    /// The runs stored since the last check, and the one before them.
    private var recentRuns: [NeededFile] = []
    private var lastWrite: LogIndex = 0
    /// Of the last entry that was fetched.
    private var checksum: UInt32?
    /// The first known entry that only a build that reads daily folders can replay.
    private var firstModernEntry: LogIndex = .max
    /// The latest reading of the cluster's wall clock, from a label or a backup.
    private(set) var clusterTime: UnixTime?

    /// - Parameters:
    ///   - period: the one to continue; nil to begin at `head`, the end of the cluster's log.
    init(_ summary: ArchiveSummary, continuing period: ArchiveSummary.Period?, head: LogPlace) {
        link = period == nil ? .confirmed : .unconfirmed
        start = period?.first ?? head.index
        listedEnd = summary.periods.last?.last.index ?? 0
        buffer = EntryRun(clusterID: summary.cluster, after: period?.last ?? head)
        backup = summary.backups.last.map { NeededFile(file: $0, size: nil) }
        clusterTime = summary.clusterTime
        guard let newestRun = summary.newestRuns.first else { return }
        if newestRun.day != nil { firstModernEntry = 0 }
        guard newestRun.last.index == listedEnd else { return }
        recentRuns = [NeededFile(file: newestRun, size: nil)]
        // A run is stored for the sake of a write, unless it leads to a backup.
        if newestRun.previous >= backupIndex { lastWrite = listedEnd }
    }

    var cluster: ClusterID { buffer.clusterID }
    var stored: LogIndex { (sealed ?? buffer).previous.index }
    private var backupIndex: LogIndex { backup?.file.last.index ?? 0 }

    /// Whether the stored entries continue a backup.
    var hasBase: Bool { backup != nil && backupIndex >= start }
    /// The newest state that can be restored; 0 if there is none.
    var restorable: LogIndex { max(listedEnd, backupIndex, hasBase ? stored : 0) }
    var hasWritesSinceBackup: Bool { lastWrite > backupIndex }
    var hasUnstoredWrites: Bool { sealed != nil || hasBufferedWrites }
    var hasBufferedWrites: Bool { !buffer.isEmpty && lastWrite > buffer.previous.index }
    /// The entries before a backup connect it to the earlier ones, even if none of them is a write.
    var bufferLeadsToBackup: Bool { buffer.previous.index < backupIndex && backupIndex <= buffer.last.index }

    /// Earlier builds see no files in daily folders, and would restore an older state without a word. So those folders
    /// are used only after an entry at which such a build stops.
    var usesDailyFolders: Bool { stored >= firstModernEntry }

    /// The files whose loss would most likely show that the archive has vanished or was rolled back.
    var filesToCheck: [NeededFile] {
        (backup.map { [$0] } ?? []) + recentRuns.filter { $0.file.last.index > backupIndex }
    }

    /// Nil unless the stored entries continue a backup.
    func report(backupInterval: Duration) -> ArchiveReport? {
        guard hasBase, let time = backup?.file.backupTime else { return nil }
        let due = min(time.adding(seconds: UInt64(backupInterval.components.seconds)), .latest)
        let backup = FullBackupReport(index: backupIndex, time: time, nextDue: hasWritesSinceBackup ? due : nil)
        return ArchiveReport(cluster: cluster, index: restorable, backup: backup)
    }

    /// - Throws: ``ArchiveError/diverged(_:_:)`` unless the page continues the entries before it.
    mutating func append(_ page: EntryRun) throws(ArchiveError) {
        var isContinuation = page.previous == buffer.last
        if let checksum, let expected = page.previousChecksum, checksum != expected { isContinuation = false }
        guard isContinuation else { throw .diverged(cluster, buffer.last.index) }
        link = .confirmed
        buffer.append(contentsOf: page)
        checksum = checksum ?? page.previousChecksum
        for entry in page.entries {
            if entry.index == page.last.index { checksum = entry.checksum }
            if entry.needsBackup { lastWrite = max(lastWrite, entry.index) }
            if let time = entry.timeLabel { clusterTime = time }
            if entry.kind == .archive, ArchiveCommand.level(of: entry.payload) >= .backupReports {
                firstModernEntry = min(firstModernEntry, entry.index)
            }
        }
    }

    mutating func end() { link = .ended }

    /// Sets the buffer aside for storing, so that fetching can go on.
    mutating func seal() {
        precondition(sealed == nil, "one run is stored at a time")
        sealed = buffer
        buffer = EntryRun(clusterID: cluster, after: buffer.last)
    }

    mutating func noteStored(_ run: NeededFile) {
        precondition(run.file.last == sealed?.last, "only the sealed run is stored")
        sealed = nil
        recentRuns = recentRuns.suffix(Self.maxRecentRuns - 1) + [run]
    }

    mutating func noteChecked() { recentRuns = recentRuns.suffix(1) }

    /// - Parameter time: when the backup began, by the node's clock.
    mutating func noteBackup(_ new: NeededFile, time: UnixTime) {
        if new.file.last.index >= backupIndex { backup = new }
        clusterTime = time
    }

    func checkInvariants() {
        precondition(start <= stored, "the stream begins with what is stored")
        precondition(sealed?.isEmpty != true, "an empty run is never stored")
        precondition((sealed?.last ?? buffer.previous) == buffer.previous, "the buffer follows the sealed run")
        precondition(link != .unconfirmed || buffer.isEmpty && sealed == nil, "the first page confirms the link")
        precondition(recentRuns.count <= Self.maxRecentRuns, "a check has a bounded cost")
    }
}
