import Synchronization
import VikWire

/// Finds out for an archiver which files are there and intact, and remembers those that are not. Calls block, and may
/// come from several threads.
final class ArchiveInspector: Sendable {
    /// A file that could not be read on this many occasions is left out like a damaged one. It may be in cold storage,
    /// and must not keep new writes from being archived.
    private static let maxReadFailures: Int = 3
    /// If the newest files are still damaged after this many listings, the archive is not continued.
    private static let maxListings: Int = 8

    private let storage: any ArchiveStorage
    private let onUnusableFile: @Sendable (ArchiveError) -> Void
    private let readFailures: Mutex<[ArchiveFile: Int]> = Mutex([:])

    init(_ storage: any ArchiveStorage, onUnusableFile: @escaping @Sendable (ArchiveError) -> Void) {
        self.storage = storage
        self.onUnusableFile = onUnusableFile
    }

    /// Lists the files, without those that are known to be unusable.
    func summary(of cluster: ClusterID) throws(ArchiveError) -> ArchiveSummary {
        let failures = readFailures.withLock { $0 }
        var summary = ArchiveSummary(of: cluster)
        let record: RetentionRecord? = try storage.forEachFile(of: cluster) { file, condition in
            switch condition {
            case .partial: summary.addPartial(file)
            case .empty: summary.emptyFile = file
            case .complete: if failures[file, default: 0] < Self.maxReadFailures { summary.add(file) }
            }
        }
        summary.retentionRecord = record
        return summary
    }

    /// Lists the files, and reads the newest ones, on which everything that follows will rest.
    ///
    /// - Throws: ``ArchiveError/diverged(_:_:)`` if the cluster has other entries than the archive.
    func checkedSummary(of cluster: ClusterID, against source: any ArchiveSource) throws(ArchiveError) -> ArchiveSummary
    {
        for _ in 0..<Self.maxListings {
            let summary = try summary(of: cluster)
            guard try areNewestFilesUsable(in: summary, source) else { continue }
            if let file = summary.emptyFile { onUnusableFile(.damaged(file, "it is empty")) }
            return summary
        }
        return ArchiveSummary(of: cluster)
    }

    /// Reads the newest backup's header, the newest run, and the other recent runs that follow the backup.
    ///
    /// - Returns: false if any of them is missing or unusable. The next listing then leaves it out.
    private func areNewestFilesUsable(in summary: ArchiveSummary, _ source: any ArchiveSource) throws(ArchiveError)
        -> Bool
    {
        guard let backup = summary.backups.last else { return true }
        let newestRun = summary.newestRuns.first
        let runs = summary.newestRuns.filter { $0 == newestRun || $0.last.index > backup.last.index }
        var areUsable = true
        var failure: ArchiveError?
        for file in [backup] + runs {
            do throws(ArchiveError) {
                let isUsable = try succeeds { () throws(ArchiveError) in
                    if file.isBackup {
                        // A backup may be large, so the rest of it is read later, while the archiver is at work.
                        try storage.withBackup(in: file) { _ in }
                    } else {
                        let run = try storage.run(in: file)
                        if file == newestRun { try Self.compare(run, with: source) }
                    }
                }
                if !isUsable { areUsable = false }
            } catch .unreadable(let file, let reason) {
                // The others are tried too, or each would need its own series of attempts.
                failure = .unreadable(file, reason)
            }
        }
        if let failure { throw failure }
        return areUsable
    }

    /// Compares an archived run with the cluster's log, as far as the cluster still has those entries.
    ///
    /// - Throws: ``ArchiveError/diverged(_:_:)`` if the cluster has other entries, or its log ends before the run does.
    private static func compare(_ run: EntryRun, with source: any ArchiveSource) throws(ArchiveError) {
        var archived = run.entries.makeIterator()
        var position = run.previous.index
        while position < run.last.index {
            guard let page = try source.entries(after: position)?.page, page.clusterID == run.clusterID else { return }
            guard !page.isEmpty else { throw .diverged(run.clusterID, run.last.index) }
            for entry in page.entries where entry.index <= run.last.index {
                let archivedEntry = archived.next()
                guard entry == archivedEntry else { throw .diverged(run.clusterID, entry.index) }
            }
            position = page.last.index
        }
    }

    /// Reads a backup to its end.
    func isIntact(_ backup: ArchiveFile) throws(ArchiveError) -> Bool {
        try succeeds { () throws(ArchiveError) in try storage.verifyBackup(in: backup) }
    }

    /// Whether all these files exist, with the sizes that they were written with.
    func areComplete(_ files: [NeededFile]) throws(ArchiveError) -> Bool {
        let sizes = try storage.sizes(of: files.map(\.file.path))
        var areComplete = true
        for needed in files {
            guard let size = sizes[needed.file.path] else {
                areComplete = false
                continue
            }
            // The size of a file that was only found in a listing is unknown, but no intact file is empty.
            let hasOtherSize = if let written = needed.size { size != written } else { false }
            guard size == 0 || hasOtherSize else { continue }
            areComplete = false
            leaveOut(needed.file, .damaged(needed.file, "its size has changed to \(size) bytes"))
        }
        return areComplete
    }

    /// - Returns: false if the file that `read` needs is missing or unusable.
    /// - Throws: if a later attempt may succeed.
    private func succeeds(_ read: () throws(ArchiveError) -> Void) throws(ArchiveError) -> Bool {
        do throws(ArchiveError) {
            try read()
            return true
        } catch .missing {
            return false
        } catch {
            guard let file = error.file else { throw error }
            if case .unreadable = error {
                let failures = countFailure(of: file)
                guard failures >= Self.maxReadFailures else { throw error }
            }
            leaveOut(file, error)
            return false
        }
    }

    /// Records a failed read, and returns how many there have been.
    private func countFailure(of file: ArchiveFile) -> Int {
        readFailures.withLock { failures in
            failures[file, default: 0] += 1
            return failures[file, default: 0]
        }
    }

    /// Keeps the file out of all later summaries, and reports why.
    private func leaveOut(_ file: ArchiveFile, _ error: ArchiveError) {
        readFailures.withLock { $0[file] = Self.maxReadFailures }
        onUnusableFile(error)
    }
}
