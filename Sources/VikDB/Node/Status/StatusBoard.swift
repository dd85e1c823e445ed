import Synchronization
import VikPlatform
import VikService
import VikWire

/// The status, counters and metrics that a node last published. Its loop writes them, and any thread reads a copy under
/// a short lock.
package final class StatusBoard: Sendable {
    private struct State {
        var status: NodeStatus
        var counters = NodeCounters()
        /// Excludes the latency of reads, which other threads record, and the ``GatewayMetrics``.
        var metrics = NodeMetrics()
        var readLatency = Histogram.times
    }

    private let state: Mutex<State>

    package init(_ status: NodeStatus) {
        state = Mutex(State(status: status))
    }

    package var status: NodeStatus { state.withLock { $0.status } }
    package var isLeading: Bool { state.withLock { $0.status.role == .leader && !$0.status.isStale } }
    package var counters: NodeCounters { state.withLock { $0.counters } }
    package var metrics: NodeMetrics {
        state.withLock { state in
            var metrics = state.metrics
            metrics.readLatency = state.readLatency
            return metrics
        }
    }

    /// Records that the loop is alive. The age of the status counts from the last call.
    package func ticked() {
        let now = MonotonicClock.now
        state.withLock { $0.status.tickedAt = now }
    }

    package func update(_ change: (inout NodeStatus) -> Void) {
        state.withLock { change(&$0.status) }
    }

    func publish(_ metrics: NodeMetrics) {
        state.withLock { $0.metrics = metrics }
    }

    /// Records the latency of reads that arrived at these times and have just completed.
    func observeReads(since times: some Sequence<MonotonicInstant>) {
        let now = MonotonicClock.now
        state.withLock { state in
            for time in times { state.readLatency.observe(now - time) }
        }
    }

    package func count(_ change: (inout NodeCounters) -> Void) {
        state.withLock { change(&$0.counters) }
    }
}

/// Collects metrics on the node's loop until they are published, and notices changes of role and leader.
struct StatusReporter {
    let board: StatusBoard
    var metrics = NodeMetrics()
    private var lastRole = RaftRole.follower
    private var lastLeader: MemberID?

    init(_ board: StatusBoard) {
        self.board = board
    }

    mutating func noteRole(_ role: RaftRole) {
        guard role != lastRole else { return }
        if role == .candidate || role == .leader && lastRole == .preCandidate { metrics.campaigns += 1 }
        if role == .leader { metrics.electionsWon += 1 }
        lastRole = role
    }

    /// - Parameter isKnown: whether the leader's name is known. Until then the change is not reported.
    mutating func isNewLeader(_ leader: MemberID?, isKnown: Bool) -> Bool {
        guard leader != lastLeader, isKnown, leader != nil else { return false }
        lastLeader = leader
        return true
    }

    mutating func noteGroup(entries: Int) {
        board.count { counters in
            counters.syncedGroups += 1
            counters.syncedEntries += entries
        }
        if entries > 0 { metrics.batchEntries.observe(UInt64(entries)) }
    }
}
