import VikWire

/// What the node knows about the history that it may keep right now.
package struct HistoryLimits: Equatable, Sendable {
    /// Earlier states are too old.
    package var floor: LogIndex = 0
    /// Earlier states were forgotten on request, so their values should leave the disk soon.
    var forgotten: LogIndex = 0
    /// The time of the start plus the ticks since. It falls behind the wall clock, so nothing is dropped early.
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
    /// The most tables that one combination reads.
    private static let combinedAtOnce: Int = 4

    let options: HistoryOptions
    var limits: HistoryLimits
    /// See ``HistoryState/wallTime`` and ``HistoryState/labelledTimes``.
    let wallTime: UnixTime?
    let labelledTimes: [LogIndex: UnixTime]

    /// The time for a new table. It is compared with ``HistoryLimits/now``, which a restart sets to the wall clock, so
    /// it must not be behind either.
    var timestamp: UnixTime { min(max(limits.now, wallTime ?? limits.now), .latest) }

    /// The size to which history is reduced: three quarters of the limit. The free quarter delays the next pruning.
    /// Users are promised half of the limit, and the margin above that absorbs the errors of sampling.
    private var keptBytes: UInt64 { options.maxBytes / 4 * 3 }

    /// The next job's tables take space before any is dropped for them, so dropping begins below the limit.
    private var droppingBytes: UInt64 { options.maxBytes / 8 * 7 }

    /// The oldest state that remains after dropping whole tables, oldest first, until history is within its limits.
    ///
    /// - Parameter tables: in the order of their ``HistoryTable/until``.
    func oldest(from current: LogIndex, _ tables: [HistoryTable]) -> LogIndex {
        var oldest = max(current, limits.floor)
        var bytes = tables.map(\.table).fileBytes
        let cutoff = max(oldest, sizeCutoff(tables, above: droppingBytes) ?? 0)
        let canPrune = tables.contains { $0.first < cutoff }
        for (position, history) in tables.enumerated() {
            let isUnneeded = history.until <= oldest
            let isTooOld = isTooOld(firstOf: tables[position...])
            let lacksSpace = bytes > limits.spareBytes
            let isExcess: Bool
            if history.until <= cutoff {
                isExcess = bytes > droppingBytes
            } else {
                // The table has states that should be kept, so it is dropped only if pruning cannot help.
                isExcess = bytes > options.maxBytes && !canPrune
            }
            guard isUnneeded || isTooOld || lacksSpace || isExcess else { break }
            oldest = max(oldest, history.until)
            bytes -= history.table.fileBytes
        }
        return oldest
    }

    /// A time in the future may come from a wrong clock. Such a table is at least as old as those after it.
    private func isTooOld(firstOf tables: ArraySlice<HistoryTable>) -> Bool {
        for table in tables {
            let time = max(table.time, labelledTimes[table.until] ?? table.time)
            if time <= limits.now { return time.adding(options.maxAge) < limits.now }
        }
        return false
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
        let cutoff: LogIndex
        if let oldestThatFits = sizeCutoff(tables, above: options.maxBytes) {
            cutoff = max(oldestThatFits, current)
        } else {
            cutoff = limits.forgotten
        }
        // A table serves the states from `first` up to `until`. One that begins before the cutoff has versions to lose.
        guard let newest = tables.last(where: { $0.first < cutoff }) else { return nil }
        // Tables with the same `until` have no order among them, so they are pruned together.
        let count = tables.count { $0.until <= newest.until }
        return HistoryMergePlan(positions: 0..<count, oldest: max(cutoff, current))
    }

    /// Nil unless there are too many tables. Chooses the adjacent tables whose combination writes the fewest bytes for
    /// each table that it saves.
    func combination(of tables: [HistoryTable]) -> HistoryMergePlan? {
        guard tables.count > options.maxTables else { return nil }
        var runs: [Range<Int>] = []
        for length in 2...min(Self.combinedAtOnce, tables.count) {
            for start in 0...(tables.count - length) {
                let run: Range<Int> = start..<(start + length)
                if Self.mayCombine(run, of: tables) { runs.append(run) }
            }
        }
        func cost(_ run: Range<Int>) -> UInt64 { tables[run].map(\.table).fileBytes / UInt64(run.count - 1) }
        guard let cheapest = runs.min(by: { cost($0) < cost($1) }) else { return nil }
        return HistoryMergePlan(positions: cheapest, oldest: nil)
    }

    /// The combined table takes the `until` of its last input. That must not separate tables with the same `until`, or
    /// a version in the run could outlast its tombstone in a table that stays behind.
    private static func mayCombine(_ run: Range<Int>, of tables: [HistoryTable]) -> Bool {
        guard run.lowerBound > 0 else { return true }
        let previousUntil = tables[run.lowerBound - 1].until
        let firstUntil = tables[run.lowerBound].until
        let lastUntil = tables[run.upperBound - 1].until
        return previousUntil < firstUntil || firstUntil == lastUntil
    }
}
