/// A queue for work that must not block the node's event loop.
///
/// The log, the engine and the node's shell own no threads. In production each lane has threads of its own, the
/// simulator runs jobs in a seeded order, and a single-threaded benchmark runs them inline.
package enum Lane: Int, Sendable, CaseIterable {
    /// Appends to the log, fdatasync and the hard state.
    case log
    /// Applies committed entries to the engine.
    case apply
    /// Flushes and merges.
    case background
    /// Serves client reads from memory. No job waits for the disk.
    case read
    /// Client reads that may wait for the disk.
    case disk
    /// The node's own work, which must not queue behind clients': log entries for followers, snapshots, expiry scans,
    /// and the release of views.
    case fetch
    /// Receives snapshots, and reads backups.
    case snapshot
    /// Compresses the chunks of snapshots and backups.
    case compress
    /// Reads the log for watchers.
    case watch
    /// Reads the keys of writes before they are applied.
    case prefetch
    /// Checks this node's copy. No other work waits for it.
    case check

    /// Whether jobs run one at a time, in the order of submission. Those of other lanes run in any order.
    package var isOrdered: Bool {
        switch self {
        case .log, .apply, .background, .snapshot, .check: true
        case .read, .disk, .fetch, .compress, .watch, .prefetch: false
        }
    }

    /// How many of its jobs run at once.
    package func maxThreads(cores: Int) -> Int {
        switch self {
        case .log, .apply, .background, .snapshot, .check: 1
        // With at least two, a get need not wait for a long range.
        case .read: min(max(2, cores / 2), 8)
        case .disk: Self.maxClientDiskJobs
        case .prefetch: Self.maxPrefetchJobs
        case .fetch, .watch: 8
        case .compress: min(cores, 4)
        }
    }

    /// The disk lane has a thread for each of these.
    package static let maxClientDiskJobs = 64
    /// More threads would mostly queue for the locks of the tables.
    package static let maxPrefetchJobs: Int = 24
}

/// The port to the threads behind the lanes.
package protocol Executor: Sendable {
    /// Runs `job` on `lane`, and not inline unless the implementation says so.
    func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void)
}
