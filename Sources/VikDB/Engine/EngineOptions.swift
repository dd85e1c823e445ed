/// The limits of one engine.
package struct EngineOptions: Sendable {
    /// The size of a memtable in bytes; at least ``minMemtableBytes``.
    package var memtableMaxBytes = 104_857_600
    /// A memtable is also sealed once it covers this many bytes of the log, so that a log of small entries can be
    /// compacted.
    package var maxUnflushedLogBytes = 256 << 20
    /// The number of sealed memtables at which the engine counts as stalled.
    package var maxSealedMemtables = 2
    /// The capacity of the block cache in bytes. It holds data blocks, but not filters or indexes.
    package var blockCacheBytes = 128 << 20
    /// Limits on the number of open tables and on the memory used by their filters and indexes. The most recently used
    /// tables stay open, and always at least one. In a table of small values, the filter and index make up about a
    /// sixtieth of the size.
    package var maxOpenTables = 256
    package var maxOpenTableBytes = 128 << 20
    /// A data block ends with the entry that takes it to this many bytes.
    package var blockBytes = 4 << 10
    /// How the data blocks of new tables are compressed, where that makes them smaller. All kinds can be read.
    package var compression = BlockCompression.none
    /// Size in bytes at which a merge begins its next table.
    package var maxTableBytes: UInt64 = 64 << 20
    /// The number of level 0 tables at which a merge is due, a slowdown is reported, and writes are stalled.
    package var level0MergeTables = 4
    package var level0SlowdownTables = 12
    package var level0StallTables = 20
    /// Size limit of level 1 in bytes. Each lower level may be `levelRatio` times as large as the one above it.
    package var level1Bytes: UInt64 = 256 << 20
    package var levelRatio: UInt64 = 10
    /// The minimum number of bytes that a flush or merge must be expected to free to run just for its tombstones.
    package var minReclaimedBytes: UInt64 = 4 << 20
    package var space = SpaceBudget(reserve: 0)
    /// A batch of applied entries ends once its transactions have looked up this many keys.
    package var maxReadsPerRun = 1_000
    /// The number of consecutive deleted keys needed for a gap to be recorded.
    package var minGapSteps = 64
    /// Bytes that a merge reads in one slice. A pending flush can run between slices.
    package var mergeSliceBytes = 16 << 20

    package init() {}

    /// The memory budget in bytes for the active memtable and those waiting to be flushed.
    package var allMemtablesBytes: Int { (1 + maxSealedMemtables) * memtableMaxBytes }

    package static let minMemtableBytes = 65_536
    static let maxBlockBytes = 1 << 20

    func check() {
        precondition(memtableMaxBytes >= Self.minMemtableBytes && memtableMaxBytes <= Memtable.maxCapacity)
        precondition(maxUnflushedLogBytes >= 1)
        precondition(maxSealedMemtables >= 1 && blockCacheBytes >= 0 && maxTableBytes >= 1)
        precondition(maxOpenTables >= 1 && maxOpenTableBytes >= 0)
        precondition(blockBytes >= 64 && blockBytes <= Self.maxBlockBytes)
        precondition(level0MergeTables >= 1 && level0SlowdownTables >= level0MergeTables)
        precondition(level0StallTables >= level0SlowdownTables)
        precondition(minReclaimedBytes >= 1 && minGapSteps >= 1)
        precondition(level1Bytes >= 1 && levelRatio >= 2 && mergeSliceBytes >= 1)
    }
}
