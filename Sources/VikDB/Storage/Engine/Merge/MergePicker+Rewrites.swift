import VikPlatform
import VikWire

/// Rewrites, which make progress where a merge into the next level does not fit on the disk. Each commits on its own,
/// needs space only for the entries that it keeps, and never leaves more bytes than it found.
extension MergePicker {
    /// The tables that may hold garbage, oldest first: a tombstone can be dropped only after what it hides.
    func rewriteCandidates(_ levels: [[TableMetadata]], effectsFloor: LogIndex) -> [UInt64] {
        var numbers: [UInt64] = []
        for level in levels.indices.reversed() {
            for table in levels[level].reversed() {
                let hasOwnGarbage = table.tombstones > 0 || mayDropEffects(of: table, through: effectsFloor)
                if hasOwnGarbage || isBelowAnother(table, on: level, levels) { numbers.append(table.number) }
            }
        }
        return numbers
    }

    /// Whether a newer table overlaps `table`, and so may hide some of its versions.
    private func isBelowAnother(_ table: TableMetadata, on level: Int, _ levels: [[TableMetadata]]) -> Bool {
        // The tables of level 0 overlap each other, so each is a sorted run of its own.
        let newerOnLevel0 = levels[0].filter { level > 0 || $0.number > table.number }
        var newerRuns: [[TableMetadata]] = newerOnLevel0.map { [$0] }
        newerRuns += levels[..<level].dropFirst()
        return newerRuns.contains { run in !overlap(of: [table], with: run).isEmpty }
    }

    /// Combines the smallest tables of a full level 0 into one, so that frequent small flushes cause no write stall.
    ///
    /// - Parameter maxBytes: the limit for their total size.
    /// - Returns: nil unless at least two fit.
    func level0Consolidation(_ levels: [[TableMetadata]], maxBytes: UInt64) -> MergePlan? {
        guard levels[0].count >= level0Tables else { return nil }
        var chosen: [TableMetadata] = []
        let smallestFirst = levels[0].sorted { ($0.fileBytes, $0.number) < ($1.fileBytes, $1.number) }
        for table in smallestFirst {
            guard chosen.fileBytes + table.fileBytes <= maxBytes else { break }
            // While there are few tables, a large one is not rewritten for each small one that arrives.
            let isUrgent = levels[0].count - chosen.count >= 2 * level0Tables
            let isOfSimilarSize = chosen.isEmpty || table.fileBytes <= 2 * chosen.fileBytes
            guard isUrgent || isOfSimilarSize else { break }
            chosen.append(table)
        }
        return chosen.count < 2 ? nil : MergePlan(rewriting: chosen, on: 0, .size)
    }
}

extension MergePlan {
    init(rewriting tables: [TableMetadata], on level: Int, _ cause: MergeCause) {
        self.init(level: level, outputLevel: level, upper: tables.map(\.number), lower: [], cause: cause)
    }
}
