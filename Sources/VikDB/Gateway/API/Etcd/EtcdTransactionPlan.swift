import VikWire

/// An etcd transaction as one native ``/VikWire/Transaction``, and how to word its result.
///
/// Most translate directly. The others nest, compare a lease, or keep a key's value or lease. etcd evaluates all of
/// that on the state before the transaction. So their ``dependencies(of:)`` are read first, and the chosen operations
/// are sent flat, on the condition that the same ones would still be chosen.
struct EtcdTransactionPlan {
    typealias Values = [[UInt8]: StoredValue]

    /// One of the `responses` of a branch.
    private enum Item {
        case range(EtcdRangeRequest)
        /// With the keys, if the client wants what they held before.
        case put(previous: [UInt8]?)
        case delete(previous: EtcdKeys?)
        case transaction(succeeded: Bool, [Item])

        /// The name of its field in etcd's `ResponseOp`.
        var fieldName: StaticString {
            switch self {
            case .range: "response_range"
            case .put: "response_put"
            case .delete: "response_delete_range"
            case .transaction: "response_txn"
            }
        }
    }

    private struct Branch {
        var operations: [Transaction.Operation] = []
        var reads: [TransactionReads.Read] = []
        var items: [Item] = []
        /// Whether the client's comparisons held, if this branch runs.
        var succeeded = true
    }

    private var conditions: [Transaction.Condition] = []
    private var then = Branch()
    private var otherwise = Branch(succeeded: false)
    /// The ranges of more than one key that it may delete.
    private var deletedRanges: [KeyRange] = []

    /// The keys that must be read before `request` can be planned; empty if it translates directly.
    static func dependencies(of request: EtcdTransactionRequest) -> [TransactionReads.Read] {
        var keys = Set<[UInt8]>()
        var ranges = [TransactionReads.Read]()
        var isDirect = true
        func visit(_ request: EtcdTransactionRequest) {
            for comparison in request.comparisons {
                if comparison.condition == nil { isDirect = false }
                if comparison.keys.isSingle {
                    keys.insert(comparison.keys.key)
                } else {
                    let read = comparison.keys.read(at: 0, isKeysOnly: !comparison.needsValues)
                    if !ranges.contains(read) { ranges.append(read) }
                }
            }
            for operation in request.success + request.failure {
                if case .put(let put) = operation, put.ignoresValue || put.ignoresLease {
                    keys.insert(put.key)
                    isDirect = false
                } else if case .transaction(let nested) = operation {
                    if !nested.comparisons.isEmpty { isDirect = false }
                    visit(nested)
                }
            }
        }
        visit(request)
        guard !isDirect else { return [] }
        // Of several reads of a key the last counts, so those without values come first.
        let singleKeys = keys.sorted { $0.precedes($1) }.map { TransactionReads.Read(key: $0, place: 0) }
        let rangesWithValues = ranges.filter { !$0.isKeysOnly }
        return ranges.filter(\.isKeysOnly) + rangesWithValues + singleKeys
    }

    /// Plans a request without dependencies.
    init(_ request: EtcdTransactionRequest) throws(HTTPFailure) {
        conditions = request.comparisons.compactMap(\.condition)
        then = try branch(request.success, succeeded: true, [:])
        if !conditions.isEmpty { otherwise = try branch(request.failure, succeeded: false, [:]) }
    }

    /// Plans a request for the `values` that its dependencies have. If they change in a way that matters, neither
    /// branch of the request runs, and the outcome is ``/VikWire/Decision/Outcome/otherwise``.
    init(_ request: EtcdTransactionRequest, _ values: Values) throws(HTTPFailure) {
        let succeeded = decide(request.comparisons, values)
        then = try branch(succeeded ? request.success : request.failure, succeeded: succeeded, values)
    }

    var transaction: Transaction {
        Transaction(conditions: conditions, then: then.operations, otherwise: otherwise.operations)
    }

    var reads: TransactionReads {
        TransactionReads(then: then.reads, otherwise: otherwise.reads, maxBytes: WireLimits.maxTransactionReadBytes)
    }

    var writes: Bool { !then.operations.isEmpty || !otherwise.operations.isEmpty }

