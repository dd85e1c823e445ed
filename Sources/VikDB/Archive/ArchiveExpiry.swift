import VikWire

/// Deletes the files that no retained state needs. Calls block.
struct ArchiveExpiry {
    /// The most runs whose paths are held in memory. If more have expired, the archive is listed again.
    private static let maxRunsPerListing: Int = 50_000
    /// The rest waits for the next review.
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
        var oldestNeeded: LogIndex = 0
        // An old time after a recent one comes from a clock that was behind. A time in the future must not keep the
        // files after it for ever.
        let candidates = backups.dropLast(minBackups - 1).prefix { !retained.contains($0.backupTime!) }
        for backup in candidates.reversed() where backup.backupTime! < retained.lowerBound {
            let index = backup.last.index
            let replacesAnyFile = summary.oldestRunEnd <= index || backups[0].last.index < index
            guard replacesAnyFile else { break }
            if try inspector.isIntact(backup) {
                oldestNeeded = index
                break
            }
        }
        self.summary = summary
        self.oldestNeeded = oldestNeeded
        abandonedBefore = backups.dropLast().last?.last.index ?? 0
    }

    /// - Returns: their number.
    func deleteFiles(in storage: any ArchiveStorage) throws(ArchiveError) -> Int {
        guard oldestNeeded > 0 || summary.oldestPartialEnd < abandonedBefore else { return 0 }
        var count = 0
        for _ in 0..<Self.maxListings {
            var backups: [String] = []
            var others: [String] = []
            try storage.forEachFile(of: summary.cluster) { file, condition in
                let isPartial = condition == .partial
                if file.backupTime != nil, !isPartial {
                    if file.last.index < oldestNeeded { backups.append(file.path) }
                } else if others.count < Self.maxRunsPerListing {
                    let isExpired = isPartial ? file.last.index < abandonedBefore : file.last.index <= oldestNeeded
                    if isExpired { others.append(file.path + (isPartial ? ArchiveFile.partialSuffix : "")) }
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
