import VikWire

/// What the node knows about the history that it may keep right now.
package struct HistoryLimits: Equatable, Sendable {
    /// Earlier states are too old.
    package var floor: LogIndex = 0
    /// Earlier states were forgotten on request, so their values should leave the disk soon.
    var forgotten: LogIndex = 0
    /// The wall clock as it would be if nobody had set it since the start.
    package var now = UnixTime(seconds: 0)
    /// The disk space that history may take.
    package var spareBytes = UInt64.max

    package init() {}
}

/// Adjacent history tables that are to be replaced by one.
struct HistoryMergePlan: Equatable {
    let positions: Range<Int>
    /// Set if the merge *prunes*: it leaves out the versions that no state from this index on needs. The inputs then
    /// begin with the oldest table.
    let oldest: LogIndex?
}

/// Decides which history tables to drop, prune and combine.
///
/// The size limit removes the oldest *states*, which are not always in the oldest table: a merge may discard values
/// that were overwritten long ago together with recent ones. So a table is dropped only if the states that remain still
/// fill ``keptBytes``, and otherwise tables are pruned.
struct HistoryPolicy: Equatable, Sendable {
    private static let combinedAtOnce = 4

    let options: HistoryOptions
    var limits: HistoryLimits

    /// The free quarter delays the next pruning, and the margin above the promised half absorbs errors of sampling.
    private var keptBytes: UInt64 { options.maxBytes / 4 * 3 }

    /// The next job's tables take space before any is dropped for them, so dropping begins below the limit.
    private var droppingBytes: UInt64 { options.maxBytes / 8 * 7 }

    /// The oldest state that may be kept after dropping whole tables.
    func oldest(from current: LogIndex, _ tables: [HistoryTable]) -> LogIndex {
        var oldest = max(current, limits.floor)
        var bytes = tables.map(\.table).fileBytes
        let cutoff = max(oldest, sizeCutoff(tables, above: droppingBytes) ?? 0)
        let canPrune = tables.contains { $0.first < cutoff }
        for history in tables {
            let isUnneeded = history.until <= oldest
            let isTooOld = history.time.adding(seconds: options.seconds) < limits.now
            let lacksSpace = bytes > limits.spareBytes
            let isExcess = history.until <= cutoff ? bytes > droppingBytes : bytes > options.maxBytes && !canPrune
            guard isUnneeded || isTooOld || lacksSpace || isExcess else { break }
            oldest = max(oldest, history.until)
            bytes -= history.table.fileBytes
        }
        return oldest
    }

    /// The oldest state to keep if the tables exceed `maxBytes`; nil if they do not.
    private func sizeCutoff(_ tables: [HistoryTable], above maxBytes: UInt64) -> LogIndex? {
        guard tables.map(\.table).fileBytes > maxBytes else { return nil }
        return tables.flatMap(\.samplesOfWholeFile).oldestState(fittingIn: keptBytes)
    }

    /// Nil unless the tables exceed the size limit, or may hold a value that was forgotten.
    func pruning(of metadata: VersionMetadata) -> HistoryMergePlan? {
        let tables = metadata.history
        let current = max(metadata.oldest, limits.floor)
        let cutoff = sizeCutoff(tables, above: options.maxBytes).map { max($0, current) } ?? limits.forgotten
        guard let newest = tables.last(where: { $0.first < cutoff }) else { return nil }
        // Tables with the same `until` have no order among them, so they are pruned together.
        let count = tables.count { $0.until <= newest.until }
        return HistoryMergePlan(positions: 0..<count, oldest: max(cutoff, current))
    }

    /// If there are too many tables, the run that is cheapest for each table that it saves.
    func combination(of tables: [HistoryTable]) -> HistoryMergePlan? {
        guard tables.count > options.maxTables else { return nil }
        func cost(_ run: Range<Int>) -> UInt64 { tables[run].map(\.table).fileBytes / UInt64(run.count - 1) }
        return (2...min(Self.combinedAtOnce, tables.count))
            .flatMap { count in (0...tables.count - count).map { $0..<$0 + count } }
            .filter { run in
                // Otherwise a version in the run could outlast its tombstone in a table that stays behind.
                let first = tables[run.lowerBound].until
                return run.lowerBound == 0 || tables[run.lowerBound - 1].until < first
                    || first == tables[run.upperBound - 1].until
            }
            .min { cost($0) < cost($1) }
            .map { HistoryMergePlan(positions: $0, oldest: nil) }
    }
}
