import Synchronization

/// The outcome of one request. Each kind of request has its own type of outcome, so it cannot get another's.
package struct Reply<Outcome: Sendable>: Sendable {
    package var token: UInt64
    package var outcome: Outcome
    /// Set for a write that took longer than ``NodeOptions/slowNanoseconds``.
    package var stages: WriteStages?

    package init(token: UInt64, outcome: Outcome, stages: WriteStages? = nil) {
        self.token = token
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

/// The tokens of requests that have no reply yet, and whose clients no longer wait for one. Queues reject those instead
/// of serving them. Thread-safe.
package final class AbandonedRequests: Sendable {
    fileprivate let tokens = Mutex<Set<UInt64>>([])

    package init() {}

    package var count: Int { tokens.withLock(\.count) }

    package func insert(_ token: UInt64) { tokens.withLock { _ = $0.insert(token) } }

    /// Call this when the reply arrives.
    package func remove(_ token: UInt64) { tokens.withLock { _ = $0.remove(token) } }
}

/// The recipient of a reply: a sink, and the token that identifies the request to that sink.
package struct Caller<Outcome: Sendable>: Sendable {
    package let token: UInt64
    package let sink: ReplySink<Outcome>

    package init(_ sink: ReplySink<Outcome>, token: UInt64) {
        self.token = token
        self.sink = sink
    }

    /// Whether the client no longer waits for the reply.
    var hasLeft: Bool { sink.abandoned?.tokens.withLock { $0.contains(token) } ?? false }

    /// Replies at once, not in a ``ReplyBatch``.
    package func deliver(_ outcome: Outcome) {
        sink.deliver([Reply(token: token, outcome: outcome)])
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
        let reply = Reply(token: caller.token, outcome: outcome, stages: stages)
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
