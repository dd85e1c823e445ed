import NIOCore
import VikService
import VikWire

/// `POST /kv/txn`.
struct TransactionHandler: RequestHandler {
    /// As much as one get may return by default.
    private static let maxSmallReadBytes: Int = 1 << 20

    /// Set once the body has been read, and only if writes are audited.
    private(set) var subject: AuditRecord.Subject?

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let request = try TransactionRequest(body, context.limits)
        if context.isGrouped, !request.mayBeGrouped { throw .cannotBeGrouped }
        if request.conditions.level == .leaseIDs { try context.require(.leaseIDs) }
        guard request.writes else { return Self.evaluate(request, context) }
        if context.host.auditLog?.includesWrites == true {
            subject = AuditRecord.Subject(request.then.operations + request.otherwise.operations)
        }
        try context.redirectIfFollower()
        return try .afterScanning(request.transaction.deletedRanges[...], context) { context throws(HTTPFailure) in
            try Self.propose(request, context)
        }
    }

    /// A transaction that only reads needs no log entry. It waits behind scans only if its values turn out to be large,
    /// because clients send their gets in this way.
    private static func evaluate(
        _ request: TransactionRequest, _ context: RequestContext, isLarge: Bool = false
    ) -> RequestStep {
        var wanted: TransactionReads = request.reads(context.limits)
        wanted.maxBytes = min(wanted.maxBytes, context.maxReadBytes ?? .max)
        let mayReadMore: Bool = !isLarge && wanted.maxBytes > maxSmallReadBytes
        if mayReadMore { wanted.maxBytes = maxSmallReadBytes }
        return .read(.transaction(request.transaction, wanted, isLarge: isLarge), .linearizable) {
            read, context throws(HTTPFailure) in
            let (decision, reads) = read.value
            if mayReadMore, reads.contains(.omitted) { return evaluate(request, context, isLarge: true) }
            if let rejection = HTTPFailure.rejection(decision) { throw rejection }
            return .respond(.transactionDone(decision, reads, of: request, version: nil, index: read.index))
        }
    }

    private static func propose(
        _ request: TransactionRequest, _ context: RequestContext
    ) throws(HTTPFailure) -> RequestStep {
        let reads = request.reads(context.limits)
        let write: Write = try context.prepare(.transaction(request.transaction, reads: reads.isEmpty ? nil : reads))
        return .write(write) { written, _ throws(HTTPFailure) in
            let (decision, reads) = try written.transaction()
            func response(_ reads: [TransactionReadResult]) -> Response {
                .transactionDone(decision, reads, of: request, version: written.version, index: written.version)
            }
            return .respond(response(reads)) { response(reads.map { _ in .omitted }) }
        }
    }
}

extension RequestStep {
    /// Scans the ranges of a transaction before it is proposed, because every node that applies the entry has to skip
    /// the tombstones already in them.
    static func afterScanning(
        _ ranges: ArraySlice<KeyRange>, _ context: RequestContext,
        then propose: @escaping (RequestContext) throws(HTTPFailure) -> RequestStep
    ) throws(HTTPFailure) -> RequestStep {
        guard let range = ranges.last else { return try propose(context) }
        let limit = WireLimits.maxOperationsPerCommand
        let keys = RangeQuery(start: range.start, end: range.end, limit: limit + 1, maxBytes: .max, content: .count)
        return .read(.page(keys), .stale) { scan, context throws(HTTPFailure) in
            // A scan that ends early without reaching its limit has given up among tombstones.
            let hasGivenUp = scan.value.next != nil && scan.value.count <= limit
            if hasGivenUp { throw .manyDeletedKeys }
            return try afterScanning(ranges.dropLast(), context, then: propose)
        }
    }
}

extension Transaction {
    /// The ranges deleted by either branch.
    var deletedRanges: [KeyRange] {
        (then + otherwise).compactMap {
            if case .deleteRange(let start, let end, _) = $0 { KeyRange(start: start, end: end) } else { nil }
        }
    }
}
