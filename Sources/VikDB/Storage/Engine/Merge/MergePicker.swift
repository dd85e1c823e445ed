import VikPlatform
import VikWire

/// Picks what to merge next. Stateless: the same tables always give the same plan.
///
/// This is leveled compaction as in LevelDB (doc/impl.md, "Compactions"). Each level has a score, its size divided by
/// its limit; the level with the highest score is merged if that score is at least 1. Level 0 counts tables instead of
/// bytes, since every read searches all of them.
///
/// - On level 0 an older table must never end up above a newer one, so all tables that overlap, directly or through
///   others, go down together. If there are several such groups, the largest goes first, and the tables of the next
///   level that lie between groups are left alone.
/// - On other levels one table goes down: the one that overlaps the fewest bytes below for its size (RocksDB calls this
///   `kMinOverlappingRatio`).
/// - Small neighbours on the next level are included, so that many small flushes do not leave many small tables.
/// - Where nothing overlaps, as when keys are written in order, tables that are not small move down without being
///   rewritten.
///
/// If no level is full, tables are merged for their tombstones: see ``tombstonePlans(_:)``.
package struct MergePicker: Sendable {
    /// The number of tables at which level 0 is full.
    package var level0Tables: Int
    /// Size limit of level 1 in bytes; each lower level may be `levelRatio` times as large as the one above it.
    package var level1Bytes: UInt64
    package var levelRatio: UInt64
    /// Size in bytes at which a merge begins its next table. Tables under half this size count as small.
    package var tableBytes: UInt64
    /// The minimum number of bytes that a merge must be expected to free to run just for its tombstones.
    package var minReclaimedBytes: UInt64
    /// Whether merges trim large effects, see ``Engine/trimEffects(_:)``.
    var trimsEffects = false

    package init(
        level0Tables: Int, level1Bytes: UInt64, levelRatio: UInt64, tableBytes: UInt64,
        minReclaimedBytes: UInt64 = .max
    ) {
        self.minReclaimedBytes = minReclaimedBytes
        self.level0Tables = level0Tables
        self.level1Bytes = level1Bytes
        self.levelRatio = levelRatio
        self.tableBytes = tableBytes
    }

    /// The most urgent merge; nil if none is due.
    package func pick(_ levels: [[TableMetadata]]) -> MergePlan? {
        sizePlans(levels).first ?? tombstonePlans(levels).first
    }

    /// All merges that are due, the most urgent first, for when the disk has room for only some of them.
    package func candidates(_ levels: [[TableMetadata]]) -> [MergePlan] {
        sizePlans(levels) + tombstonePlans(levels)
    }

    /// One plan for each full level, the fullest first.
    private func sizePlans(_ levels: [[TableMetadata]]) -> [MergePlan] {
        var scores: [(level: Int, score: Double)] = [(0, Double(levels[0].count) / Double(level0Tables))]
        var limit = Double(level1Bytes)
        for level in 1..<levels.count - 1 {
            scores.append((level, Double(levels[level].fileBytes) / limit))
            limit *= Double(levelRatio)
        }
        return scores.filter { $0.score >= 1 }
            // On a tie, the upper level comes first.
            .sorted { ($0.score, $1.level) > ($1.score, $0.level) }
            .map { full in
                let upper =
                    full.level == 0
                    ? largestGroup(of: levels[0]) : [cheapest(of: levels[full.level], over: levels[full.level + 1])]
                return plan(from: full.level, upper, levels, .size)
            }
    }

    /// Merges `upper` with the tables it overlaps on the next level, or moves it there if it overlaps nothing.
    func plan(
        from level: Int, _ upper: [TableMetadata], _ levels: [[TableMetadata]], _ cause: MergeCause
    ) -> MergePlan {
        let lower = joining(upper, levels[level + 1])
        return MergePlan(
            level: level, upper: upper.map(\.number), lower: lower.map(\.number),
            isMove: lower.isEmpty && (upper.count == 1 || !upper.contains(where: isSmall) && areDisjoint(upper)),
            cause: cause)
    }

    /// The largest of the ``groups(of:)``, in the order of `tables`; all tables if no two overlap.
    private func largestGroup(of tables: [TableMetadata]) -> [TableMetadata] {
        let largest = groups(of: tables).max { $0.count < $1.count }!
        guard largest.count > 1 else { return tables }
        let numbers = Set(largest.map(\.number))
        return tables.filter { numbers.contains($0.number) }
    }

    /// Splits the level 0 tables into groups that overlap, directly or through others, sorted by key.
    func groups(of tables: [TableMetadata]) -> [[TableMetadata]] {
        let sorted = tables.sorted { InternalKey.precedes($0.smallest, $1.smallest) }
        var groups: [[TableMetadata]] = []
        var largest: [UInt8] = []
        for table in sorted {
            if groups.isEmpty || InternalKey.stemPrecedes(largest, table.smallest) {
                groups.append([table])
                largest = table.largest
            } else {
                groups[groups.count - 1].append(table)
                if InternalKey.precedes(largest, table.largest) { largest = table.largest }
            }
        }
        return groups
    }

    private func areDisjoint(_ tables: [TableMetadata]) -> Bool {
        let sorted = tables.sorted { InternalKey.precedes($0.smallest, $1.smallest) }
        return zip(sorted, sorted.dropFirst()).allSatisfy { InternalKey.stemPrecedes($0.largest, $1.smallest) }
    }

    /// The table that overlaps the fewest bytes of `below` for its own size.
    private func cheapest(of tables: [TableMetadata], over below: [TableMetadata]) -> TableMetadata {
        let costs = tables.map { table in
            Double(below[overlap(of: [table], with: below)].fileBytes) / Double(table.fileBytes)
        }
        return tables[costs.indices.min { costs[$0] < costs[$1] }!]
    }

    /// The tables of `below` that `upper` overlaps, with a small neighbour on each side.
    private func joining(_ upper: [TableMetadata], _ below: [TableMetadata]) -> ArraySlice<TableMetadata> {
        var range = overlap(of: upper, with: below)
        if range.lowerBound > 0, isSmall(below[range.lowerBound - 1]) {
            range = range.lowerBound - 1..<range.upperBound
        }
        if range.upperBound < below.count, isSmall(below[range.upperBound]) {
            range = range.lowerBound..<range.upperBound + 1
        }
        return below[range]
    }

    private func isSmall(_ table: TableMetadata) -> Bool {
        table.fileBytes < tableBytes / 2
    }

    /// Positions of the tables of `below` that overlap the key range from the first to the last key of `tables`. If
    /// there are none, an empty range at the place where they would be.
    func overlap(of tables: [TableMetadata], with below: [TableMetadata]) -> Range<Int> {
        let smallest = tables.map(\.smallest).min(by: InternalKey.precedes)!
        let largest = tables.map(\.largest).max(by: InternalKey.precedes)!
        let start = below.partitioningIndex { !InternalKey.stemPrecedes($0.largest, smallest) }
        let end = below.partitioningIndex { InternalKey.stemPrecedes(largest, $0.smallest) }
        return start..<max(start, end)
    }
}

