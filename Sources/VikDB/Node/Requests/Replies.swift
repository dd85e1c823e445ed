import Synchronization

/// The outcome of one request. Each kind of request has its own type of outcome, so it cannot get another's.
package struct Reply<Outcome: Sendable>: Sendable {
    package var requestID: UInt64
    package var outcome: Outcome
    /// Set for a write that took longer than ``NodeOptions/slowThreshold``.
    package var stages: WriteStages?

    package init(requestID: UInt64, outcome: Outcome, stages: WriteStages? = nil) {
        self.requestID = requestID
        self.outcome = outcome
        self.stages = stages
    }
}

/// Receives replies in batches, on the node's threads. A sink must return quickly, so it hands them to its own loop.
package final class ReplySink<Outcome: Sendable>: Sendable {
    package let deliver: @Sendable ([Reply<Outcome>]) -> Void
    fileprivate let abandoned: AbandonedRequests?

    package init(abandoned: AbandonedRequests? = nil, _ deliver: @escaping @Sendable ([Reply<Outcome>]) -> Void) {
        self.abandoned = abandoned
        self.deliver = deliver
    }
}

/// The ids of requests that have no reply yet, and whose clients no longer wait for one. Queues reject those instead
/// of serving them. Thread-safe.
package final class AbandonedRequests: Sendable {
    fileprivate let ids = Mutex<Set<UInt64>>([])

    package init() {}

    package var count: Int { ids.withLock(\.count) }

    package func insert(_ requestID: UInt64) { ids.withLock { _ = $0.insert(requestID) } }

    /// Call this when the reply arrives.
    package func remove(_ requestID: UInt64) { ids.withLock { _ = $0.remove(requestID) } }
}

/// The recipient of a reply: a sink, and the id that identifies the request to that sink.
package struct Caller<Outcome: Sendable>: Sendable {
    package let requestID: UInt64
    package let sink: ReplySink<Outcome>

    package init(_ sink: ReplySink<Outcome>, requestID: UInt64) {
        self.requestID = requestID
        self.sink = sink
    }

    /// Whether the client no longer waits for the reply.
    var hasLeft: Bool {
        guard let abandoned = sink.abandoned else { return false }
        return abandoned.ids.withLock { $0.contains(requestID) }
    }

    /// Replies at once, not in a ``ReplyBatch``.
    package func deliver(_ outcome: Outcome) {
        sink.deliver([Reply(requestID: requestID, outcome: outcome)])
    }
}

/// Collects the replies of one loop iteration, so that each sink is woken only once.
struct ReplyBatch {
    private var writes = PendingReplies<WriteOutcome>()
    private var reads = PendingReplies<ReadOutcome>()
    private var changes = PendingReplies<AdminOutcome>()
    private var reports = PendingReplies<ReportOutcome>()
    private var backups = PendingReplies<BackupOutcome>()

    mutating func append(_ outcome: WriteOutcome, stages: WriteStages? = nil, to caller: Caller<WriteOutcome>) {
        writes.append(outcome, stages: stages, to: caller)
    }

    mutating func append(_ outcome: ReadOutcome, to caller: Caller<ReadOutcome>) { reads.append(outcome, to: caller) }

    mutating func append(_ outcome: AdminOutcome, to caller: Caller<AdminOutcome>) {
        changes.append(outcome, to: caller)
    }

    mutating func append(_ outcome: ReportOutcome, to caller: Caller<ReportOutcome>) {
        reports.append(outcome, to: caller)
    }

    mutating func append(_ outcome: BackupOutcome, to caller: Caller<BackupOutcome>) {
        backups.append(outcome, to: caller)
    }

    mutating func deliver() {
        writes.deliver()
        reads.deliver()
        changes.deliver()
        reports.deliver()
        backups.deliver()
    }
}

private struct PendingReplies<Outcome: Sendable> {
    private var batches: [(sink: ReplySink<Outcome>, replies: [Reply<Outcome>])] = []

    mutating func append(_ outcome: Outcome, stages: WriteStages? = nil, to caller: Caller<Outcome>) {
        let reply = Reply(requestID: caller.requestID, outcome: outcome, stages: stages)
        // There are only a few sinks: one per gateway event loop, plus those of members that forwarded requests.
        for index in batches.indices where batches[index].sink === caller.sink {
            batches[index].replies.append(reply)
            return
        }
        batches.append((caller.sink, [reply]))
    }

    mutating func deliver() {
        guard !batches.isEmpty else { return }
        for batch in batches { batch.sink.deliver(batch.replies) }
        batches.removeAll(keepingCapacity: true)
    }
}
