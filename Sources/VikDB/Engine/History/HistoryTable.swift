import VikWire

/// A table with versions of user keys that flushes and merges have discarded, as the manifest describes it.
///
/// History tables are dropped in the order of ``until``, which never falls from one to the next. A tombstone leaves the
/// live tables no earlier than the versions that it hides, so it also outlasts them here (invariant 49).
struct HistoryTable: Equatable, Sendable {
    var table: TableMetadata
    /// The lowest index among its versions.
    var first: LogIndex
    /// No state from this index on needs the table.
    var until: LogIndex
    /// When it was written, by this node's clock.
    var time: UnixTime
}

/// How much history a node keeps.
package struct HistoryOptions: Equatable, Sendable {
    package var seconds: UInt64 = 24 * 3_600
    package var maxBytes: UInt64 = 1 << 30
    /// Beyond this many history tables, small ones are combined. A range of the past reads from all of them.
    package var maxTables = 32

    package init() {}
}

/// What the node knows about the history that it may keep right now.
package struct HistoryLimits: Equatable, Sendable {
    /// Earlier states are too old.
    package var floor: LogIndex = 0
    /// Earlier states were forgotten on request, so their values should leave the disk soon.
    var forgotten: LogIndex = 0
    package var now = UnixTime(seconds: 0)
    /// The disk space that history may take.
    package var spareBytes = UInt64.max

    package init() {}
}

/// Decides which history tables to drop and which to combine.
struct HistoryPolicy: Equatable, Sendable {
    private static let combinedAtOnce = 4

    let options: HistoryOptions
    var limits: HistoryLimits

    var maxBytes: UInt64 { min(options.maxBytes, limits.spareBytes) }

    /// The oldest state that may be kept, given these tables.
    func oldest(from current: LogIndex, _ tables: [HistoryTable]) -> LogIndex {
        var (oldest, bytes) = (max(current, limits.floor), tables.map(\.table).fileBytes)
        // The next job's tables take space before any is dropped for them, and are probably like the newest.
        let newest = tables.last?.until
        let room = min(tables.filter { $0.until == newest }.map(\.table).fileBytes, maxBytes / 8)
        for history in tables {
            let isTooOld = history.time.adding(seconds: options.seconds) < limits.now
            let isTooLarge = bytes > (history.until == newest ? maxBytes : maxBytes - room)
            guard history.until <= oldest || isTooOld || isTooLarge else { break }
            (oldest, bytes) = (max(oldest, history.until), bytes - history.table.fileBytes)
        }
        return oldest
    }

    /// If there are too many tables, the positions of the run that is cheapest for each table that it saves.
    func tablesToCombine(_ tables: [HistoryTable]) -> Range<Int>? {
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
    }
}
