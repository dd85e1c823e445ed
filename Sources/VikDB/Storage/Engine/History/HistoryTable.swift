import VikWire

/// A table with versions of user keys that flushes and merges have discarded, as the manifest describes it.
///
/// History tables are dropped in the order of ``until``, which never falls from one to the next. A tombstone leaves the
/// live tables no earlier than the versions that it hides, so it also outlasts them here (invariant 49).
package struct HistoryTable: Equatable, Sendable {
    package var table: TableMetadata
    /// No earlier state is read from the table, and it holds no value that only earlier states need.
    package var first: LogIndex
    /// No state from this index on needs the table.
    package var until: LogIndex
    /// When it was written, by this node's clock.
    package var time: UnixTime
    /// The manifest does not record these, so a table from before the last start has none.
    var samples: [HistorySample] = []

    /// The samples, and one more for the rest of the file. Nothing is known about that rest, so it gets the earliest
    /// possible index: an estimate that is too low only keeps more history.
    var samplesOfWholeFile: [HistorySample] {
        let sampledBytes = samples.reduce(0) { $0 + $1.bytes }
        guard sampledBytes < table.fileBytes else { return samples }
        return samples + [HistorySample(until: first + 1, bytes: table.fileBytes - sampledBytes)]
    }
}

/// Stands for the versions in a history table that were overwritten or deleted at about the same index.
struct HistorySample: Equatable, Sendable {
    /// No state from this index on needs them.
    var until: LogIndex
    var bytes: UInt64
}

extension [HistorySample] {
    /// The oldest state that can be kept, together with all later ones, in `maxBytes`; nil if all states fit.
    func oldestState(fittingIn maxBytes: UInt64) -> LogIndex? {
        var bytes: UInt64 = 0
        for sample in sorted(by: { $0.until > $1.until }) {
            bytes += sample.bytes
            if bytes > maxBytes { return sample.until }
        }
        return nil
    }
}
