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
    /// The most recently used tables stay open.
    package var maxOpenTables = 256
    /// The memory for filters and indexes, which make up about an eightieth of a table of small values. Beyond it, a
    /// table costs about a hundredth of that; see ``IndexMemory``.
    package var indexCacheBytes = 128 << 20
    /// A data block ends with the entry that takes it to this many bytes, or more if keys are long. So does a partition
    /// of a filter or index.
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
    /// The most key ranges into which a merge is divided, each with a thread.
    package var mergeThreads: Int = 1
    /// Whether those ranges take turns on the calling thread instead, which makes a simulation repeatable.
    package var mergesSerially: Bool = false
    /// Nil keeps no history tables.
    package var history: HistoryOptions?

    package init() {}

    /// The memory budget in bytes for the active memtable and those waiting to be flushed.
    package var allMemtablesBytes: Int { (1 + maxSealedMemtables) * memtableMaxBytes }

    /// How much may be read ahead of the apply lane, so that it is still in the block cache when it is needed. Even a
    /// slow disk reads the minimum again in a fraction of a second.
    package var readAheadBytes: Int { max(blockCacheBytes / 4, 128 << 10) }

    /// Each thread holds the filter and index of the table that it writes, and a few descriptors.
    package static let maxMergeThreads: Int = 8

    /// Leaves half of the cores to requests.
    package static func mergeThreads(cores: Int) -> Int { min(max(cores / 2, 1), 4) }

    package static let minMemtableBytes = 65_536
    static let maxBlockBytes = 1 << 20

    func check() {
        precondition(memtableMaxBytes >= Self.minMemtableBytes && memtableMaxBytes <= Memtable.maxCapacity)
        precondition(maxUnflushedLogBytes >= 1)
        precondition(maxSealedMemtables >= 1 && blockCacheBytes >= 0 && maxTableBytes >= 1)
        precondition(maxOpenTables >= 1 && indexCacheBytes >= 0)
        precondition(blockBytes >= 64 && blockBytes <= Self.maxBlockBytes)
        precondition(level0MergeTables >= 1 && level0SlowdownTables >= level0MergeTables)
        precondition(level0StallTables >= level0SlowdownTables)
        if let history { precondition(history.maxTables >= 1) }
        precondition(minReclaimedBytes >= 1 && minGapSteps >= 1)
        precondition(level1Bytes >= 1 && levelRatio >= 2 && mergeSliceBytes >= 1 && mergeThreads >= 1)
    }
}

/// How much history a node keeps.
package struct HistoryOptions: Equatable, Sendable {
    /// Only its whole seconds count.
    package var maxAge: Duration = .seconds(24 * 3_600)
    package var maxBytes: UInt64 = 1 << 30
    /// Beyond this many history tables, small ones are combined. A range of the past reads from all of them.
    package var maxTables = 32

    package init() {}
}
