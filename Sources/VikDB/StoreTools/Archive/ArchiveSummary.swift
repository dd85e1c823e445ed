import VikWire

/// What an archiver needs to know of one cluster's files. It does no I/O.
///
/// Unlike an ``ArchiveCatalog`` it keeps no list of runs, only the ranges of entries that they hold. So its size
/// depends on the number of full backups and gaps, and not on the number of files.
package struct ArchiveSummary: Sendable {
    /// Consecutive states that can all be restored, as in ``ArchiveCatalog/Period``.
    package struct Period: Equatable, Sendable {
        package let first: LogIndex
        package let last: LogPlace
    }

    /// Entries that runs hold without a hole.
    private struct Span {
        let previous: LogIndex
        var last: LogPlace
    }

    /// A server that loses power may lose what it has not synced. This many files cover over a minute by default.
    private static let maxNewestRuns: Int = 8

    package let cluster: ClusterID
    /// The runs that end at the highest indexes, newest first.
    private(set) var newestRuns: [ArchiveFile] = []
    /// The lowest index at which a run ends.
    private(set) var oldestRunEnd: LogIndex = .max
    /// The lowest index at which a partial file ends: one that is being written, or was abandoned halfway.
    private(set) var oldestPartialEnd: LogIndex = .max
    /// One of the files that were left out because they have no bytes.
    var emptyFile: ArchiveFile?
    var retentionRecord: RetentionRecord?
    private var newestLabelledRun: ArchiveFile?
    private var unsortedBackups: [ArchiveFile] = []
    private var spans: [Span] = []
    /// Spans are merged once there are this many. A listing may come in any order, so they cannot be merged as they
    /// arrive.
    private var mergeThreshold: Int = 64

    package init(of cluster: ClusterID) { self.cluster = cluster }

    package mutating func add(_ file: ArchiveFile) {
        if file.isBackup { return unsortedBackups.append(file) }
        oldestRunEnd = min(oldestRunEnd, file.last.index)
        let newestLabelledEnd = newestLabelledRun?.last.index ?? 0
        if file.labels != nil, file.last.index > newestLabelledEnd { newestLabelledRun = file }
        let position = newestRuns.firstIndex { $0.last.index < file.last.index } ?? newestRuns.count
        newestRuns.insert(file, at: position)
        if newestRuns.count > Self.maxNewestRuns { newestRuns.removeLast() }

        spans.append(Span(previous: file.previous, last: file.last))
        guard spans.count >= mergeThreshold else { return }
        spans = mergedSpans
        mergeThreshold = max(mergeThreshold, 2 * spans.count)
    }

    mutating func addPartial(_ file: ArchiveFile) { oldestPartialEnd = min(oldestPartialEnd, file.last.index) }

    /// Oldest first.
    var backups: [ArchiveFile] { unsortedBackups.sorted { $0.last.index < $1.last.index } }

    /// The last reading of the cluster's wall clock in any run.
    var clusterTime: UnixTime? { newestLabelledRun?.labels?.upperBound }

    /// Oldest first, with a gap between any two.
    package var periods: [Period] {
        var spans = mergedSpans[...]
        var periods: [Period] = []
        for backup in backups {
            let index = backup.last.index
            if let end = periods.last?.last.index, index <= end { continue }
            spans = spans.drop { $0.last.index <= index }
            var last = backup.last
            if let span = spans.first, span.previous <= index { last = span.last }
            periods.append(Period(first: index, last: last))
        }
        return periods
    }

    /// The spans in the order of the log. Those that touch or overlap are joined, so there is a hole between any two.
    private var mergedSpans: [Span] {
        var merged: [Span] = []
        for span in spans.sorted(by: { $0.previous < $1.previous }) {
            guard let end = merged.last?.last.index, span.previous <= end else {
                merged.append(span)
                continue
            }
            if span.last.index > end { merged[merged.count - 1].last = span.last }
        }
        return merged
    }
}
