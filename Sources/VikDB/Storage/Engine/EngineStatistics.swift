import VikPlatform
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
    package var idempotencySlots: UInt64
    package var historyTables: Int
    package var historyBytes: UInt64

    package var tableCount: Int { levels.reduce(0) { $0 + $1.tables } }
    package var tableBytes: UInt64 { levels.reduce(0) { $0 + $1.bytes } }
}
