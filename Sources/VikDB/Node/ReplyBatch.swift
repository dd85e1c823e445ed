import VikService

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
