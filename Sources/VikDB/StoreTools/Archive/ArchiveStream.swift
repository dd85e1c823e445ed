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
    /// The last known entry that a client or an operator caused. An idle cluster writes only other entries.
    private var lastWrite: LogIndex = 0
    /// The checksum of the last entry that was fetched; nil until one is known.
    private var checksum: UInt32?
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
    var restorable: LogIndex {
        let withoutNewRuns = max(listedEnd, backupIndex)
        return hasBase ? max(withoutNewRuns, stored) : withoutNewRuns
    }
    var hasWritesSinceBackup: Bool { lastWrite > backupIndex }
    var hasUnstoredWrites: Bool { sealed != nil || hasBufferedWrites }
    var hasBufferedWrites: Bool { !buffer.isEmpty && lastWrite > buffer.previous.index }
    /// The entries before a backup connect it to the earlier ones, even if none of them is a write.
    var bufferLeadsToBackup: Bool { buffer.previous.index < backupIndex && backupIndex <= buffer.last.index }

    /// The files whose loss would most likely show that the archive has vanished or was rolled back.
    var filesToCheck: [NeededFile] {
        let runsAfterBackup = recentRuns.filter { $0.file.last.index > backupIndex }
        guard let backup else { return runsAfterBackup }
        return [backup] + runsAfterBackup
    }

    /// What to tell the cluster; nil unless the stored entries continue a backup.
    func report(backupInterval: Duration) -> ArchiveReport? {
        guard hasBase, let time = backup?.file.backupTime else { return nil }
        let due = min(time.adding(backupInterval), .latest)
        let backup = FullBackupReport(index: backupIndex, time: time, nextDue: hasWritesSinceBackup ? due : nil)
        return ArchiveReport(cluster: cluster, index: restorable, backup: backup)
    }

    /// - Throws: ``ArchiveError/diverged(_:_:)`` unless the page continues the entries before it.
    mutating func append(_ page: EntryRun) throws(ArchiveError) {
        guard isContinued(by: page) else { throw .diverged(cluster, buffer.last.index) }
        link = .confirmed
        buffer.append(contentsOf: page)
        checksum = checksum ?? page.previousChecksum
        for entry in page.entries {
            if entry.index == page.last.index { checksum = entry.checksum }
            if entry.needsBackup { lastWrite = max(lastWrite, entry.index) }
            if let time = entry.timeLabel { clusterTime = time }
        }
    }

    /// Whether the page follows the last entry that was fetched. Index and term are not proof, because a cluster that
    /// was started from an old copy of its directories can use both again. So checksums are compared too, if known.
    private func isContinued(by page: EntryRun) -> Bool {
        guard page.previous == buffer.last else { return false }
        guard let checksum, let expected = page.previousChecksum else { return true }
        return checksum == expected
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

    /// Keeps only the newest run for the next check, since the others have just been found.
    mutating func noteChecked() { recentRuns = recentRuns.suffix(1) }

    /// - Parameter time: when the backup began, by the node's clock.
    mutating func noteBackup(_ new: NeededFile, time: UnixTime) {
        if new.file.last.index >= backupIndex { backup = new }
        clusterTime = time
    }

    func checkInvariants() {
        precondition(start <= stored, "the stream begins with what is stored")
        precondition(sealed?.isEmpty != true, "an empty run is never stored")
        if let sealed { precondition(sealed.last == buffer.previous, "the buffer follows the sealed run") }
        if link == .unconfirmed { precondition(buffer.isEmpty && sealed == nil, "the first page confirms the link") }
        precondition(recentRuns.count <= Self.maxRecentRuns, "a check has a bounded cost")
    }
}
