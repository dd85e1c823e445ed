import NIOCore
import VikWire

/// `POST /kv/txn`.
struct TransactionHandler: RequestHandler {
    /// Set once the body has been read, and only if writes are audited.
    private(set) var subject: AuditRecord.Subject?

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let request = try TransactionRequest(body, context.limits)
        guard request.writes else { return Self.evaluate(request, context) }
        if context.host.auditLog?.includesWrites == true { subject = AuditRecord.Subject(request) }
        try context.redirectIfFollower()
        return try Self.propose(request, afterScanning: request.deletedRanges[...], context)
    }

    /// A transaction that only reads needs no log entry.
    private static func evaluate(_ request: TransactionRequest, _ context: RequestContext) -> RequestStep {
        .read(.transaction(request.transaction, request.reads(context.limits)), .linearizable) {
            read, _ throws(HTTPFailure) in
            let (decision, reads) = read.value
            if let refusal = HTTPFailure.refusal(decision) { throw refusal }
            return .respond(.transactionDone(decision, reads, of: request, version: nil, index: read.index))
        }
    }

    /// The ranges that it deletes are scanned first, because every node that applies the entry has to skip the
    /// tombstones already in them.
    private static func propose(
        _ request: TransactionRequest, afterScanning ranges: ArraySlice<KeyRange>, _ context: RequestContext
    ) throws(HTTPFailure) -> RequestStep {
        if let range = ranges.last {
            let limit = WireLimits.maxOperationsPerCommand
            let keys = RangeQuery(start: range.start, end: range.end, limit: limit + 1, maxBytes: .max, content: .count)
            return .read(.page(keys), .stale) { scan, context throws(HTTPFailure) in
                guard scan.value.next == nil || scan.value.count > limit else { throw .manyDeletedKeys }
                return try propose(request, afterScanning: ranges.dropLast(), context)
            }
        }
        let reads = request.reads(context.limits)
        let proposal = try context.prepare(Proposal(request.transaction, reads: reads.isEmpty ? nil : reads))
        return .write(proposal) { written, _ throws(HTTPFailure) in
            let (decision, reads) = try written.transaction()
            func response(_ reads: [ReadAlong]) -> Response {
                .transactionDone(decision, reads, of: request, version: written.version, index: written.version)
            }
            return .respond(response(reads)) { response(reads.map { _ in .omitted }) }
        }
    }
}
