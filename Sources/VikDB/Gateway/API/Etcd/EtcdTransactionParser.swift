import VikWire

/// Parses and validates etcd's write requests, and tracks their totals against the limits.
struct EtcdTransactionParser {
    /// Comparisons and operations at all depths. Each may need a read and a guard in one entry.
    private static let maxItems = WireLimits.maxOperationsPerCommand / 2
    private static let maxReadRanges = 16

    private let limits: GatewayLimits
    private let level: Level
    private var items = 0
    private var dataBytes = 0
    private var deletedRanges = 0
    /// The ranges of several keys that are read or compared.
    private(set) var readRanges = 0

    init(_ limits: GatewayLimits, _ level: Level) {
        self.level = level
        self.limits = limits
    }

    mutating func transaction(_ reader: inout ProtoJSONReader) throws(HTTPFailure) -> EtcdTransactionRequest {
        var request = EtcdTransactionRequest()
        try reader.object { name, reader throws(HTTPFailure) in
            switch name {
            case "compare":
                try reader.array { reader throws(HTTPFailure) in
                    try count(after: request.comparisons.count)
                    request.comparisons.append(try comparison(&reader))
                }
            case "success": request.success = try branch(&reader)
            case "failure": request.failure = try branch(&reader)
            default: try reader.skip()
            }
        }
        return request
    }

    /// Counts one comparison or operation, which follows `others` in its own list.
    private mutating func count(after others: Int) throws(HTTPFailure) {
        items += 1
        guard others < limits.maxEtcdTransactionOperations, items <= Self.maxItems else {
            throw .etcd(.invalidArgument, "etcdserver: too many operations in txn request")
        }
    }

    private mutating func count(reading keys: EtcdKeys) throws(HTTPFailure) {
        if !keys.isSingle { readRanges += 1 }
        guard readRanges <= Self.maxReadRanges else {
            throw .etcd(.resourceExhausted, "a txn may read or compare \(Self.maxReadRanges) ranges of keys")
        }
    }

    private mutating func count(bytes: Int) throws(HTTPFailure) {
        dataBytes += bytes
        guard dataBytes <= limits.maxBatchBytes else {
            throw .tooLarge("the transaction has too many bytes of keys and values", limits.batch)
        }
    }

    private mutating func branch(_ reader: inout ProtoJSONReader) throws(HTTPFailure) -> [EtcdTransactionRequest
        .Operation]
    {
        var operations: [EtcdTransactionRequest.Operation] = []
        try reader.array { reader throws(HTTPFailure) in
            let before = operations.count
            try reader.object { name, reader throws(HTTPFailure) in
                guard ["request_range", "request_put", "request_delete_range", "request_txn"].contains(name) else {
                    return try reader.skip()
                }
                try count(after: operations.count)
                switch name {
                case "request_range": operations.append(try range(&reader))
                case "request_put": operations.append(try put(&reader))
                case "request_delete_range": operations.append(try delete(&reader))
                default: operations.append(.transaction(try transaction(&reader)))
                }
            }
            guard operations.count == before + 1 else {
                throw .malformed(
                    "an operation must have one of request_range, request_put, request_delete_range and request_txn")
            }
        }
        _ = try Self.writes(of: operations)
        return operations
    }

    private mutating func range(_ reader: inout ProtoJSONReader) throws(HTTPFailure) -> EtcdTransactionRequest.Operation
    {
        let request = try EtcdRangeRequest(from: &reader)
        try count(reading: request.keys)
        // Its entry will have a later revision than any that the client can know.
        guard !request.hasRevision else { throw .etcdCompacted }
        return .range(request)
    }

    mutating func put(_ reader: inout ProtoJSONReader) throws(HTTPFailure) -> EtcdTransactionRequest.Operation {
        var put = EtcdTransactionRequest.Put()
        try reader.object { [limits] name, reader throws(HTTPFailure) in
            switch name {
            case "key": put.key = try reader.bytes(name, limits.key)
            case "value": put.value = try reader.bytes(name, limits.value)
            case "lease": put.lease = try reader.integer(name)
            case "prev_kv": put.returnsPrevious = try reader.boolean()
            case "ignore_value": put.ignoresValue = try reader.boolean()
            case "ignore_lease": put.ignoresLease = try reader.boolean()
            default: try reader.skip()
            }
        }
        guard !put.key.isEmpty else { throw .etcdKeyMissing }
        if put.ignoresValue, !put.value.isEmpty { throw .etcd(.invalidArgument, "etcdserver: value is provided") }
        if put.ignoresLease, put.lease != 0 { throw .etcd(.invalidArgument, "etcdserver: lease is provided") }
        try count(bytes: put.key.count + put.value.count)
        return .put(put)
    }

