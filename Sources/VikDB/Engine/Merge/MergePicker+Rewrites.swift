import VikWire

/// Rewrites, which make progress where a merge into the next level does not fit on the disk. Each commits on its own,
/// needs space only for the entries that it keeps, and never leaves more bytes than it found.
extension MergePicker {
    /// The tables that may hold garbage, oldest first: a tombstone can be dropped only after what it hides.
    func rewriteCandidates(_ levels: [[TableMetadata]], effectsFloor: LogIndex) -> [UInt64] {
        levels.indices.reversed().flatMap { level in
            levels[level].reversed().filter { table in
                table.tombstones > 0 || mayDropEffects(of: table, through: effectsFloor)
                    || isBelowAnother(table, on: level, levels)
            }.map(\.number)
        }
    }

    private func isBelowAnother(_ table: TableMetadata, on level: Int, _ levels: [[TableMetadata]]) -> Bool {
        let newer = levels[0].filter { level > 0 || $0.number > table.number }.map { [$0] }
        return (newer + levels[..<level].dropFirst()).contains { !overlap(of: [table], with: $0).isEmpty }
    }

    /// Combines the smallest tables of a full level 0 into one, so that frequent small flushes cause no write stall.
    ///
    /// - Parameter maxBytes: the limit for their total size.
    /// - Returns: nil unless at least two fit.
    func level0Consolidation(_ levels: [[TableMetadata]], maxBytes: UInt64) -> MergePlan? {
        guard levels[0].count >= level0Tables else { return nil }
        var chosen: [TableMetadata] = []
        for table in levels[0].sorted(by: { ($0.fileBytes, $0.number) < ($1.fileBytes, $1.number) }) {
            guard chosen.fileBytes + table.fileBytes <= maxBytes else { break }
            // While there are few tables, a large one is not rewritten for each small one that arrives.
            let isUrgent = levels[0].count - chosen.count >= 2 * level0Tables
            guard chosen.isEmpty || isUrgent || table.fileBytes <= 2 * chosen.fileBytes else { break }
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
