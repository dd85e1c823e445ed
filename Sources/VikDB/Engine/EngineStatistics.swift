import VikWire

/// A point-in-time summary of an engine's contents, for `/health` and metrics.
package struct EngineStatistics: Equatable, Sendable {
    package struct Level: Equatable, Sendable {
        package var tables: Int
        package var bytes: UInt64
        package var entries: UInt64
        package var tombstones: UInt64
    }

    package var appliedIndex: LogIndex
    package var flushed: FlushedPosition
    /// Memory used by the active and the sealed memtables, in bytes.
    package var memtableBytes: Int
    package var sealedMemtables: Int
    package var levels: [Level]
    package var blockCache: BlockCacheUsage
    package var openTables: TableCacheUsage
    package var counters: EngineCounters
    /// A sweep through all levels is requested or under way.
    package var isSweeping: Bool
    /// The number of idempotency keys that the cluster remembers, and the age of the oldest.
    package var idempotencyKeys: UInt64
    package var idempotencyKeyAge: ClusterDuration
    package var historyTables: Int
    package var historyBytes: UInt64

    package var tableCount: Int { levels.reduce(0) { $0 + $1.tables } }
    package var tableBytes: UInt64 { levels.reduce(0) { $0 + $1.bytes } }
}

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

/// How far flushes and merges have fallen behind.
package enum WritePressure: Int, Comparable, Sendable {
    case none
    /// Level 0 is more than halfway to a stall.
    case slowdown
    /// Too many tables on level 0, or too many sealed memtables. Nothing should be applied.
    case stall

    package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}