/// The tables to merge: some from one level, plus those they overlap on the next.
package struct MergePlan: Equatable, Sendable {
    /// The upper level.
    package var level: Int
    /// Where the new tables go: the next level, or the same one if the tables are rewritten in place.
    package var outputLevel: Int
    /// Numbers of the tables on `level`.
    package var upper: [UInt64]
    /// Numbers of the tables on `outputLevel`.
    package var lower: [UInt64]
    /// The upper tables overlap nothing, so they move down without being rewritten.
    package var isMove: Bool
    package var cause: MergeCause

    /// Whether the tables stay on their level: see ``RangeMerge``.
    var isRewrite: Bool { level == outputLevel }

    /// - Parameter outputLevel: nil for the level after `level`.
    package init(
        level: Int, outputLevel: Int? = nil, upper: [UInt64], lower: [UInt64], isMove: Bool = false,
        cause: MergeCause = .size
    ) {
        self.level = level
        self.outputLevel = outputLevel ?? level + 1
        self.upper = upper
        self.lower = lower
        self.isMove = isMove
        self.cause = cause
    }
}

/// A summary of a finished merge, for logging.
package struct FinishedMerge: Sendable {
    /// The merge's sequence number since the engine was opened.
    package let number: UInt64
    package let plan: MergePlan
    package let readBytes: UInt64
    /// The number of tables written, and their total size.
    package let tables: Int
    package let writtenBytes: UInt64
}
