import NIOCore
import VikPlatform
import VikWire

/// Timeouts and limits of a node's shell.
package struct NodeOptions: Sendable {
    /// The longest time that an idle node sleeps through; less than the longest turn that ``Timekeeper`` counts.
    package var maxIdleTime: NodeDuration = .milliseconds(80)
    package var raft = RaftOptions()
    /// `-hold-level`: caps the cluster's level, so that its nodes can be downgraded to the previous release.
    package var heldLevel = Level.newest
    /// `-max-idempotency-keys`, for reports. The limit that counts is in each entry.
    package var maxIdempotencyKeys = UInt64(IdempotencyKey.Memory().maxKeys)
    /// How long a write or a read may wait before it is answered with an unknown outcome or a rejection.
    package var requestWait: NodeDuration = .seconds(5)
    /// The maximum number of waiting writes, and of waiting reads. More are rejected as overloaded.
    package var maxWaitingWrites = 65_536
    package var maxWaitingReads = 65_536
    /// How long a write may wait for admission. The same apply lag closes admission to all but reserved writes.
    package var maxQueueTime: NodeDuration { requestWait / 2 }
    /// A flow of the ``FairQueue`` that has had no turn for this long goes first.
    var starvationTime: NodeDuration { requestWait / 5 }
    /// The bounds of the ``WriteWindow``. The smallest has room for one large value while another is applied.
    package var windowBytes = 3 << 19...16 << 20
    /// A node with this much apply lag, or a write to the log pending for this long, stands for election later
    /// than the others and declines leadership transfers.
    package var successorLag: NodeDuration = .seconds(1)
    /// The maximum number of entries, and approximately of bytes, that one job applies.
    package var maxApplyEntries = 1_024
    package var maxApplyBytes = 4 << 20
    /// Writes up to this count and total entry size are applied directly on the node's loop. That takes no
    /// longer than a round trip to the apply lane.
    package var maxDirectOperations = 16
    package var maxDirectBytes = 8 << 10
    /// The maximum number of deadlines that one entry expires, or of records that it cleans up. Other writes wait while
    /// it is applied.
    package var maxRecordsPerEntry = WireLimits.maxOperationsPerCommand
    /// The maximum number of gets that one job of the read lane answers.
    package var maxReadsPerJob = 64
    /// The maximum number of reads that wait for the disk. More are rejected as overloaded.
    package var maxDiskReads = 16_384
    /// How long the view of a paginated range stays pinned after the most recent page was read.
    package var pinTimeout: NodeDuration = .minutes(1)
    /// The same for a backup, whose client may read slowly.
    package var backupTimeout: NodeDuration = .minutes(10)
    /// The time between two rounds of housekeeping, which saves the commit index and measures free space.
    package var housekeepingInterval: NodeDuration = .seconds(1)
    /// The reserve of the ``SpaceBudget``: writes are rejected below this much free space.
    package var minFreeBytes: UInt64 = 64 << 20
    /// The same limit for the number of files that can still be created.
    package var minFreeFiles: UInt64 = 16
    /// The time between two requests to the engine to reclaim space while the disk is full.
    package var sweepInterval: NodeDuration = .seconds(10)
    /// The minimum time between two flushes of a small memtable that are triggered by its tombstones.
    package var reclaimInterval: NodeDuration = .seconds(10)
    /// A write to the log that has been pending for this long makes the node not ready. So do committed entries that
    /// have waited for the engine this long, or for `requestWait` if that is longer.
    package var writeStallTime: NodeDuration = .seconds(2)
    /// So does a job of any other lane that has made no progress for this long.
    package var laneStallTime: NodeDuration = .seconds(5)
    /// The stall-free time after which a stall counts as over.
    package var stallCalmTime: NodeDuration = .seconds(10)
    /// The first and the longest interval between reminders of what the node is waiting for.
    package var reminderInterval: NodeDuration = .minutes(1)
    package var maxReminderInterval: NodeDuration = .minutes(60)
    /// The timeout for a status request to another member.
    package var peerReplyTimeout: NodeDuration = .seconds(2)
    /// How long a follower's entries wait for a lookup of a time label, or for a replay that makes no progress.
    package var labelLookupTimeout: NodeDuration = .seconds(1)
    /// A write that takes at least this long is answered with its ``WriteStages``, for the log.
    package var slowThreshold: TimeAmount = .nanoseconds(.max)
    /// How long the first start waits for optional founders. Founders that are running respond sooner.
    package var optionalFounderWait: NodeDuration = .seconds(3)
    /// How long a sole founder listens for members of an existing cluster. While its machine is down, they dial it at
    /// least every four seconds.
    package var loneFounderWait: NodeDuration = .seconds(5)
    /// How long a write may wait for a leader during an election or a leadership transfer.
    package var leaderWait: NodeDuration = .milliseconds(1_200)
    /// The newest entries are kept for slow followers even though the tables hold them, up to this count and this size.
    package var logTailEntries: UInt64 = 100_000
    package var logTailBytes: UInt64 = 64 << 20
    /// Entries that a responsive follower needs next, or will need after its snapshot, are kept until the log reaches
    /// this size.
    package var logRetentionMaxBytes: UInt64 = 1 << 30
    /// How long a disconnected watcher can still resume. Up to a quarter of `logRetentionMaxBytes` is kept
    /// for watchers.
    package var watchHistory: NodeDuration = .minutes(10)
    /// The rate at which a snapshot is sent, in bytes per second before compression; nil for no limit.
    package var snapshotBytesPerSecond: Int?
    /// A chunk of a snapshot ends with the record that takes it to this size.
    package var snapshotChunkBytes = WireLimits.targetSnapshotChunkBytes
    /// The maximum number of snapshot chunks that are in flight or produced ahead.
    package var snapshotWindow = WireLimits.maxSnapshotWindow
    /// A stalled transfer is offered again after the first of these timeouts, and abandoned after the second.
    package var snapshotOfferTimeout: NodeDuration = .seconds(1)
    package var snapshotTimeout: NodeDuration = .minutes(1)
    /// `-check-every`; zero for no scheduled checks.
    package var checkInterval: Duration = .seconds(86_400)
    /// About how much one step of a check reads. A scheduled check averages this per tick, or 25 MiB per second.
    package var checkStepBytes: Int = 256 << 10

    package init() {}
}
