import NIOCore
import VikWire

/// The body of `POST /kv/txn`: the transaction, and the results that the client wants for each operation.
package struct TransactionRequest: Equatable {
    /// An operation as the client listed it. Only the writes go into the log.
    enum Item: Equatable {
        case put(returnsPrevious: Bool)
        case delete(returnsPrevious: Bool)
        case deleteRange
        case increment
        case touch
        case get
    }

    /// One branch of the transaction.
    struct Side: Equatable {
        var items: [Item] = []
        var operations: [Transaction.Operation] = []
        var reads: [TransactionReads.Read] = []
    }

    private enum Field: String, JSONField { case `if`, then, `else` }

    private(set) var conditions: [Transaction.Condition] = []
    private(set) var then = Side()
    private(set) var otherwise = Side()

    /// Any node can serve a read-only transaction, and nothing enters the log.
    var writes: Bool { !then.operations.isEmpty || !otherwise.operations.isEmpty }

    /// Whether it is a write whose cost and response are as small as its body.
    var mayBeGrouped: Bool {
        let allowed: [Item] = [.put(returnsPrevious: false), .delete(returnsPrevious: false), .increment]
        return writes && then.items.allSatisfy(allowed.contains) && otherwise.items.allSatisfy(allowed.contains)
    }

    package var transaction: Transaction {
        Transaction(conditions: conditions, then: then.operations, otherwise: otherwise.operations)
    }

    package func reads(_ limits: GatewayLimits) -> TransactionReads {
        TransactionReads(
            then: then.reads, otherwise: otherwise.reads,
            maxBytes: min(limits.maxRangeBytes, WireLimits.maxTransactionReadBytes))
    }

    /// - Throws: a 400 for a body that is malformed, a 413 for one that exceeds a limit.
    package init(_ body: ByteBuffer, _ limits: GatewayLimits) throws(HTTPFailure) {
        let bytes = body.readableBytesUInt8Span
        var parser = TransactionParser(limits)
        var reader = JSONReader()
        var fields = FieldSet<Field>()
        guard !bytes.isEmpty else {
            throw .malformed(#"the body is empty, expected {"if": […], "then": […], "else": […]}"#)
        }
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .if: conditions = try parser.conditions(&reader, bytes)
            case .then: then = try parser.side("then", &reader, bytes)
            case .else: otherwise = try parser.side("else", &reader, bytes)
            }
        }
        try reader.end(bytes)
        guard !conditions.isEmpty || !then.items.isEmpty || !otherwise.items.isEmpty else {
            throw .malformed("the transaction is empty: it has neither conditions nor operations")
        }
        guard then.reads.count + otherwise.reads.count <= GatewayLimits.transactionList.value else {
            throw .tooLarge("the two branches together have too many reads", GatewayLimits.transactionList)
        }
        guard transaction.encodedBytes <= WireLimits.maxEntryPayloadBytes else {
            throw .tooLarge("the transaction has too many bytes of keys and values", limits.batch)
        }
    }
}

/// Names an element of a list. Only an error needs the text.
private struct Place: CustomStringConvertible {
    let list: String
    let position: Int

    var description: String { "\"\(list)\"[\(position)]" }
}

/// Parses the parts of a transaction and tracks their totals against its limits.
private struct TransactionParser {
    private let limits: GatewayLimits
    /// Conditions and operations so far.
    private var count = 0
    /// Bytes of keys and values so far.
    private var dataBytes = 0
    private var deletedRanges = 0

    init(_ limits: GatewayLimits) {
        self.limits = limits
    }

