import NIOCore
import VikPlatform
import VikWire

/// A node's metrics since it started. The shell updates them on its loop, and publishes a copy once per tick.
package struct NodeMetrics: Sendable, Equatable {
    /// Nanoseconds from a write's proposal to its being applied here.
    package var commitLatency = Histogram(from: 125_000, buckets: 16)
    /// Nanoseconds that a group's write and fdatasync took.
    package var syncLatency = Histogram.times
    /// Nanoseconds that writes spent in each of their ``WriteStages``, and from the node's reply to the HTTP response.
    package var queueTime = Histogram.times
    package var logTime = Histogram.times
    package var replicationTime = Histogram.times
    package var applyTime = Histogram.times
    package var answerTime = Histogram.times
    /// Nanoseconds from a read's arrival to its reply.
    package var readLatency = Histogram.times
    /// Entries in a group.
    package var batchEntries = Histogram(from: 1, buckets: 13)
    /// Elections that this node began, and won.
    package var campaigns: UInt64 = 0
    package var electionsWon: UInt64 = 0
    /// How long the current write to the log has been pending, and how long committed entries have waited for the
    /// engine; 0 if there are none.
    package var logWriteDelay: NodeDuration = .zero
    package var applyDelay: NodeDuration = .zero
    /// How long the oldest job of each lane has made no progress, indexed by the raw value of the lane.
    package var laneIdleTimes: [NodeDuration] = []
    /// The outcomes of this node's client transactions, and the number of writes forwarded to the leader.
    package var transactions: [Decision.Outcome: UInt64] = [:]
    package var repeatedTransactions: UInt64 = 0
    package var forwardedWrites: UInt64 = 0
    /// Views pinned for paginated range reads and for watchers' initial states.
    package var pinnedStates = 0
    /// The number of watchers, and how many were disconnected because they stopped reading.
    package var watchers = 0
    package var lostWatchers: UInt64 = 0
    package var etcdRequests: UInt64 = 0
    /// Requests that failed the check of their token, and those that would have if tokens were enforced.
    package var rejectedRequests: [AuthFailure: UInt64] = [:]
    package var observedRequests: [AuthFailure: UInt64] = [:]
    package var tokens = 0
    package var tokenMode = TokenMode.off
    package var increments: UInt64 = 0
    /// How late this leader detected the most recently expired keys and leases, and how long the cluster clock was
    /// paused during its leadership.
    package var expiryDelay: ClusterDuration = .zero
    package var clockStandstill: TimeAmount = .zero
    /// Writes with a TTL that were delayed because expiry was overdue.
    package var throttledWrites: UInt64 = 0
    /// Idempotency keys that the cluster remembers, and the age of the oldest one.
    package var idempotencyKeys: UInt64 = 0
    package var idempotencyKeyAge: ClusterDuration = .zero
    package var idempotencySlots: UInt64 = 0
    /// `-max-idempotency-keys`, which limits the keys and, separately, the slots.
    package var maxIdempotencyKeys: UInt64 = 0
    /// Waiting requests.
    package var waitingWrites = 0
    package var waitingReads = 0
    /// The part of `waitingWrites` that waits for admission.
    package var queuedWrites = 0
    package var unappliedEntries: UInt64 = 0
    package var pressure = PressureRecord()
    /// Table statistics, by level.
    package var tables: [Int] = []
    package var tableBytes: [UInt64] = []
    package var tableEntries: [UInt64] = []
    package var tableTombstones: [UInt64] = []
    package var historyTables = 0
    package var historyBytes: UInt64 = 0
    package var damagedHistoryTables: UInt64 = 0
    package var clockSteps: UInt64 = 0
    package var isSweeping = false
    package var sealedMemtables = 0
    package var blockCache = BlockCacheUsage()
    package var openTables = TableCacheUsage()
    /// Bytes of records written since the log was opened.
    package var logWrittenBytes: UInt64 = 0
    package var work = EngineCounters()
    /// Free space on whichever disk has less; `UInt64.max` until the first measurement.
    package var freeBytes = UInt64.max
    /// When an operator's certificates expire, in seconds since 1970: the one for clients, and the one for peers.
    package var apiCertificateExpiry: Int?
    package var peerCertificateExpiry: Int?
    /// The earliest expiry among the CAs for client certificates, and among those for peer certificates.
    package var apiAuthorityExpiry: Int?
    package var peerAuthorityExpiry: Int?

    package init() {}

    /// The number of finished merges for each cause.
    package var mergesByCause: [(cause: String, count: UInt64)] {
        MergeCause.allCases.map { ($0.rawValue, work.mergesByCause[$0] ?? 0) }
    }

    /// Bytes written to the log and the tables, divided by the bytes of keys and values applied; nil if none were.
    /// Received snapshots do not count. A restart applies some entries again without writing them to the log again,
    /// which makes this slightly too low.
    package var writeAmplification: Double? {
        guard work.appliedBytes > 0 else { return nil }
        let written = logWrittenBytes + work.flushWrittenBytes + work.mergeWrittenBytes
        return Double(written) / Double(work.appliedBytes)
    }

    /// The size of all tables, divided by that of the lowest level that has any, which stands for the live data; nil if
    /// there are none.
    package var spaceAmplification: Double? {
        guard let liveBytes = tableBytes.last(where: { $0 > 0 }) else { return nil }
        let totalBytes = tableBytes.reduce(0, +)
        return Double(totalBytes) / Double(liveBytes)
    }
}

/// Totals since the node started.
package struct NodeCounters: Sendable, Equatable {
    /// Groups written with one sync each, and the entries in them.
    package var syncedGroups = 0
    package var syncedEntries = 0
    /// Bytes sent on replication connections, as of the last round of the node's loop.
    package var wireBytes: UInt64 = 0
    /// Snapshots that other members installed, the bytes of their records before and after compression, and snapshots
    /// installed here.
    package var snapshotsSent = 0
    package var snapshotRawBytes: UInt64 = 0
    package var snapshotWireBytes: UInt64 = 0
    package var snapshotsInstalled = 0
    /// Snapshots that had to be repeated, because the log outran the last one.
    package var snapshotsRepeated = 0
    /// Messages rejected because no correct member sends them.
    package var peerViolations = 0

    package init() {}
}

/// How often and how long writes had to wait for flushes and merges, sampled once per tick.
package struct PressureRecord: Sendable, Equatable {
    /// How many times the pressure reached this severity, and the total time spent there.
    package struct Episodes: Sendable, Equatable {
        package private(set) var count: UInt64 = 0
        package private(set) var duration: NodeDuration = .zero

        fileprivate mutating func tick(isNew: Bool, lasting duration: NodeDuration) {
            if isNew { count += 1 }
            self.duration += duration
        }
    }

    package private(set) var current = WritePressure.none
    package private(set) var slowdowns = Episodes()
    package private(set) var stalls = Episodes()

    package init() {}

    package mutating func tick(_ pressure: WritePressure, lasting duration: NodeDuration) {
        switch pressure {
        case .none: break
        case .slowdown: slowdowns.tick(isNew: current < pressure, lasting: duration)
        case .stall: stalls.tick(isNew: current < pressure, lasting: duration)
        }
        current = pressure
    }
}
