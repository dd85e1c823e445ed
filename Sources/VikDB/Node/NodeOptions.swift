import VikWire

/// Timeouts and limits of a node's shell.
package struct NodeOptions: Sendable {
    /// The length of a tick, the only unit of time in the consensus core.
    package var tickMilliseconds = 10
    /// The most ticks that an idle node sleeps through; less than the longest turn that ``Timekeeper`` counts.
    package var maxIdleTicks = 8
    package var raft = RaftOptions()
    /// `-hold-level`: caps the cluster's level, so that its nodes can be downgraded to the previous release.
    package var heldLevel = Level.newest
    /// How long a write or a read may wait before it is answered with an unknown outcome or a refusal.
    package var requestWaitTicks = 500
    /// The maximum number of waiting writes, and of waiting reads. More are refused as overloaded.
    package var maxWaitingWrites = 65_536
    package var maxWaitingReads = 65_536
    /// How long a write may wait for admission. The same apply lag closes admission to all but reserved writes.
    package var queueTicks: UInt64 { UInt64(requestWaitTicks / 2) }
    /// The bounds of the ``WriteWindow``. The smallest has room for one large value while another is applied.
    package var windowBytes = 3 << 19...16 << 20
    /// A node with this much apply lag, or a write to the log pending for this long, stands for election later
    /// than the others and declines leadership transfers.
    package var successorLagTicks: UInt64 = 100
    /// The maximum number of entries, and approximately of bytes, that one job applies.
    package var maxApplyEntries = 1_024
    package var maxApplyBytes = 4 << 20
    /// Puts and deletes up to this count and total entry size are applied directly on the node's loop. That takes no
    /// longer than a round trip to the apply lane.
    package var maxDirectOperations = 16
    package var maxDirectBytes = 8 << 10
    /// The maximum number of deadlines that one entry expires, or of records that it cleans up. Other writes wait while
    /// it is applied.
    package var maxRecordsPerEntry = WireLimits.maxOperationsPerCommand
    /// The maximum number of gets that one job of the read lane answers.
    package var maxReadsPerJob = 64
    /// The maximum number of reads that wait for the disk. More are refused as overloaded.
    package var maxDiskReads = 16_384
    /// How long the view of a paginated range stays pinned after the most recent page was read: one minute.
    package var pinTicks = 6_000
    /// The same for a backup, whose client may read slowly: ten minutes.
    package var backupTicks = 60_000
    /// Ticks between two rounds of housekeeping, which saves the commit index and measures free space.
    package var housekeepingTicks = 100
    /// The reserve of the ``SpaceBudget``: writes are rejected below this much free space.
    package var minFreeBytes: UInt64 = 64 << 20
    /// The same limit for the number of files that can still be created.
    package var minFreeFiles: UInt64 = 16
    /// Ticks between two requests to the engine to reclaim space while the disk is full.
    package var spaceTicks: UInt64 = 1_000
    /// Minimum ticks between two flushes of a small memtable that are triggered by its tombstones.
    package var reclaimTicks: UInt64 = 1_000
    /// A write to the log that has been pending for this long makes the node not ready. So do committed entries that
    /// have waited for the engine this long, or for `requestWaitTicks` if that is longer.
    package var writeStallTicks: UInt64 = 200
    /// So does a job of any other lane that has made no progress for this long.
    package var laneStallTicks: UInt64 = 500
    /// The stall-free time after which a stall counts as over.
    package var stallCalmTicks: UInt64 = 1_000
    /// The first and the longest interval between reminders of what the node is waiting for: a minute and an hour.
    package var reminderTicks: UInt64 = 6_000
    package var maxReminderTicks: UInt64 = 360_000
    /// The timeout for a status request to another member.
    package var peerReplyTicks = 200
    /// A write that takes at least this long is answered with its ``WriteStages``, for the log.
    package var slowNanoseconds = UInt64.max
    /// How long the first start waits for optional founders. Founders that are running respond sooner.
    package var optionalFounderTicks = 300
    /// How long a sole founder listens for members of an existing cluster. While its machine is down, they dial it at
    /// least every four seconds.
    package var loneFounderTicks = 500
    /// How long a write may wait for a leader during an election or a leadership transfer.
    package var leaderWaitTicks = 120
    /// The newest entries are kept for slow followers even though the tables hold them, up to this count and this size.
    package var logTailEntries: UInt64 = 100_000
    package var logTailBytes: UInt64 = 64 << 20
    /// Entries that a responsive follower needs next, or will need after its snapshot, are kept until the log reaches
    /// this size.
    package var logRetentionMaxBytes: UInt64 = 1 << 30
    /// How long a disconnected watcher can still resume: ten minutes. Up to a quarter of `logRetentionMaxBytes` is kept
    /// for watchers.
    package var historyTicks: UInt64 = 60_000
    /// The rate at which a snapshot is sent, in bytes per second before compression; nil for no limit.
    package var snapshotBytesPerSecond: Int?
    /// A chunk of a snapshot ends with the record that takes it to this size.
    package var snapshotChunkBytes = WireLimits.targetSnapshotChunkBytes
    /// The maximum number of snapshot chunks that are in flight or produced ahead.
    package var snapshotWindow = WireLimits.maxSnapshotWindow
    /// A stalled transfer is offered again after the first of these timeouts, and abandoned after the second.
    package var snapshotOfferTicks: UInt64 = 100
    package var snapshotPatienceTicks: UInt64 = 6_000

    package init() {}
}