    mutating func conditions(
        _ reader: inout JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> [Transaction.Condition] {
        var conditions: [Transaction.Condition] = []
        try reader.beginArray(bytes)
        while try reader.nextElement(after: conditions.count, in: bytes) {
            try take("if", after: conditions.count)
            try HTTPFailure.inElement(conditions.count) { () throws(HTTPFailure) in
                conditions.append(try condition(at: conditions.count, &reader, bytes))
            }
        }
        return conditions
    }

    mutating func side(
        _ name: String, _ reader: inout JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> TransactionRequest.Side {
        var side = TransactionRequest.Side()
        try reader.beginArray(bytes)
        while try reader.nextElement(after: side.items.count, in: bytes) {
            try take(name, after: side.items.count)
            try HTTPFailure.inElement(side.items.count) { () throws(HTTPFailure) in
                try operation(Place(list: name, position: side.items.count), into: &side, &reader, bytes)
            }
        }
        return side
    }

    /// Counts one more condition or operation in the list `name`.
    private mutating func take(_ name: String, after others: Int) throws(HTTPFailure) {
        count += 1
        guard count <= limits.maxTransactionOperations else {
            throw .tooLarge(
                "with \"\(name)\" the transaction has too many conditions and operations", limits.transaction)
        }
        guard others < GatewayLimits.transactionList.value else {
            throw .tooLarge("\"\(name)\" has too many elements", GatewayLimits.transactionList)
        }
    }

    // MARK: Conditions

    private enum ConditionField: String, JSONField { case key, target, op, value }

    private mutating func condition(
        at position: Int, _ reader: inout JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> Transaction.Condition {
        let name = Place(list: "if", position: position)
        var fields = FieldSet<ConditionField>()
        var key: [UInt8]?
        var target = ""
        var comparison = "=="
        var operand: JSONReader.Scalar?
        var negative: Int64?
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .key: key = try self.key("\(name).key", GatewayLimits.readKey, &reader, bytes)
            case .target: target = try reader.readText(bytes)
            case .op: comparison = try reader.readText(bytes)
            case .value where reader.peek(bytes) == UInt8(ascii: "-"):
                let digits = bytes.extracting(reader.readDigits(bytes)).withUnsafeBufferPointer { Array($0) }
                negative = try IncrementHandler.amount(digits, name: "\(name).value")
            case .value: operand = try reader.readScalar(bytes)
            }
        }
        if let key, let negative {
            guard target == "number" else {
                throw .malformed(
                    "\(name).value is negative, expected a whole number from 0 unless the target is \"number\"")
            }
            return Transaction.Condition(key: key, .counter(try Self.comparison(comparison, name), negative))
        }
        guard let key, let operand else {
            throw .malformed(
                "\(name) lacks \(key == nil ? "\"key\"" : "\"value\""), expected {\"key\": K, \"target\": T, \"op\": O, \"value\": V}"
            )
        }
        return Transaction.Condition(
            key: key, try test(name, target, try Self.comparison(comparison, name), operand, reader, bytes))
    }

    private static func comparison(_ text: String, _ name: Place) throws(HTTPFailure) -> Transaction.Comparison {
        switch text {
        case "==": .equal
        case "!=": .notEqual
        case "<": .less
        case ">": .greater
        default: throw .malformed("\(name).op is unknown, expected \"==\", \"!=\", \"<\" or \">\"")
        }
    }

    private mutating func test(
        _ name: Place, _ target: String, _ comparison: Transaction.Comparison, _ operand: JSONReader.Scalar,
        _ reader: JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> Transaction.Test {
        switch (target, operand) {
        case ("version", .number(let number)): return .number(.version, comparison, [number])
        case ("created", .number(let number)): return .number(.created, comparison, [number])
        case ("writes", .number(let number)): return .number(.writes, comparison, [number])
        case ("number", .number(let number)) where number <= Int64.max: return .counter(comparison, Int64(number))
        case ("number", _): throw .malformed("\(name).value is not a whole number from \(Int64.min) to \(Int64.max)")
        case ("exists", .boolean(let exists)) where comparison == .equal || comparison == .notEqual:
            // A missing key has version 0.
            let mustExist = comparison == .equal ? exists : !exists
            return .number(.version, mustExist ? .notEqual : .equal, [0])
        case ("value", .string(let literal)):
            return .value(comparison, try data(literal, "\(name).value", limits.value, reader, bytes))
        case ("version", _), ("created", _), ("writes", _):
            throw .malformed("\(name).value is not a number, which \"\(target)\" requires")
        case ("exists", _):
            throw .malformed("\(name) asks whether the key exists, expected == or != with true or false")
        case ("value", _): throw .malformed("\(name).value is not a Base64 string, which \"value\" requires")
        default:
            throw .malformed(
                "\(name).target is \(target.isEmpty ? "missing" : "unknown"), expected \"version\", \"created\", \"writes\", "
                    + "\"value\", \"number\" or \"exists\"")
        }
    }

    // MARK: Operations

    /// The fields of an operation, all of them optional until its kind is known.
    private struct Fields {
        var kind = ""
        var key: [UInt8]?
        var value: [UInt8]?
        var start: [UInt8]?
        var end: [UInt8]?
        var prefix: [UInt8]?
        var returnsPrevious = false
        var isAll = false
        var lifetime = LifetimeFields()
        var amount: Int64 = 1
        var version: LogIndex?
        var isAnyVersion = false
    }

    private enum OperationField: String, JSONField {
        case op, key, value
        case start = "start_key"
        case end = "end_key"
        case prefix, previous, all, ttl, lease
        case keepTTL = "keep_ttl"
        case by, version
        case anyVersion = "any_version"

        /// The fields that each kind of operation takes.
        static let ofKind: [String: [Self]] = [
            "put": [.op, .key, .value, .previous, .ttl, .lease, .keepTTL], "delete": [.op, .key, .previous],
            "get": [.op, .key], "delete_range": [.op, .start, .end, .prefix, .all],
            "increment": [.op, .key, .ttl, .by],
            "touch": [.op, .key, .ttl, .version, .anyVersion],
        ]
    }

    private mutating func operation(
        _ name: Place, into side: inout TransactionRequest.Side, _ reader: inout JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) {
        var seen = FieldSet<OperationField>()
        var fields = Fields()
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&seen, in: bytes) {
            switch field {
            case .op: fields.kind = try reader.readText(bytes)
            case .key: fields.key = try key("\(name).key", GatewayLimits.readKey, &reader, bytes)
            case .value:
                fields.value = try data(try reader.readString(bytes), "\(name).value", limits.value, reader, bytes)
            case .start: fields.start = try bound("\(name).start_key", &reader, bytes)
            case .end: fields.end = try bound("\(name).end_key", &reader, bytes)
            case .prefix: fields.prefix = try bound("\(name).prefix", &reader, bytes)
            case .previous: fields.returnsPrevious = try reader.readBoolean(bytes)
            case .all: fields.isAll = try reader.readBoolean(bytes)
            case .ttl: try fields.lifetime.readTTL(&reader, bytes)
            case .lease: try fields.lifetime.readLease(&reader, bytes)
            case .keepTTL: try fields.lifetime.readKeepTTL(&reader, bytes)
            case .by:
                let digits = bytes.extracting(reader.readDigits(bytes)).withUnsafeBufferPointer { Array($0) }
                fields.amount = try IncrementHandler.amount(digits, name: "\(name).by")
            case .version:
                guard case .number(let version) = try reader.readScalar(bytes), version > 0 else {
                    throw .malformed("\(name).version is not the \"version\" of a key")
                }
                fields.version = LogIndex(rawValue: version)
            case .anyVersion: fields.isAnyVersion = try reader.readBoolean(bytes)
            }
        }
        guard let known = OperationField.ofKind[fields.kind] else {
            throw .malformed(
                "\(name).op is \(fields.kind.isEmpty ? "missing" : "unknown"), expected \"put\", \"delete\", "
                    + "\"delete_range\", \"increment\", \"touch\" or \"get\"")
        }
        if let extra = seen.first(notIn: known) {
            throw .malformed("\(name) has \"\(extra.rawValue)\", which \"\(fields.kind)\" does not take")
        }
        // A program that has failed to compute one bound must not delete up to the first or the last key.
        let deletesBetweenBounds = fields.kind == "delete_range" && fields.prefix == nil
        if deletesBetweenBounds, let bound = [OperationField.start, .end].first(where: seen.isNull) {
            throw .malformed("\(name).\(bound.rawValue) is null: give a key, or leave it out for an open range")
        }
        // JavaScript writes NaN as null.
        if fields.kind == "increment", seen.isNull(.by) {
            throw .malformed("\(name).by is null: give a whole number, or leave it out to add 1")
        }
        try add(fields, name, to: &side)
    }

    private mutating func add(
        _ fields: Fields, _ name: Place, to side: inout TransactionRequest.Side
    ) throws(HTTPFailure) {
        if fields.kind == "delete_range" {
            deletedRanges += 1
            guard deletedRanges <= GatewayLimits.deletedRanges.value else {
                throw .tooLarge("\(name) deletes one range too many for a transaction", GatewayLimits.deletedRanges)
            }
            side.items.append(.deleteRange)
            let range = try KeyRange(start: fields.start, end: fields.end, prefix: fields.prefix, "\(name)")
            try KeyRange.checkDeletion(
                start: fields.start, end: fields.end, prefix: fields.prefix, isAll: fields.isAll, "\(name)")
            side.operations.append(.deleteRange(start: range.start, end: range.end, limit: nil))
            return
        }
        guard let key = fields.key else { throw .malformed("\(name).key is missing") }
        if fields.kind == "get" || fields.returnsPrevious {
            side.reads.append(TransactionReads.Read(key: key, place: side.operations.count))
        }
        switch fields.kind {
        case "get": side.items.append(.get)
        case "delete":
            side.items.append(.delete(returnsPrevious: fields.returnsPrevious))
            side.operations.append(.delete(key: key))
        case "touch":
            side.items.append(.touch)
            side.operations.append(try Self.touch(key, fields, name))
            guard side.operations.touches <= GatewayLimits.touches.value else {
                throw .tooLarge("\(name) touches one key too many for a transaction", GatewayLimits.touches)
            }
        case _ where key.count > limits.maxKeyBytes: throw .tooLarge("\(name).key is \(key.count) bytes", limits.key)
        case "increment":
            side.items.append(.increment)
            side.operations.append(.increment(key: key, by: fields.amount, ttl: fields.lifetime.ttl))
        default:
            guard let value = fields.value else { throw .malformed("\(name).value is missing") }
            side.items.append(.put(returnsPrevious: fields.returnsPrevious))
            side.operations.append(.put(key: key, value: value, try fields.lifetime.lifetime()))
        }
    }

    private static func touch(
        _ key: [UInt8], _ fields: Fields, _ name: Place
    ) throws(HTTPFailure) -> Transaction.Operation {
        guard let ttl = fields.lifetime.ttl else { throw .malformed("\(name).ttl is missing") }
        // Without a version, a client could extend a claim that has expired and been taken by another.
        let hasVersion = fields.version != nil
        guard hasVersion != fields.isAnyVersion else {
            throw .malformed("\(name) needs either the key's \"version\" or \"any_version\":true")
        }
        return .touch(key: key, ttl: ttl, version: fields.version)
    }

    // MARK: Keys and values

    private mutating func key(
        _ name: @autoclosure () -> String, _ limit: GatewayLimits.Limit, _ reader: inout JSONReader,
        _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> [UInt8] {
        let key = try data(try reader.readString(bytes), name(), limit, reader, bytes)
        guard !key.isEmpty else { throw .malformed("\(name()) is empty, expected 1 to \(limit.value) bytes") }
        return key
    }

    /// A key that may be empty.
    private mutating func bound(
        _ name: String, _ reader: inout JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> [UInt8] {
        try data(try reader.readString(bytes), name, GatewayLimits.readKey, reader, bytes)
    }

    private mutating func data(
        _ literal: JSONReader.StringLiteral, _ name: @autoclosure () -> String, _ limit: GatewayLimits.Limit,
        _ reader: JSONReader, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> [UInt8] {
        var data = ByteStrings()
        try data.append(literal, reader, bytes, limit, name: name())
        dataBytes += data.bytes.count
        guard dataBytes <= limits.maxBatchBytes else {
            throw .tooLarge("the transaction has too many bytes of keys and values", limits.batch)
        }
        return data.bytes
    }
}