    /// The ranges of more than one key that it may compare, read or delete.
    var ranges: [KeyRange] {
        let compared = conditions.compactMap(\.range)
        let read = (then.reads + otherwise.reads).compactMap(\.range)
        var distinct: [KeyRange] = []
        for range in deletedRanges + compared + read where !distinct.contains(range) { distinct.append(range) }
        return distinct
    }

    /// Returns whether the comparisons hold, and adds the conditions under which that stays so. Where it can, it guards
    /// the result and not the key's version, so that clients who write the key do not make each other start over.
    private mutating func decide(_ comparisons: [EtcdTransactionRequest.Comparison], _ values: Values) -> Bool {
        var guards: [Transaction.Condition] = []
        for comparison in comparisons {
            let key = comparison.keys.key
            let range = comparison.keys.range
            let keys = comparison.keys.isSingle ? [key] : values.keys.filter(range.contains).sorted { $0.precedes($1) }
            let newest = keys.compactMap { values[$0]?.version }.max() ?? 0
            let hasNoNewKeys = Transaction.Condition(
                key: key, end: range.end, .number(.version, .less, [newest.rawValue + 1]))
            // An empty range counts as one missing key.
            if keys.isEmpty, !comparison.holds(for: nil) {
                conditions.append(hasNoNewKeys)
                return false
            }
            if let failed = keys.first(where: { !comparison.holds(for: values[$0]) }) {
                // A negated test would also hold for a deleted key, but a range's comparison ignores those. So for a
                // range the condition is that the key is unchanged.
                let negation = comparison.keys.isSingle ? comparison.condition?.test.negation : nil
                conditions.append(.init(key: failed, negation ?? .unchanged(values[failed])))
                return false
            }
            if let condition = comparison.condition {
                guards.append(condition)
            } else {
                // The engine cannot compare leases, so this guards the versions instead.
                if let first = keys.first { guards.append(.init(key: first, .unchanged(values[first]))) }
                if !comparison.keys.isSingle { guards.append(hasNoNewKeys) }
            }
        }
        conditions += guards
        return true
    }

    private mutating func branch(
        _ operations: [EtcdTransactionRequest.Operation], succeeded: Bool, _ values: Values
    ) throws(HTTPFailure) -> Branch {
        var branch = Branch(succeeded: succeeded)
        let items = try add(operations, to: &branch, values)
        branch.items = items
        return branch
    }

    private mutating func add(
        _ operations: [EtcdTransactionRequest.Operation], to branch: inout Branch, _ values: Values
    ) throws(HTTPFailure) -> [Item] {
        var items: [Item] = []
        for operation in operations {
            let place = branch.operations.count
            switch operation {
            case .range(let request):
                branch.reads.append(request.keys.read(at: place, isKeysOnly: !request.needsValues))
                items.append(.range(request))
            case .put(let put):
                if put.returnsPrevious { branch.reads.append(.init(key: put.key, place: place)) }
                items.append(.put(previous: put.returnsPrevious ? put.key : nil))
                if put.ignoresValue || put.ignoresLease {
                    // A kept value is copied into the entry, so it must not change. A kept lease needs only the key.
                    let exists = Transaction.Test.number(.version, .greater, [0])
                    conditions.append(.init(key: put.key, put.ignoresValue ? .unchanged(values[put.key]) : exists))
                }
                branch.operations.append(try Self.operation(put, before: values[put.key]))
            case .delete(let keys, let returnsPrevious):
                if returnsPrevious { branch.reads.append(keys.read(at: place)) }
                items.append(.delete(previous: returnsPrevious ? keys : nil))
                // Even one key is deleted as a range, so that a missing key yields no count and no event.
                let range = keys.range
                branch.operations.append(.deleteRange(start: range.start, end: range.end, limit: nil))
                if !keys.isSingle { deletedRanges.append(range) }
            case .transaction(let nested):
                let succeeded = decide(nested.comparisons, values)
                let chosen = try add(succeeded ? nested.success : nested.failure, to: &branch, values)
                items.append(.transaction(succeeded: succeeded, chosen))
            }
        }
        return items
    }

