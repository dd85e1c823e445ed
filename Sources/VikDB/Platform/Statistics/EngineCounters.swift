/// Totals since the engine was opened, for metrics.
package struct EngineCounters: Equatable, Sendable {
    /// Bytes of keys and values in the commands applied.
    package var appliedBytes: UInt64 = 0
    /// Keys that expired, or were deleted when their lease ended.
    package var endedKeys: UInt64 = 0
    /// Deadlines and lease attachments that were removed because their keys no longer had them.
    package var staleRecords: UInt64 = 0
    /// Memtables flushed, and the size of the tables written.
    package var flushes: UInt64 = 0
    package var flushWrittenBytes: UInt64 = 0
    /// Merges finished, and the size of the tables that they replaced and wrote.
    package var merges: UInt64 = 0
    package var mergeReadBytes: UInt64 = 0
    package var mergeWrittenBytes: UInt64 = 0
    package var mergesByCause: [MergeCause: UInt64] = [:]
    /// Those that were divided among threads.
    package var parallelMerges: UInt64 = 0
    /// The number of times tables were moved to another level without being rewritten.
    package var moves: UInt64 = 0
    package var historyWrittenBytes: UInt64 = 0

    package init() {}
}

/// Why tables are merged.
package enum MergeCause: String, CaseIterable, Sendable {
    /// The level is full.
    case size
    /// Tombstones hide much of what lies below them, or no longer hide anything.
    case tombstones
    /// The disk is nearly full.
    case space
    /// An operator asked for it.
    case request
}

/// How far flushes and merges have fallen behind.
package enum WritePressure: Int, Comparable, Sendable {
    case none
    /// Level 0 is more than halfway to a stall.
    case slowdown
    /// Too many tables on level 0, or too many sealed memtables. Nothing should be applied.
    case stall

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

package struct BlockCacheUsage: Equatable, Sendable {
    package var bytes = 0
    /// The number of lookups since startup that did and did not find a block.
    package var hits: UInt64 = 0
    package var misses: UInt64 = 0

    package init() {}
}

package struct TableCacheUsage: Equatable, Sendable {
    /// Open tables, and the memory of all filters and indexes in bytes.
    package var tables = 0
    package var bytes = 0

    package init(tables: Int = 0, bytes: Int = 0) {
        self.tables = tables
        self.bytes = bytes
    }
}