    mutating func delete(_ reader: inout ProtoJSONReader) throws(HTTPFailure) -> EtcdTransactionRequest.Operation {
        var keys = EtcdKeys()
        var returnsPrevious = false
        try reader.object { name, reader throws(HTTPFailure) in
            if name == "prev_kv" { returnsPrevious = try reader.boolean() } else { try keys.read(name, &reader) }
        }
        guard !keys.key.isEmpty else { throw .etcdKeyMissing }
        guard !keys.isSingle else { return .delete(keys, returnsPrevious: returnsPrevious) }
        if returnsPrevious { try count(reading: keys) }
        deletedRanges += 1
        guard deletedRanges <= GatewayLimits.deletedRanges.value else {
            throw .etcd(.resourceExhausted, "a txn may delete \(GatewayLimits.deletedRanges.value) ranges of keys")
        }
        return .delete(keys, returnsPrevious: returnsPrevious)
    }

    private mutating func comparison(
        _ reader: inout ProtoJSONReader
    ) throws(HTTPFailure) -> EtcdTransactionRequest.Comparison {
        var keys = EtcdKeys()
        var target = Target.version
        var result = CompareResult.equal
        var value = [UInt8]()
        // A number that belongs to another target has no effect.
        var numbers: [Target: Int64] = [:]
        try reader.object { [limits] name, reader throws(HTTPFailure) in
            switch name {
            case "target": target = try reader.enumeration(name, of: Target.self)
            case "result": result = try reader.enumeration(name, of: CompareResult.self)
            case "version": numbers[.version] = try reader.integer(name)
            case "create_revision": numbers[.create] = try reader.integer(name)
            case "mod_revision": numbers[.mod] = try reader.integer(name)
            case "value": value = try reader.bytes(name, limits.value)
            case "lease": numbers[.lease] = try reader.integer(name)
            default: try keys.read(name, &reader)
            }
        }
        guard !keys.key.isEmpty else { throw .etcdKeyMissing }
        try count(reading: keys)
        try count(bytes: keys.key.count + value.count)
        let comparison = result.comparison
        let operand = numbers[target] ?? 0
        switch target {
        case .version:
            // Both numbers are 0 only for a missing key, and a condition on `writes` needs no clock entry before it.
            let number: Transaction.Number = level >= .safeDefaults && operand > 0 ? .etcdVersion : .writes
            return .init(keys: keys, test: .native(Self.test(number, comparison, operand)))
        case .create: return .init(keys: keys, test: .native(Self.test(.created, comparison, operand)))
        case .mod: return .init(keys: keys, test: .native(Self.test(.version, comparison, operand)))
        case .value: return .init(keys: keys, test: .native(.value(comparison, value)))
        case .lease: return .init(keys: keys, test: .lease(comparison, operand))
        }
    }

    /// How a comparison compares, in the order of etcd's numbers.
    private enum CompareResult: String, CaseIterable {
        case equal = "EQUAL"
        case greater = "GREATER"
        case less = "LESS"
        case notEqual = "NOT_EQUAL"

        var comparison: Transaction.Comparison {
            switch self {
            case .equal: .equal
            case .greater: .greater
            case .less: .less
            case .notEqual: .notEqual
            }
        }
    }

    /// What a comparison tests, in the order of etcd's numbers.
    private enum Target: String, CaseIterable {
        case version = "VERSION"
        case create = "CREATE"
        case mod = "MOD"
        case value = "VALUE"
        case lease = "LEASE"
    }

    private static func test(
        _ number: Transaction.Number, _ comparison: Transaction.Comparison, _ operand: Int64
    ) -> Transaction.Test {
        guard operand < 0 else { return .number(number, comparison, [UInt64(operand)]) }
        // Every key's number is greater than a negative one, so the result is constant. No key's number is the largest
        // possible, so comparing with that gives a test that always holds, or never.
        let alwaysHolds = comparison == .greater || comparison == .notEqual
        return .number(number, alwaysHolds ? .notEqual : .equal, [.max])
    }

    /// The keys that operations may put, and the ranges that they may delete.
    private struct Writes {
        var puts: Set<[UInt8]> = []
        var deletes: [KeyRange] = []

        mutating func add(_ other: Writes) {
            puts.formUnion(other.puts)
            deletes += other.deletes
        }

        /// Whether both put the same key, or one deletes a key that the other puts.
        func conflicts(with other: Writes) -> Bool {
            !puts.isDisjoint(with: other.puts) || deletesAny(of: other.puts) || other.deletesAny(of: puts)
        }

        private func deletesAny(of keys: Set<[UInt8]>) -> Bool {
            deletes.contains { range in keys.contains(where: range.contains) }
        }
    }

    /// What a branch may write.
    ///
    /// - Throws: etcd's error if it could put a key twice, or both put and delete it.
    private static func writes(of branch: [EtcdTransactionRequest.Operation]) throws(HTTPFailure) -> Writes {
        var all = Writes()
        for operation in branch {
            var own = Writes()
            switch operation {
            case .range: continue
            case .put(let put): own.puts = [put.key]
            case .delete(let keys, _): own.deletes = [keys.range]
            case .transaction(let nested):
                // Only one of a nested transaction's branches runs, so they cannot conflict with each other.
                own = try writes(of: nested.success)
                own.add(try writes(of: nested.failure))
            }
            guard !own.conflicts(with: all) else {
                throw .etcd(.invalidArgument, "etcdserver: duplicate key given in txn request")
            }
            all.add(own)
        }
        return all
    }
}
