import NIOCore
import VikText

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// A test of one key in a transaction.
    public struct Condition: Sendable {
        public enum Comparison: String, Sendable {
            case equal = "=="
            case notEqual = "!="
            case less = "<"
            case greater = ">"
        }

        fileprivate let body: ConditionBody

        private init(_ key: some VikBytesConvertible, _ target: String, _ op: Comparison, _ operand: Operand) {
            body = ConditionBody(key: key.vikBytes.data, target: target, op: op.rawValue, value: operand)
        }

        public static func exists(_ key: some VikBytesConvertible) -> Condition { version(of: key, .notEqual, 0) }
        public static func absent(_ key: some VikBytesConvertible) -> Condition { version(of: key, .equal, 0) }

        /// A missing key has version 0.
        public static func version(
            of key: some VikBytesConvertible, _ comparison: Comparison, _ version: UInt64
        ) -> Condition {
            Condition(key, "version", comparison, .number(version))
        }

        /// Compares the version at which the key was created. A put outside a transaction creates it anew.
        public static func firstVersion(
            of key: some VikBytesConvertible, _ comparison: Comparison, _ version: UInt64
        ) -> Condition {
            Condition(key, "created", comparison, .number(version))
        }

        /// Compares the number of writes since the key was created.
        public static func writeCount(
            of key: some VikBytesConvertible, _ comparison: Comparison, _ count: UInt64
        ) -> Condition {
            Condition(key, "writes", comparison, .number(count))
        }

        /// Compares a counter as a number; a missing key counts as 0. The transaction throws
        /// ``VikError/Code/conflict`` if the value is not a number.
        public static func number(
            of key: some VikBytesConvertible, _ comparison: Comparison, _ number: Int64
        ) -> Condition {
            Condition(key, "number", comparison, .signed(number))
        }

        /// Compares bytes, so `9` is greater than `49`. No comparison holds for a missing key.
        public static func value(
            of key: some VikBytesConvertible, _ comparison: Comparison, _ value: some VikBytesConvertible
        ) -> Condition {
            Condition(key, "value", comparison, .bytes(value.vikBytes.data))
        }
    }

    /// Builds one branch of a transaction. Each operation sees the effects of those before it.
    public struct Operations: Sendable {
        fileprivate var list: [OperationBody] = []

        public mutating func get(_ key: some VikBytesConvertible) {
            list.append(OperationBody(op: "get", key: key.vikBytes.data))
        }

        public mutating func put(
            _ key: some VikBytesConvertible, _ value: some VikBytesConvertible, expires expiry: Expiry = .never
        ) {
            list.append(OperationBody(op: "put", key: key.vikBytes.data, value: value.vikBytes.data).expiring(expiry))
        }

        public mutating func delete(_ key: some VikBytesConvertible) {
            list.append(OperationBody(op: "delete", key: key.vikBytes.data))
        }

        /// See ``VikClient/increment(_:by:expiresAfter:)``. The result is in ``TransactionResult/numbers``.
        public mutating func increment(
            _ key: some VikBytesConvertible, by amount: Int64 = 1, expiresAfter ttl: Duration? = nil
        ) {
            let body = OperationBody(op: "increment", key: key.vikBytes.data, by: amount)
            list.append(body.expiring(ttl.map(Expiry.after) ?? .never))
        }

        /// See ``VikClient/touch(_:expiresAfter:version:)``. A branch may have eight of these.
        public mutating func touch(_ key: some VikBytesConvertible, expiresAfter ttl: Duration, version: UInt64?) {
            let body = OperationBody(op: "touch", key: key.vikBytes.data, version: version, anyVersion: version == nil)
            list.append(body.expiring(.after(ttl)))
        }

        /// The transaction fails with ``VikError/Code/tooLarge`` if it would delete more than 1,000 keys this way.
        public mutating func delete(prefix: some VikBytesConvertible) {
            list.append(OperationBody(op: "delete_range", prefix: prefix.vikBytes.data))
        }

        /// Deletes the keys from `start` up to, but not including, `end`, within the same limit.
        ///
        /// Leave out one bound for a range that is open on that side. The transaction fails if a bound is empty.
        public mutating func delete(
            from start: (any VikBytesConvertible)? = nil, to end: (any VikBytesConvertible)? = nil
        ) {
            list.append(OperationBody(op: "delete_range", startKey: start?.vikBytes.data, endKey: end?.vikBytes.data))
        }
    }

    public enum OperationResult: Hashable, Sendable {
        /// A put, delete, increment or touch was applied.
        case done
        /// This many keys with a prefix were deleted.
        case deleted(Int)
        case found(Entry)
        case missing
        /// A get has no result, because the results were too large, or because a retry was answered from the record of
        /// the first attempt, which keeps no values. The transaction's writes were applied.
        case omitted
    }

    public struct TransactionResult: Hashable, Sendable {
        /// Whether all conditions held, so that `then` ran rather than `else`.
        public let succeeded: Bool
        /// The version of the keys that it wrote or, if it is read-only, of the state that it read.
        public let version: UInt64
        /// One for each operation of the branch that ran.
        public let results: [OperationResult]
        /// The result of each increment of that branch.
        public let numbers: [Int64]
        /// Whether this is the recorded result of an earlier attempt with the same idempotency key.
        public let isReplayed: Bool
        /// As the node sent it.
        package let json: ByteBuffer
    }

    /// Atomically checks the conditions, and runs `then` if all of them hold, or `else` if not.
    ///
    /// ```swift
    /// let result = try await db.transaction(if: [.exists("todo/1")]) {
    ///     $0.delete("todo/1")
    ///     $0.put("doing/1", "worker-7")
    /// } else: {
    ///     $0.get("doing/1")
    /// }
    /// ```
    ///
    /// Both closures are called once, before anything is sent. A condition that does not hold is not an error: check
    /// ``TransactionResult/succeeded``.
    public nonisolated(nonsending) func transaction(
        if conditions: [Condition] = [], then buildThen: (inout Operations) throws -> Void,
        else buildElse: (inout Operations) throws -> Void = { _ in }
    ) async throws -> TransactionResult {
        var then = Operations()
        var otherwise = Operations()
        try buildThen(&then)
        try buildElse(&otherwise)
        var request = APIRequest(.post, "/kv/txn") { json in
            json.objects("if", conditions) { json, condition in condition.body.write(to: &json) }
            json.objects("then", then.list) { json, operation in operation.write(to: &json) }
            json.objects("else", otherwise.list) { json, operation in operation.write(to: &json) }
        }
        request.isWrite = [then.list, otherwise.list].joined().contains { $0.op != "get" }
        request.mayRepeat = !request.isWrite
        request.idempotencyKey = request.isWrite ? idempotencyKey : nil
        let mayBeGrouped: Bool = [then.list, otherwise.list].joined().allSatisfy {
            $0.op == "put" || $0.op == "delete" || $0.op == "increment"
        }
        if request.isWrite, mayBeGrouped { request.grouping = .write }
        let json = try await send(request)
        guard let response = try? TransactionResponse(parsing: json), let succeeded = response.succeeded else {
            throw VikError.unexpectedResponse(toWrite: request.isWrite)
        }
        let operations = succeeded ? then.list : otherwise.list
        guard let version = response.version ?? response.index, response.results.count == operations.count,
            let results = try? zip(operations, response.results).map(Self.result)
        else { throw VikError.unexpectedResponse(toWrite: request.isWrite) }
        return TransactionResult(
            succeeded: succeeded, version: version, results: results,
            numbers: response.results.compactMap(\.number), isReplayed: response.isReplayed,
            json: json)
    }

    private static func result(of operation: OperationBody, _ body: EntryBody) throws -> OperationResult {
        guard operation.op == "get" else { return body.deleted.map { .deleted($0) } ?? .done }
        if body.omitted == true { return .omitted }
        return body.value == nil ? .missing : .found(try body.entry(key: operation.key?.vikBytes))
    }
}

private enum Operand {
    case number(UInt64)
    case signed(Int64)
    case bytes(Data)
}

private struct ConditionBody {
    let key: Data
    let target: String
    let op: String
    let value: Operand

    func write(to json: inout JSONWriter) {
        json.field("key", data: key)
        json.field("target", target)
        json.field("op", op)
        switch value {
        case .number(let number): json.field("value", number)
        case .signed(let number): json.field("value", number)
        case .bytes(let bytes): json.field("value", data: bytes)
        }
    }
}

private struct TransactionResponse: ResponseObject {
    var succeeded: Bool?
    var version: UInt64?
    var index: UInt64?
    var results: [EntryBody] = []
    var isReplayed: Bool = false

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        switch name {
        case "succeeded": succeeded = try json.boolean()
        case "version": version = try json.number() as UInt64
        case "index": index = try json.number() as UInt64
        case "results": results = try json.objects()
        case "replayed": isReplayed = try json.boolean()
        default: try json.skip()
        }
    }
}
