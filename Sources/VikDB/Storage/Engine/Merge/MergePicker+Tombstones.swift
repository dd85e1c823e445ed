import VikPlatform
import VikWire

/// Merges that free disk space: they drop the data that tombstones hide, and tombstones that no longer hide anything.
///
/// The amount of hidden data is estimated by assuming that each tombstone hides one entry of mean size on every level
/// below it. If only one level has the key, this overestimates by a factor of at most the number of non-empty levels.
/// The estimate only decides whether a merge is worth trying, never whether it fits on the disk.
///
/// The amount of overwritten data cannot be known without reading the keys. When all levels are in use, their size
/// limits keep it to about one extra copy of the data. A sweep (``sweepStep(_:level:after:effectsFloor:)``) removes
/// all of it.
extension MergePicker {
    /// A merge pays off if it frees at least this fraction of the bytes it processes.
    private static let worthwhilePart = 0.25

    /// The expected result of merging some tables all the way down.
    private struct Reclaim {
        /// Bytes freed: the tombstones and the data they hide.
        var gain: Double
        /// Bytes of the tables and of everything that they overlap on lower levels.
        var span: Double
        var hasTablesBelow: Bool
    }

    private func reclaim(of upper: [TableMetadata], on level: Int, _ levels: [[TableMetadata]]) -> Reclaim {
        let tombstones = Double(upper.reduce(0) { $0 + $1.tombstones })
        // In a level 0 group, the tombstones of newer tables also hide entries of older ones.
        var gain = upper.count > 1 ? upper.bytesHidden(by: tombstones) : 0
        var below = 0.0
        for lower in levels[(level + 1)...].map({ $0[overlap(of: upper, with: $0)] }) {
            gain += lower.bytesHidden(by: tombstones)
            below += Double(lower.fileBytes)
        }
        gain += upper.reduce(0) { $0 + Double($1.tombstoneBytes) }
        return Reclaim(gain: gain, span: Double(upper.fileBytes) + below, hasTablesBelow: below > 0)
    }

    /// The merges in which tombstones free at least a quarter of the bytes processed, largest gain first.
    func tombstonePlans(_ levels: [[TableMetadata]]) -> [MergePlan] {
        guard minReclaimedBytes < .max else { return [] }
        var found: [(plan: MergePlan, gain: Double)] = []
        for level in levels.indices {
            for upper in units(of: levels[level], on: level) where upper.contains(where: { $0.tombstones > 0 }) {
                let reclaim = reclaim(of: upper, on: level, levels)
                guard reclaim.gain >= Double(minReclaimedBytes), reclaim.gain >= reclaim.span * Self.worthwhilePart
                else { continue }
                found.append((reclaimingPlan(from: level, upper, levels, reclaim, .tombstones), reclaim.gain))
            }
        }
        // Equal gains keep their order, so that the same tables give the same plan.
        return found.enumerated().sorted { ($0.element.gain, $1.offset) > ($1.element.gain, $0.offset) }
            .map(\.element.plan)
    }

    /// The next step of a sweep, which goes through a level key by key, and merges down every table that lies above
    /// another or has tombstones. After all levels, no key has two versions and no tombstone is left.
    ///
    /// - Parameters:
    ///   - after: the last key of the previous step on this level; nil for the first step.
    ///   - effectsFloor: the effects up to this index are dropped too.
    /// - Returns: nil if the level is done.
    func sweepStep(
        _ levels: [[TableMetadata]], level: Int, after: [UInt8]?, effectsFloor: LogIndex
    ) -> (plan: MergePlan, last: [UInt8])? {
        for upper in units(of: levels[level], on: level) {
            if let after, !InternalKey.stemPrecedes(after, upper[0].smallest) { continue }
            let reclaim = reclaim(of: upper, on: level, levels)
            let mustGoDown = reclaim.hasTablesBelow || upper.count > 1 || upper.contains { $0.tombstones > 0 }
            guard mustGoDown || mayDropEffects(of: upper[0], through: effectsFloor) else { continue }
            let last = upper.map(\.largest).max(by: InternalKey.precedes)!
            if mustGoDown || level == 0 { return (reclaimingPlan(from: level, upper, levels, reclaim, .request), last) }
            // In place, or the sweep would meet the table again on every level.
            return (MergePlan(rewriting: upper, on: level, .request), last)
        }
        return nil
    }

    /// Whether a merge may find effects in `table` to drop or to trim. They sort last, so if the table also has other
    /// keys, its oldest effects are unknown.
    func mayDropEffects(of table: TableMetadata, through floor: LogIndex) -> Bool {
        guard table.largest[0] == KeySpace.effects.rawValue, trimsEffects || floor > 0 else { return false }
        return trimsEffects || table.smallest[0] != KeySpace.effects.rawValue
            || table.smallest.withUnsafeBytes { InternalKey.index($0) } <= floor
    }

    /// The smallest sets of tables that can go down on their own: groups on level 0, single tables elsewhere.
    private func units(of tables: [TableMetadata], on level: Int) -> [[TableMetadata]] {
        level == 0 ? groups(of: tables) : tables.map { [$0] }
    }

    private func reclaimingPlan(
        from level: Int, _ upper: [TableMetadata], _ levels: [[TableMetadata]], _ reclaim: Reclaim, _ cause: MergeCause
    ) -> MergePlan {
        guard level + 1 < levels.count else {
            // Nothing lies below the last level: its tables are rewritten in place, without their tombstones.
            return MergePlan(rewriting: upper, on: level, cause)
        }
        var plan = plan(from: level, upper, levels, cause)
        // If nothing lies below, moving the tables would keep their tombstones.
        if !reclaim.hasTablesBelow { plan.isMove = false }
        return plan
    }
}

extension VersionMetadata {
    /// The number of tombstones that justifies flushing a memtable early: enough to hide an eighth of the table data or
    /// a memtable's worth of bytes. Returns `.max` if the tables are too small for this to pay off.
    func tombstonesWorthFlushing(_ options: EngineOptions) -> Int {
        let bytes = levels.joined().fileBytes
        let hiddenByEach = levels.reduce(0) { $0 + $1.bytesHidden(by: 1) }
        guard hiddenByEach > 0, bytes >= options.minReclaimedBytes else { return .max }
        let wanted = max(options.minReclaimedBytes, min(bytes / 8, UInt64(options.memtableMaxBytes)))
        return max(1, Int((Double(wanted) / hiddenByEach).rounded(.up)))
    }
}

extension Sequence<TableMetadata> {
    /// Estimated bytes that `tombstones` hide in these tables, if each hides one entry of mean size.
    fileprivate func bytesHidden(by tombstones: Double) -> Double {
        let entries = reduce(0) { $0 + Double($1.entries) }
        return entries > 0 ? Double(fileBytes) * Swift.min(1, tombstones / entries) : 0
    }
}
