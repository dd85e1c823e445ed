import NIOCore
import VikWire

/// `POST /kv/txn`.
struct TransactionHandler: RequestHandler {
    private var request: TransactionRequest?
    /// The ranges to delete that this node has not scanned yet.
    private var unseenRanges: [KeyRange] = []
    /// The transaction's result, once it has been applied.
    private var written: (decision: Decision, reads: Int, version: LogIndex)?
    /// Set once the body has been read, and only if writes are audited.
    private(set) var subject: AuditRecord.Subject?

    mutating func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let request = try TransactionRequest(body, context.limits)
        self.request = request
        guard request.writes else {
            context.read(.decide(request.transaction, request.reads(context.limits)), .linearizable)
            return nil
        }
        if context.host.auditLog?.includesWrites == true { subject = AuditRecord.Subject(request) }
        try context.redirectIfFollower()
        unseenRanges = request.deletedRanges
        try propose(request, &context)
        return nil
    }

    /// Proposes the transaction after scanning the ranges that it deletes. They are scanned first because every node
    /// that applies the entry has to skip the tombstones already in them.
    private mutating func propose(
        _ request: TransactionRequest, _ context: inout RequestContext
    ) throws(HTTPFailure) {
        if let range = unseenRanges.popLast() {
            let keys = RangeQuery(
                start: range.start, end: range.end, limit: WireLimits.maxOperationsPerCommand + 1, maxBytes: .max,
                content: .count)
            return context.read(.range(keys), .stale)
        }
        let reads = request.reads(context.limits)
        try context.write(Proposal(request.transaction, reads: reads.isEmpty ? nil : reads))
    }

    mutating func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        guard let request else { preconditionFailure("the body was read before the node was asked") }
        switch outcome {
        case .answered(.page(let page), _):
            guard page.next == nil || page.count > WireLimits.maxOperationsPerCommand else { throw .manyDeletedKeys }
            try propose(request, &context)
            return nil
        case .written(let version, .decided(let decision, let reads)):
            written = (decision, reads.count, version)
            return try response(request, decision, reads, version: version, index: version)
        case .answered(.decided(let decision, let reads), let index):
            return try response(request, decision, reads, version: nil, index: index)
        default: preconditionFailure("the node replied to another kind of request")
        }
    }

    private func response(
        _ request: TransactionRequest, _ decision: Decision, _ reads: [ReadAlong], version: LogIndex?, index: LogIndex
    ) throws(HTTPFailure) -> Response {
        if let refusal = HTTPFailure.refusal(decision) { throw refusal }
        return .transactionDone(decision, reads, of: request, version: version, index: index)
    }

    var answerWithoutValues: Response? {
        guard let written, let request else { return nil }
        let omitted = [ReadAlong](repeating: .omitted, count: written.reads)
        return .transactionDone(
            written.decision, omitted, of: request, version: written.version, index: written.version)
    }
}
