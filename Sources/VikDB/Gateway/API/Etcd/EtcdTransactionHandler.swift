import NIOCore
import VikService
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
        var parser = EtcdTransactionParser(context.limits, context.level)
        let request = try ProtoJSONReader.read(body) { [route] reader throws(HTTPFailure) in
            switch route {
            case .put: EtcdTransactionRequest(success: [try parser.put(&reader)])
            case .deleteRange: EtcdTransactionRequest(success: [try parser.delete(&reader)])
            case .transaction: try parser.transaction(&reader)
            }
        }
        if route == .transaction { self.request = request }
        if context.host.auditLog?.includesWrites == true { subject = Self.subject(of: request) }
        try context.require(parser.readRanges > 0 ? .leaseIDs : .counters)
        return try EtcdTransactionRun(request, isBare: route != .transaction).attempt(context)
    }

    /// A nested transaction is proposed with only the operations that its comparisons choose.
    var allBranches: (transaction: Transaction, reads: TransactionReads)? {
        guard let request else { return nil }
        var operations = [Transaction.Operation]()
        var reads = [TransactionReads.Read]()
        for operation in request.allOperations {
            switch operation {
            case .range(let range): reads.append(range.keys.read(at: 0))
            case .put(let put):
                operations.append(.put(key: put.key, value: []))
                if put.returnsPrevious { reads.append(.init(key: put.key, place: 0)) }
            case .delete(let keys, _):
                operations.append(.deleteRange(start: keys.range.start, end: keys.range.end, limit: nil))
            case .transaction: break
            }
        }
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
    private static let tooMuchToRead = HTTPFailure.etcd(
        .resourceExhausted,
        "a txn may read \(WireLimits.maxTransactionReadBytes) bytes, and \(Level.newest.maxRangeKeys) keys by range")

    private let request: EtcdTransactionRequest
    /// Whether the request was one put or delete, whose response is not wrapped in a transaction's.
    private let isBare: Bool
    private let dependencies: [TransactionReads.Read]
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
        let reads = TransactionReads(then: dependencies, maxBytes: WireLimits.maxTransactionReadBytes)
        return .read(.transaction(Transaction(then: []), reads), .linearizable) { read, context throws(HTTPFailure) in
            var values = EtcdTransactionPlan.Values()
            for (dependency, result) in zip(dependencies, read.value.reads) {
                guard let items = result.items(at: dependency.key) else { throw Self.tooMuchToRead }
                for item in items { values[item.key] = item.storedValue }
            }
            return try run(EtcdTransactionPlan(request, values), context)
        }
    }

    private func run(_ plan: EtcdTransactionPlan, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let transaction = plan.transaction
        let reads = plan.reads
        guard plan.writes else {
            return .read(.transaction(transaction, reads), .linearizable) { read, context throws(HTTPFailure) in
                guard !read.value.reads.contains(.omitted) else { throw Self.tooMuchToRead }
                return try finish(plan, read.value.decision, read.value.reads, at: read.index, context)
            }
        }
        guard transaction.encodedBytes <= WireLimits.maxEntryPayloadBytes else {
            throw .tooLarge("the transaction has too many bytes of keys and values", context.limits.batch)
        }
        return try .afterScanning(plan.ranges[...], context) { context throws(HTTPFailure) in
            let body = Write.Body.transaction(transaction, reads: reads.isEmpty ? nil : reads)
            let write = RequestStep.write(context.forwarding(body)) { written, context throws(HTTPFailure) in
                guard case .decided(let decision, let reads) = written.result else { throw .unexpectedResult }
                return try finish(plan, decision, reads, at: written.version, context)
            }
            let checkedWrite = Self.ifResultsFit(of: reads.then, then: write)
            return Self.ifResultsFit(of: reads.otherwise, then: checkedWrite)
        }
    }

    /// Continues with `step` only if the ranges that a branch reads fit into a response. They are read once beforehand,
    /// because afterwards the branch's writes would have taken effect.
    private static func ifResultsFit(of branch: [TransactionReads.Read], then step: RequestStep) -> RequestStep {
        guard branch.contains(where: { $0.range != nil }) else { return step }
        var reads = TransactionReads(then: branch, maxBytes: WireLimits.maxTransactionReadBytes)
        for position in branch.indices { reads.then[position].place = 0 }
        return .read(.transaction(Transaction(then: []), reads), .stale) { read, _ throws(HTTPFailure) in
            guard !read.value.reads.contains(.omitted) else { throw tooMuchToRead }
            return step
        }
    }

    private func finish(
        _ plan: EtcdTransactionPlan, _ decision: Decision, _ reads: [TransactionReadResult], at revision: LogIndex,
        _ context: RequestContext
    ) throws(HTTPFailure) -> RequestStep {
        if decision.outcome == .rejected, plan.transaction.conditions.contains(where: { $0.end != nil }) {
            throw .etcd(
                .resourceExhausted,
                "a txn may compare \(Level.newest.maxRangeKeys) keys and \(Level.newest.maxRangeBytes) bytes by range, "
                    + "and delete as many keys; nothing was changed")
        }
        if let rejection = HTTPFailure.rejection(decision) {
            throw rejection.code == .tooLarge ? .etcd(.resourceExhausted, rejection.message) : rejection
        }
        // A plan with dependencies has no other branch, so this outcome means that one of them has changed.
        if decision.outcome == .otherwise, !dependencies.isEmpty {
            var next = self
            next.attempts += 1
            return try next.attempt(context)
        }
        let response = try Response.etcd(at: revision, context) { json throws(HTTPFailure) in
            try plan.write(decision, reads, at: revision, context.level, isBare: isBare, to: &json)
        }
        return .respond(response) { .etcdFailed(.etcdValuesOmitted) }
    }
}
