import VikWire

/// Deletes the files that no retained state needs. Calls block.
struct ArchiveExpiry {
    /// The most runs whose paths are held in memory. If more have expired, the archive is listed again.
    private static let maxRunsPerListing: Int = 50_000
    /// Files that are left after this many listings wait for the next review.
    private static let maxListings: Int = 20

    private let summary: ArchiveSummary
    /// The index of the backup that replaces the files before it; 0 if nothing has expired.
    private let oldestNeeded: LogIndex
    /// Whoever was writing a partial file that ends before this has had a whole backup interval to finish.
    private let abandonedBefore: LogIndex

    /// Finds the backup from which every state in `retained` can be restored, and reads it back, because its name
    /// proves nothing about its bytes (invariant 50).
    ///
    /// - Parameter minBackups: this many of the newest backups stay whatever their times.
    init(_ summary: ArchiveSummary, retained: ClosedRange<UnixTime>, minBackups: Int, _ inspector: ArchiveInspector)
        throws(ArchiveError)
    {
        let backups = summary.backups
        self.summary = summary
        oldestNeeded = try Self.findOldestNeeded(in: summary, retained: retained, minBackups: minBackups, inspector)
        let secondNewestBackup = backups.dropLast().last
        abandonedBefore = secondNewestBackup?.last.index ?? 0
    }

    /// The index of the newest intact backup from before `retained`; 0 if there is none that replaces any file.
    private static func findOldestNeeded(
        in summary: ArchiveSummary, retained: ClosedRange<UnixTime>, minBackups: Int, _ inspector: ArchiveInspector
    ) throws(ArchiveError) -> LogIndex {
        let backups = summary.backups
        // The chosen backup stays too, so it counts as one of the `minBackups`.
        let oldEnough = backups.dropLast(minBackups - 1)
        // An old time after a retained one comes from a clock that was behind, so the search ends at the first retained
        // one. It passes over a time in the future, which must not keep the files after it for ever.
        let candidates = oldEnough.prefix { !retained.contains($0.backupTime!) }
        for backup in candidates.reversed() where backup.backupTime! < retained.lowerBound {
            let index = backup.last.index
            let replacesAnyFile = summary.oldestRunEnd <= index || backups[0].last.index < index
            guard replacesAnyFile else { break }
            if try inspector.isIntact(backup) { return index }
        }
        return 0
    }

    /// Deletes the expired files, and the partial files that were abandoned.
    ///
    /// - Returns: the number of deleted files.
    func deleteFiles(in storage: any ArchiveStorage) throws(ArchiveError) -> Int {
        guard oldestNeeded > 0 || summary.oldestPartialEnd < abandonedBefore else { return 0 }
        var count = 0
        for _ in 0..<Self.maxListings {
            var backups: [String] = []
            var others: [String] = []
            try storage.forEachFile(of: summary.cluster) { file, condition in
                let end = file.last.index
                let canHoldMore = others.count < Self.maxRunsPerListing
                if condition == .partial {
                    if end < abandonedBefore, canHoldMore { others.append(file.path + ArchiveFile.partialSuffix) }
                } else if file.isBackup {
                    if end < oldestNeeded { backups.append(file.path) }
                } else if end <= oldestNeeded, canHoldMore {
                    others.append(file.path)
                }
            }
            // Backups go first, so that a reader never sees a period with holes in it.
            try storage.remove(backups.sorted())
            try storage.remove(others)
            count += backups.count + others.count
            if others.count < Self.maxRunsPerListing { break }
        }
        return count
    }
}
