import VikWire

/// A version as the manifest describes it, after all edits: which tables are live, on which level, and how much of the
/// log they hold.
package struct VersionMetadata: Equatable, Sendable {
    static let levelCount = 7

    package private(set) var flushed = FlushedPosition(index: 0, term: 0)
    /// The log index of the last installed snapshot; 0 if there was none.
    package private(set) var installed: LogIndex = 0
    private(set) var nextFileNumber: UInt64 = 1
    /// Level 0 is ordered from the newest table to the oldest, and key ranges overlap. The other levels are ordered by
    /// key, and no two tables of a level share a key.
    package private(set) var levels = [[TableMetadata]](repeating: [], count: VersionMetadata.levelCount)

    /// Nil unless history is kept.
    package private(set) var keptSince: LogIndex?
    /// Oldest first.
    package private(set) var history: [HistoryTable] = []

    /// The oldest state that tables and memtables hold. Nothing after the flushed index has been discarded yet.
    var oldest: LogIndex { keptSince ?? flushed.index }
    var historyBytes: UInt64 { history.lazy.map(\.table).fileBytes }
    var allTables: [TableMetadata] { levels.joined() + history.map(\.table) }

    private var tableCount: Int { levels.reduce(history.count) { $0 + $1.count } }

    /// Records that numbers below `number` are taken.
    mutating func setNextFileNumber(_ number: UInt64) { nextFileNumber = max(nextFileNumber, number) }

    /// Drops the history tables that no state from `index` on needs.
    mutating func dropHistory(before index: LogIndex) {
        keptSince = max(oldest, index)
        history.removeAll { $0.until <= index }
    }

    /// Fills in the tombstone counts, which are stored only in the tables themselves.
    ///
    /// - Parameter tables: the open tables by number.
    mutating func addTombstoneCounts(from tables: [UInt64: Table]) {
        for level in levels.indices {
            for position in levels[level].indices {
                guard let table = tables[levels[level][position].number] else { continue }
                levels[level][position] = table.metadata
            }
        }
    }

    /// The single edit that turns an empty version into this one; a new manifest begins with it.
    var asEdit: VersionEdit {
        var edit = VersionEdit(
            flushed: flushed, installed: installed > 0 ? installed : nil, nextFileNumber: nextFileNumber)
        for (level, tables) in levels.enumerated() {
            edit.added += tables.map { VersionEdit.AddedTable(level: level, table: $0) }
        }
        edit.oldest = keptSince
        edit.addedHistory = history
        return edit
    }

    /// Applies `edit`.
    ///
    /// - Returns: nil on success; otherwise the reason the edit conflicts with this version, whose contents are then
    ///   undefined.
    mutating func apply(_ edit: VersionEdit) -> String? {
        if let flushed = edit.flushed {
            guard flushed.index >= self.flushed.index else { return "the flushed index goes back" }
            self.flushed = flushed
        }
        if let installed = edit.installed {
            guard installed >= self.installed, installed <= flushed.index else {
                return "the index of the installed snapshot is impossible"
            }
            self.installed = installed
        }
        guard edit.nextFileNumber >= nextFileNumber else { return "the next file number goes back" }
        nextFileNumber = edit.nextFileNumber
        let removed = Set(edit.removed)
        let countBefore = tableCount
        for level in levels.indices { levels[level].removeAll { removed.contains($0.number) } }
        history.removeAll { removed.contains($0.table.number) }
        guard countBefore - tableCount == edit.removed.count else { return "it removes a table that is not there" }
        for added in edit.added {
            guard levels.indices.contains(added.level) else { return "it names level \(added.level)" }
            guard added.table.number < nextFileNumber else { return "a table number has not been allocated yet" }
            levels[added.level].append(added.table)
        }
        if let oldest = edit.oldest, let keptSince, oldest < keptSince { return "the oldest state goes back" }
        guard edit.addedHistory.allSatisfy({ $0.table.number < nextFileNumber }) else {
            return "a table number has not been allocated yet"
        }
        keptSince = edit.oldest
        // An edit without an oldest state drops all history.
        let oldestKept: LogIndex = edit.oldest ?? .max
        history = (history + edit.addedHistory).filter { $0.until > oldestKept }
            .sorted { ($0.until, $0.table.number) < ($1.until, $1.table.number) }
        guard Set(allTables.map(\.number)).count == tableCount else { return "a table is listed twice" }
        levels[0].sort { $0.number > $1.number }
        for level in levels.indices.dropFirst() {
            levels[level].sort { InternalKey.precedes($0.smallest, $1.smallest) }
            for (left, right) in zip(levels[level], levels[level].dropFirst()) {
                guard InternalKey.stemPrecedes(left.largest, right.smallest) else {
                    return "tables \(left.number) and \(right.number) overlap on level \(level)"
                }
            }
        }
        return nil
    }
}
