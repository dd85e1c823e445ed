import NIOCore
import VikWire

/// `POST /v3/kv/put`, `/v3/kv/deleterange` and `/v3/kv/txn`. All become transactions, because only those carry a key's
/// `create_revision` and `version` on.
struct EtcdTransactionHandler: RequestHandler {
    enum Route {
        case put, deleteRange, transaction
    }

    private let route: Route
    /// Set once the body has been read, and only if writes are audited.
    private(set) var subject: AuditRecord.Subject?
    private var request: EtcdTransactionRequest?

    init(_ route: Route) {
        self.route = route
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var parser = EtcdTransactionParser(context.limits)
        let request = try ProtoJSONReader.read(body) { [route] reader throws(HTTPFailure) in
            switch route {
            case .put: EtcdTransactionRequest(success: [try parser.put(&reader)])
            case .deleteRange: EtcdTransactionRequest(success: [try parser.delete(&reader)])
            case .transaction: try parser.transaction(&reader)
            }
        }
        if route == .transaction { self.request = request }
        if context.host.auditLog?.includesWrites == true { subject = Self.subject(of: request) }
        try context.requireEtcdSupport()
        return try EtcdTransactionRun(request, isBare: route != .transaction).attempt(context)
    }

    /// A nested transaction is proposed with only the operations that its comparisons choose.
    var allBranches: (transaction: Transaction, reads: TransactionReads)? {
        guard let request else { return nil }
        var (operations, keys) = ([Transaction.Operation](), [[UInt8]]())
        for operation in request.allOperations {
            switch operation {
            case .range(let range): keys.append(range.keys.key)
            case .put(let put):
                operations.append(.put(key: put.key, value: []))
                if put.returnsPrevious { keys.append(put.key) }
            case .delete(let keys, _):
                operations.append(.deleteRange(start: keys.range.start, end: keys.range.end, limit: nil))
            case .transaction: break
            }
        }
        let reads = keys.map { TransactionReads.Read(key: $0, place: 0) }
        return (Transaction(then: operations), TransactionReads(then: reads, maxBytes: 0))
    }

    private static func subject(of request: EtcdTransactionRequest) -> AuditRecord.Subject {
        let operations = request.allOperations
        if operations.count == 1, case .delete(let keys, _) = operations[0], !keys.isSingle {
            return .range(keys.range)
        }
        return AuditRecord.Subject(
            operations.compactMap { operation -> Transaction.Operation? in
                switch operation {
                case .put(let put): .put(key: put.key, value: [])
                case .delete(let keys, _): .delete(key: keys.key)
                case .range, .transaction: nil
                }
            })
    }
}

/// Carries out an ``EtcdTransactionPlan``, and plans again if a key that it depends on has changed meanwhile.
private struct EtcdTransactionRun {
    private static let maxAttempts = 32

    private let request: EtcdTransactionRequest
    private let isBare: Bool
    private let dependencies: [[UInt8]]
    private var attempts = 0

    init(_ request: EtcdTransactionRequest, isBare: Bool) {
        self.request = request
        self.isBare = isBare
        dependencies = EtcdTransactionPlan.dependencies(of: request)
    }

    func attempt(_ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard !dependencies.isEmpty else { return try run(EtcdTransactionPlan(request), context) }
        // "succeeded":false would claim that the client's own comparisons failed.
        guard attempts < Self.maxAttempts else {
            throw .etcd(.unavailable, "other clients kept changing the compared keys, so nothing was done; try again")
        }
        let reads = TransactionReads(
            then: dependencies.map { TransactionReads.Read(key: $0, place: 0) }, maxBytes: WireLimits.maxReadAlongBytes)
        return .read(.transaction(Transaction(then: []), reads), .linearizable) { read, context throws(HTTPFailure) in
            var values = EtcdTransactionPlan.Values()
            for (key, result) in zip(dependencies, read.value.reads) {
                guard case .value(let value) = result else {
                    throw .etcd(
                        .resourceExhausted, "the compared keys have more than \(reads.maxBytes) bytes of values")
                }
                values[key] = value
            }
            return try run(EtcdTransactionPlan(request, values), context)
        }
    }

    private func run(_ plan: EtcdTransactionPlan, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let (transaction, reads) = (plan.transaction, plan.reads)
        guard plan.writes else {
            return .read(.transaction(transaction, reads), .linearizable) { read, context throws(HTTPFailure) in
                try finish(plan, read.value.decision, read.value.reads, at: read.index, context)
            }
        }
        guard transaction.encodedBytes <= WireLimits.maxEntryPayloadBytes else {
            throw .tooLarge("the transaction has too many bytes of keys and values", context.limits.batch)
        }
        return try .afterScanning(plan.deletedRanges[...], context) { context in
            .write(context.forwarding(Proposal(transaction, reads: reads.isEmpty ? nil : reads))) {
                written, context throws(HTTPFailure) in
                guard case .decided(let decision, let reads) = written.result else { throw .unexpectedResult }
                return try finish(plan, decision, reads, at: written.version, context)
            }
        }
    }

    private func finish(
        _ plan: EtcdTransactionPlan, _ decision: Decision, _ reads: [ReadAlong], at revision: LogIndex,
        _ context: RequestContext
    ) throws(HTTPFailure) -> RequestStep {
        if let refusal = HTTPFailure.refusal(decision) {
            throw refusal.code == .tooLarge ? .etcd(.resourceExhausted, refusal.message) : refusal
        }
        if decision.outcome == .otherwise, !dependencies.isEmpty {
            var next = self
            next.attempts += 1
            return try next.attempt(context)
        }
        let response = try Response.etcd(at: revision, context) { bytes throws(HTTPFailure) in
            try plan.write(decision, reads, at: revision, isBare: isBare, into: &bytes)
        }
        return .respond(response) { .etcdFailed(.etcdValuesOmitted) }
    }
}