    private static func operation(
        _ put: EtcdTransactionRequest.Put, before: StoredValue?
    ) throws(HTTPFailure) -> Transaction.Operation {
        let needsKey = put.ignoresValue || put.ignoresLease
        if needsKey, before == nil {
            throw .etcd(.invalidArgument, "etcdserver: key not found")
        }
        var lifetime = Lifetime.unlimited
        if put.ignoresLease {
            lifetime = .kept
        } else if put.lease != 0 {
            lifetime = .leased(LeaseID(etcdLease: put.lease))
        }
        guard put.ignoresValue, let before else { return .put(key: put.key, value: put.value, lifetime) }
        return .put(key: put.key, value: before.bytes, lifetime)
    }

    // MARK: The result

    /// The results that the response has not used yet.
    private struct Results {
        var reads: ArraySlice<TransactionReadResult>
        var deletions: ArraySlice<Decision.Deletion>
        let revision: LogIndex
        let level: Level

        mutating func read(_ key: [UInt8]) throws(HTTPFailure) -> [RangePage.Item] {
            guard let items = reads.popFirst()?.items(at: key) else { throw .etcdValuesOmitted }
            return items
        }
    }

    /// Writes the fields of the response.
    ///
    /// - Parameter isBare: whether the request was one put or delete, rather than a transaction.
    func write(
        _ decision: Decision, _ reads: [TransactionReadResult], at revision: LogIndex, _ level: Level, isBare: Bool,
        to json: inout JSONWriter
    ) throws(HTTPFailure) {
        var results = Results(reads: reads[...], deletions: decision.deletions[...], revision: revision, level: level)
        let branch = decision.outcome == .then ? then : otherwise
        let item = isBare ? branch.items[0] : .transaction(succeeded: branch.succeeded, branch.items)
        try Self.writeFields(of: item, &results, to: &json)
    }

    private static func writeFields(
        of item: Item, _ results: inout Results, to json: inout JSONWriter
    ) throws(HTTPFailure) {
        switch item {
        case .range(let request): json.writeRange(request, try results.read(request.keys.key), results.level)
        case .put(let key):
            guard let key, let previous = try results.read(key).first else { return }
            json.name("prev_kv")
            json.writeKeyValue(previous, results.level)
        case .delete(let keys):
            if let deletion = results.deletions.popFirst() { json.protoField("deleted", deletion.count) }
            if let keys { json.protoField("prev_kvs", keyValues: try results.read(keys.key), results.level) }
        case .transaction(let succeeded, let items):
            json.protoField("succeeded", succeeded)
            guard !items.isEmpty else { return }
            let revision = results.revision
            json.beginArray("responses")
            for item in items {
                json.beginObject()
                json.beginObject(item.fieldName)
                json.object("header") { $0.field("revision", quoted: revision.rawValue) }
                try writeFields(of: item, &results, to: &json)
                json.endObject()
                json.endObject()
            }
            json.endArray()
        }
    }
}

extension TransactionReadResult {
    /// Nil if the result was omitted.
    ///
    /// - Parameter key: the key that was read, unless it was a range.
    func items(at key: [UInt8]) -> [RangePage.Item]? {
        switch self {
        case .value(let value): value.items(at: key)
        case .range(let items): items
        case .omitted: nil
        }
    }
}

extension Transaction.Test {
    fileprivate static func unchanged(_ value: StoredValue?) -> Self {
        .number(.version, .equal, [value?.version.rawValue ?? 0])
    }

    /// The test that holds exactly when this one does not. A test of a value has none, because both it and its opposite
    /// fail for a missing key.
    fileprivate var negation: Self? {
        guard case .number(let number, let comparison, let operands) = self else { return nil }
        return switch comparison {
        case .equal: .number(number, .notEqual, operands)
        case .notEqual: .number(number, .equal, operands)
        // No number is below 0, so the negation always holds.
        case .less where operands[0] == 0: .number(number, .notEqual, [.max])
        case .less: .number(number, .greater, [operands[0] - 1])
        // The operand came from a signed number, so this cannot overflow.
        case .greater: .number(number, .less, [operands[0] + 1])
        }
    }
}

extension HTTPFailure {
    /// Leaving the values out would tell the client that the keys did not exist.
    static let etcdValuesOmitted = etcd(
        .unavailable, "the request has run, but there was no room for the values that it read; read fewer at a time")
}

extension LeaseID {
    /// Maps 0, which no lease can have, to an id that is valid in the log and never granted.
    init(etcdLease id: Int64) {
        self = id == 0 ? .highest : LeaseID(etcdID: UInt64(bitPattern: id))
    }
}
