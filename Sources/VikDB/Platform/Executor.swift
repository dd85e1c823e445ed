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
    /// The node's own reads, which must not queue behind those: log entries for followers and watchers, snapshots, and
    /// expiry scans.
    case fetch
    /// Receives snapshots, and reads backups.
    case snapshot
    /// Compresses the chunks of snapshots and backups.
    case compress

    /// Whether jobs run one at a time, in the order of submission. Those of other lanes run in any order.
    package var isOrdered: Bool {
        switch self {
        case .log, .apply, .background, .snapshot: true
        case .read, .disk, .fetch, .compress: false
        }
    }
}

/// The port to the threads behind the lanes.
package protocol Executor: Sendable {
    /// Runs `job` on `lane`, and not inline unless the implementation says so.
    func submit(_ lane: Lane, _ job: @escaping @Sendable () -> Void)
}
