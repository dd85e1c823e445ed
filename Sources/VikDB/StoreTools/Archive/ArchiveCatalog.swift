import VikPlatform
import VikWire

/// One cluster's files in an archive, and the states that they can restore. It does no I/O.
package struct ArchiveCatalog: Sendable {
    /// Consecutive states that can all be restored: a backup, and every entry that follows without a hole.
    package struct Period: Sendable {
        /// At least one, oldest first.
        package fileprivate(set) var backups: [ArchiveFile]
        /// Each begins no later than the one before it ends, and ends later.
        package fileprivate(set) var runs: [ArchiveFile] = []

        package var first: LogIndex { backups[0].last.index }
        package var last: LogPlace { (runs.last ?? backups[0]).last }
        /// The earliest time that can be asked for.
        package var firstTime: UnixTime { earliestBackupTime.adding(.seconds(1)) }
        /// The time of the last write, or of the backup if none follows it.
        package var lastTime: UnixTime { lastLabel ?? earliestBackupTime }
        /// The time of the first backup. If its name is later than every write since, a clock was ahead, and the time
        /// of the first of those writes is used instead.
        package var earliestBackupTime: UnixTime {
            let named = backups[0].backupTime!
            guard let lastLabel, lastLabel < named else { return named }
            let firstRunWithWrites = runs.first { $0.previous >= first && $0.labels != nil }
            guard let firstLabel = firstRunWithWrites?.labels?.lowerBound else { return named }
            return min(named, firstLabel)
        }

        private var lastLabel: UnixTime? { runs.last { $0.labels != nil }?.labels?.upperBound }

        /// The backup from which the replay to `index` is shortest. The period must contain that index.
        func newestBackup(through index: LogIndex) -> ArchiveFile {
            precondition(first <= index, "a period begins with a backup")
            return backups.last { $0.last.index <= index }!
        }

        /// The runs that lead from the state at `start` to the state at `end`.
        func runs(after start: LogIndex, through end: LogIndex) -> [ArchiveFile] {
            var needed: [ArchiveFile] = []
            for run in runs where run.last.index > start {
                needed.append(run)
                if run.last.index >= end { break }
            }
            return needed
        }
    }

    package let cluster: ClusterID
    /// The complete files, sorted by the state that they continue.
    package private(set) var files: [ArchiveFile]
    /// Oldest first, with a gap between any two.
    package private(set) var periods: [Period] = []
    /// The highest index of any file, whether or not its state can be restored.
    package let lastIndex: LogIndex

    package init(of cluster: ClusterID, files: [ArchiveFile] = []) {
        self.cluster = cluster
        self.files = files.sorted { ($0.previous, $0.last.index) < ($1.previous, $1.last.index) }
        lastIndex = files.lazy.map(\.last.index).max() ?? 0
        findPeriods()
    }

    /// Each backup begins a period, unless the period before it already reaches its state. A period takes runs for as
    /// long as they continue it without a hole.
    private mutating func findPeriods() {
        var runs = files.filter { !$0.isBackup }[...]
        periods = []
        for backup in files where backup.isBackup {
            if let end = periods.last?.last.index, end >= backup.last.index {
                periods[periods.count - 1].backups.append(backup)
                continue
            }
            var period = Period(backups: [backup])
            while let run = runs.first, run.previous <= period.last.index {
                if run.last.index > period.last.index { period.runs.append(run) }
                runs.removeFirst()
            }
            periods.append(period)
        }
    }

    /// Leaves out a file that turned out to be damaged.
    mutating func remove(_ file: ArchiveFile) {
        files.removeAll { $0 == file }
        findPeriods()
    }

    /// - Throws: ``ArchiveError/unreachable(_:)`` with the nearest state that can be restored.
    func period(containing index: LogIndex) throws(ArchiveError) -> Period {
        let earlier = periods.last { $0.first <= index }
        guard let earlier, index <= earlier.last.index else { throw unreachable("index \(index)", after: earlier) }
        return earlier
    }

    /// The error for a point that cannot be restored. It names the nearest state that can.
    ///
    /// - Parameter earlier: the last period that begins before the point.
    func unreachable(_ point: String, after earlier: Period?) -> ArchiveError {
        if let earlier {
            let last = earlier.last.index
            let time = WallClock.text(of: earlier.lastTime)
            let cause =
                last < lastIndex ? "the entries after \(last) are missing or damaged" : "the archive has no later write"
            return .unreachable(
                "\(point) cannot be restored, because \(cause); "
                    + "the last state before it is -at \(last), written \(time)"
            )
        }
        guard let first = periods.first else {
            return .unreachable("\(point) cannot be restored, because the archive has no intact full backup")
        }
        return .unreachable(
            "\(point) cannot be restored, because no intact full backup is that old; the oldest state is "
                + "-at \(first.first), backed up \(WallClock.text(of: first.earliestBackupTime))")
    }
}
