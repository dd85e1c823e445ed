import NIOCore

/// The payload of a transaction entry; the layout is in `proto-spec.md`.
extension Transaction {
    /// The first byte of a payload. Later versions may have more conditions and operations.
    package static let layout: UInt8 = 1
    /// The layout of transactions with a ``Lifetime``.
    private static let layoutWithLifetimes: UInt8 = 2
    /// The layout of blind transactions.
    private static let blindLayout: UInt8 = 4
    /// The layout of transactions with increments or touches.
    private static let layoutWithCounters: UInt8 = 6
    /// The layout of transactions with a condition on a counter or a range.
    private static let layoutWithRanges: UInt8 = 8
    /// The layout of transactions with a condition on ``Number/etcdVersion``.
    private static let layoutWithEtcdVersions: UInt8 = 9
    private static let layouts: [UInt8] = [
        layout, layoutWithLifetimes, blindLayout, layoutWithCounters, layoutWithRanges, layoutWithEtcdVersions,
    ]
    private static let headerBytes = 7
    private static let conditionHeaderBytes = 8
    private static let valueTest: UInt8 = 4
    private static let counterTest: UInt8 = 5
    /// Added to the kind of a condition whose key is followed by the length (2) and bytes of a range's end.
    private static let rangeFlag: UInt8 = 0x80
    private static let deleteRangeKind: UInt8 = 3
    /// The value follows a ``Lifetime``.
    private static let limitedPutKind: UInt8 = 4
    /// Instead of a value, these have two numbers.
    private static let incrementKind: UInt8 = 5
    private static let touchKind: UInt8 = 6
    private static let numberPairBytes = 16
    /// The size of the limit that precedes a range's end key.
    private static let limitBytes = 2

    package func encoded() -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: encodedBytes)
        principal?.write(into: &buffer)
        idempotencyKey?.write(into: &buffer)
        writeBody(into: &buffer)
        return buffer
    }

    /// Writes what follows the principal and the idempotency key.
    func writeBody(into buffer: inout ByteBuffer) {
        writeHead(into: &buffer)
        for operation in then { operation.write(into: &buffer) }
        for operation in otherwise { operation.write(into: &buffer) }
    }

    /// Writes the part of the body that precedes the operations.
    func writeHead(into buffer: inout ByteBuffer) {
        let level = contentLevel
        precondition(!isBlind || level == .transactions, "a blind transaction has only plain puts and deletes")
        let layout =
            switch level {
            case .safeDefaults: Self.layoutWithEtcdVersions
            case .leaseIDs: Self.layoutWithRanges
            case .counters: Self.layoutWithCounters
            case .lifetimes: Self.layoutWithLifetimes
            default: isBlind ? Self.blindLayout : Self.layout
            }
        buffer.writeFields(count: Self.headerBytes) { fields in
            fields.write(layout)
            fields.write(UInt16(conditions.count))
            fields.write(UInt16(then.count))
            fields.write(UInt16(otherwise.count))
        }
        for condition in conditions { condition.write(into: &buffer) }
    }

    static func writePut(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, _ lifetime: Lifetime, into buffer: inout ByteBuffer
    ) {
        guard lifetime != .unlimited else { return Command.writePut(key: key.bytes, value: value.bytes, into: &buffer) }
        buffer.writeMultipleIntegers(limitedPutKind, UInt16(key.count), UInt32(Lifetime.byteCount + value.count))
        buffer.writeBytes(key)
        lifetime.write(into: &buffer)
        buffer.writeBytes(value)
    }

    /// The length of the payload. A proposal must not exceed ``WireLimits/maxEntryPayloadBytes``.
    package var encodedBytes: Int {
        (principal == nil ? 0 : Principal.encodedBytes) + (idempotencyKey?.encodedBytes ?? 0) + bodyBytes
    }

    var bodyBytes: Int {
        func add(_ bytes: Int, _ operation: Operation) -> Int {
            bytes + Command.operationHeaderBytes + operation.dataBytes
        }
        return otherwise.reduce(then.reduce(headBytes, add), add)
    }

    var headBytes: Int { conditions.reduce(Self.headerBytes) { $0 + Self.conditionHeaderBytes + $1.dataBytes } }

    /// - Throws: `.unknown` for values that this build does not define, and `.truncated`, `.tooLarge` or `.invalid` if
    ///   the payload is malformed.
    package init(from payload: ByteBuffer) throws(WireError) {
        var body = PayloadReader(rest: payload, keeps: .everything)
        try self.init(from: &body)
    }

    /// Like ``init(from:)``, but all values are empty.
    init(outlineOf payload: ByteBuffer) throws(WireError) {
        var body = PayloadReader(rest: payload, keeps: .keys)
        try self.init(from: &body)
    }

    /// Validates a payload as ``init(from:)`` does, without copying keys and values.
    package static func check(_ payload: ByteBuffer) throws(WireError) {
        var body = PayloadReader(rest: payload, keeps: .nothing)
        _ = try Transaction(from: &body)
    }

    /// An operation that changes keys. Its key and value share the storage of the payload.
    package enum Write: Equatable {
        case put(key: ByteBuffer, value: ByteBuffer)
        case increment(key: ByteBuffer)
        case delete(key: ByteBuffer)
        case deleteRange
    }

    /// Validates a payload, and returns the writes of the branch that ran, without copying keys and values.
    package static func writes(
        in payload: ByteBuffer, for outcome: Decision.Outcome
    ) throws(WireError) -> (writes: [Write], isBlind: Bool) {
        var body = PayloadReader(rest: payload, keeps: .nothing)
        let outline = try Transaction(from: &body)
        var rest: ByteBuffer = payload
        rest.moveReaderIndex(to: outcome == .then ? body.thenOffset : body.otherwiseOffset)
        let writes: [Write] = outline.operations(for: outcome).compactMap { operation in
            // These bytes have just been validated.
            let (kind, keyLength, valueLength) = rest.readMultipleIntegers(as: (UInt8, UInt16, UInt32).self)!
            let key: ByteBuffer = rest.readSlice(length: Int(keyLength))!
            var value: ByteBuffer = rest.readSlice(length: Int(valueLength))!
            if kind == limitedPutKind { value.moveReaderIndex(forwardBy: Lifetime.byteCount) }
            return switch operation {
            case .put: .put(key: key, value: value)
            case .increment: .increment(key: key)
            case .delete: .delete(key: key)
            case .deleteRange: .deleteRange
            case .touch: nil
            }
        }
        return (writes, outline.isBlind)
    }

    private init(from body: inout PayloadReader) throws(WireError) {
        principal = try Principal.remove(from: &body.rest)
        idempotencyKey = try IdempotencyKey.remove(from: &body.rest)
        guard
            let (layout, conditionCount, thenCount, otherwiseCount) = body.rest.readMultipleIntegers(
                as: (UInt8, UInt16, UInt16, UInt16).self)
        else { throw .truncated("transaction") }
        guard Self.layouts.contains(layout) else {
            throw .unknown(field: "transaction layout", value: UInt64(layout))
        }
        isBlind = layout == Self.blindLayout
        body.hasEtcdVersions = layout == Self.layoutWithEtcdVersions
        body.hasRanges = layout == Self.layoutWithRanges || body.hasEtcdVersions
        body.hasCounters = layout == Self.layoutWithCounters || body.hasRanges
        body.hasLifetimes = layout == Self.layoutWithLifetimes || body.hasCounters
        try Self.check(conditionCount, "conditions in a transaction")
        try Self.check(thenCount, "operations in a transaction")
        try Self.check(otherwiseCount, "operations in a transaction")
        conditions = []
        conditions.reserveCapacity(Int(conditionCount))
        for _ in 0..<conditionCount { conditions.append(try Condition(from: &body)) }
        body.thenOffset = body.rest.readerIndex
        then = try Self.operations(thenCount, from: &body)
        body.otherwiseOffset = body.rest.readerIndex
        otherwise = try Self.operations(otherwiseCount, from: &body)
        guard body.rest.readableBytes == 0 else { throw .invalid("bytes after the last operation") }
        guard max(then.deletedRanges, otherwise.deletedRanges) <= Self.maxRememberedRanges || idempotencyKey == nil
        else { throw .invalid("a transaction with an idempotency key deletes too many ranges") }
        guard max(then.touches, otherwise.touches) <= Self.maxTouches else {
            throw .invalid("a transaction touches too many keys")
        }
    }

    /// The result of each deleted range is stored with the idempotency key, and all of them must fit in one record.
    private static let maxRememberedRanges = 128

    private static func check(_ count: UInt16, _ what: String) throws(WireError) {
        guard count <= WireLimits.maxOperationsPerCommand else {
            throw .tooLarge(
                field: what, value: UInt64(count), limit: UInt64(WireLimits.maxOperationsPerCommand))
        }
    }

    private static func operations(
        _ count: UInt16, from body: inout PayloadReader
    ) throws(WireError) -> [Operation] {
        var operations: [Operation] = []
        operations.reserveCapacity(Int(count))
        for _ in 0..<count { operations.append(try Operation(from: &body)) }
        return operations
    }
}

extension [Transaction.Operation] {
    var deletedRanges: Int { count { if case .deleteRange = $0 { true } else { false } } }
    var increments: Int { count { if case .increment = $0 { true } else { false } } }
    package var touches: Int { count(where: \.traits.isTouch) }
}

extension Transaction.Condition {
    fileprivate var dataBytes: Int { key.count + (end.map { 2 + $0.count } ?? 0) + test.operandBytes }

    fileprivate func write(into buffer: inout ByteBuffer) {
        let (kind, comparison) =
            switch test {
            case .number(let number, let comparison, _): (number.rawValue, comparison)
            case .value(let comparison, _): (Transaction.valueTest, comparison)
            case .counter(let comparison, _): (Transaction.counterTest, comparison)
            }
        buffer.writeFields(count: Transaction.conditionHeaderBytes + key.count) { fields in
            fields.write(kind | (end == nil ? 0 : Transaction.rangeFlag))
            fields.write(comparison.rawValue)
            fields.write(UInt16(key.count))
            fields.write(UInt32(test.operandBytes))
            fields.write(key)
        }
        if let end { buffer.writeRangeEnd(end) }
        switch test {
        case .number(_, _, let operands): for operand in operands { buffer.writeInteger(operand) }
        case .value(_, let operand): buffer.writeBytes(operand)
        case .counter(_, let operand): buffer.writeInteger(operand)
        }
    }

    fileprivate init(from body: inout PayloadReader) throws(WireError) {
        guard
            let (rawKind, rawComparison, keyLength, operandLength) = body.rest.readMultipleIntegers(
                as: (UInt8, UInt8, UInt16, UInt32).self)
        else { throw .truncated("condition header") }
        guard let comparison = Transaction.Comparison(rawValue: rawComparison) else {
            throw .unknown(field: "comparison", value: UInt64(rawComparison))
        }
        key = try body.readKey(keyLength)
        let kind = body.hasRanges ? rawKind & ~Transaction.rangeFlag : rawKind
        if kind != rawKind { end = try body.rest.readRangeEnd() }
        if body.hasRanges, rawKind == Transaction.counterTest {
            guard operandLength == 8, let operand: Int64 = body.rest.readInteger() else {
                throw .invalid("a condition has an incomplete number")
            }
            test = .counter(comparison, operand)
            return
        }
        if kind == Transaction.valueTest {
            test = .value(comparison, try body.readValue(operandLength))
            return
        }
        guard let number = Transaction.Number(rawValue: kind), number != .etcdVersion || body.hasEtcdVersions else {
            throw .unknown(field: "condition", value: UInt64(kind))
        }
        let count = Int(operandLength) / 8
        guard operandLength % 8 == 0, count >= 1 else { throw .invalid("a condition has an incomplete number") }
        guard count == 1 || comparison == .equal || comparison == .notEqual else {
            throw .invalid("an ordering comparison has more than one operand")
        }
        guard count <= WireLimits.maxOperationsPerCommand else {
            throw .tooLarge(
                field: "numbers in a condition", value: UInt64(count),
                limit: UInt64(WireLimits.maxOperationsPerCommand))
        }
        var operands: [UInt64] = []
        operands.reserveCapacity(count)
        for _ in 0..<count {
            guard let operand: UInt64 = body.rest.readInteger() else { throw .truncated("condition") }
            operands.append(operand)
        }
        test = .number(number, comparison, operands)
    }
}

extension Transaction.Test {
    fileprivate var operandBytes: Int {
        switch self {
        case .number(_, _, let operands): 8 * operands.count
        case .value(_, let operand): operand.count
        case .counter: 8
        }
    }
}

extension Transaction.Operation {
    fileprivate var dataBytes: Int {
        switch self {
        case .put(let key, let value, let lifetime):
            key.count + value.count + (lifetime == .unlimited ? 0 : Lifetime.byteCount)
        case .delete(let key): key.count
        case .deleteRange(let start, let end, _): start.count + Transaction.limitBytes + end.count
        case .increment(let key, _, _), .touch(let key, _, _): key.count + Transaction.numberPairBytes
        }
    }

    fileprivate func write(into buffer: inout ByteBuffer) {
        switch self {
        case .put(let key, let value, let lifetime):
            key.withUnsafeBytes { key in
                value.withUnsafeBytes { Transaction.writePut(key: key, value: $0, lifetime, into: &buffer) }
            }
        case .delete(let key): Command.writeDelete(key: key, into: &buffer)
        case .deleteRange(let start, let end, let limit):
            buffer.writeMultipleIntegers(
                Transaction.deleteRangeKind, UInt16(start.count), UInt32(Transaction.limitBytes + end.count))
            buffer.writeBytes(start)
            buffer.writeInteger(UInt16(limit ?? 0))
            buffer.writeBytes(end)
        case .increment(_, let amount, let ttl):
            write(Transaction.incrementKind, (UInt64(bitPattern: amount), ttl?.milliseconds ?? 0), into: &buffer)
        case .touch(_, let ttl, let version):
            write(Transaction.touchKind, (version?.rawValue ?? 0, ttl.milliseconds), into: &buffer)
        }
    }

    private func write(_ kind: UInt8, _ numbers: (UInt64, UInt64), into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(kind, UInt16(key.count), UInt32(Transaction.numberPairBytes))
        buffer.writeBytes(key)
        buffer.writeMultipleIntegers(numbers.0, numbers.1)
    }

    fileprivate init(from body: inout PayloadReader) throws(WireError) {
        guard let (kind, keyLength, valueLength) = body.rest.readMultipleIntegers(as: (UInt8, UInt16, UInt32).self)
        else { throw .truncated("operation header") }
        switch kind {
        case Command.putKind:
            self = .put(key: try body.readKey(keyLength), value: try body.readValue(valueLength))
        case Transaction.limitedPutKind where body.hasLifetimes:
            let key = try body.readKey(keyLength)
            guard valueLength >= Lifetime.byteCount else { throw .truncated("lifetime") }
            let lifetime = try Lifetime(from: &body.rest)
            self = .put(key: key, value: try body.readValue(valueLength - UInt32(Lifetime.byteCount)), lifetime)
        case Command.deleteKind:
            guard valueLength == 0 else { throw .invalid("a delete must not have a value") }
            self = .delete(key: try body.readKey(keyLength))
        case Transaction.deleteRangeKind:
            let start = keyLength == 0 ? [] : try body.readKey(keyLength)
            guard valueLength >= Transaction.limitBytes, let limit: UInt16 = body.rest.readInteger() else {
                throw .truncated("range")
            }
            guard limit <= WireLimits.maxOperationsPerCommand else {
                throw .tooLarge(
                    field: "limit of a range", value: UInt64(limit), limit: UInt64(WireLimits.maxOperationsPerCommand))
            }
            let endLength = Int(valueLength) - Transaction.limitBytes
            guard endLength <= WireLimits.maxKeyBytes else {
                throw .tooLarge(
                    field: "end of a range", value: UInt64(endLength), limit: UInt64(WireLimits.maxKeyBytes))
            }
            guard let end = body.readBytes(length: endLength) else { throw .truncated("range") }
            self = .deleteRange(start: start, end: end, limit: limit == 0 ? nil : Int(limit))
        case Transaction.incrementKind where body.hasCounters:
            let key = try body.readKey(keyLength)
            let (amount, milliseconds) = try body.readNumbers(valueLength)
            let ttl = milliseconds == 0 ? nil : try WireLimits.checkedTTL(.milliseconds(milliseconds))
            self = .increment(key: key, by: Int64(bitPattern: amount), ttl: ttl)
        case Transaction.touchKind where body.hasCounters:
            let key = try body.readKey(keyLength)
            let (version, milliseconds) = try body.readNumbers(valueLength)
            let ttl = try WireLimits.checkedTTL(.milliseconds(milliseconds))
            self = .touch(key: key, ttl: ttl, version: version == 0 ? nil : LogIndex(rawValue: version))
        default: throw .unknown(field: "operation kind", value: UInt64(kind))
        }
    }
}

extension ByteBuffer {
    mutating func writeRangeEnd(_ end: [UInt8]) {
        writeInteger(UInt16(end.count))
        writeBytes(end)
    }

    mutating func readRangeEnd() throws(WireError) -> [UInt8] {
        guard let length: UInt16 = readInteger(), let end = readBytes(length: Int(length)) else {
            throw .truncated("end of a range")
        }
        guard length <= WireLimits.maxKeyBytes else {
            throw .tooLarge(field: "end of a range", value: UInt64(length), limit: UInt64(WireLimits.maxKeyBytes))
        }
        return end
    }
}

private struct PayloadReader {
    /// What is not kept is read as empty.
    enum Kept { case nothing, keys, everything }

    var rest: ByteBuffer
    let keeps: Kept
    /// Whether puts may have a lifetime.
    var hasLifetimes = false
    /// Whether increments and touches may occur.
    var hasCounters = false
    /// Whether conditions may test counters and ranges.
    var hasRanges = false
    /// Whether conditions may test ``Transaction/Number/etcdVersion``.
    var hasEtcdVersions: Bool = false
    /// The reader indexes at which the two branches begin.
    var thenOffset: Int = 0
    var otherwiseOffset: Int = 0

    mutating func readNumbers(_ length: UInt32) throws(WireError) -> (UInt64, UInt64) {
        guard length == 2 * MemoryLayout<UInt64>.size else { throw .invalid("an operation has the wrong length") }
        guard let numbers = rest.readMultipleIntegers(as: (UInt64, UInt64).self) else { throw .truncated("operation") }
        return numbers
    }

    mutating func readBytes(length: Int, isValue: Bool = false) -> [UInt8]? {
        let isKept: Bool = isValue ? keeps == .everything : keeps != .nothing
        return isKept ? rest.readBytes(length: length) : rest.readSlice(length: length).map { _ in [] }
    }

    mutating func readKey(_ length: UInt16) throws(WireError) -> [UInt8] {
        guard length >= 1, length <= WireLimits.maxKeyBytes else {
            throw .tooLarge(field: "key", value: UInt64(length), limit: UInt64(WireLimits.maxKeyBytes))
        }
        guard let key = readBytes(length: Int(length)) else { throw .truncated("key") }
        return key
    }

    mutating func readValue(_ length: UInt32) throws(WireError) -> [UInt8] {
        guard length <= WireLimits.maxValueBytes else {
            throw .tooLarge(field: "value", value: UInt64(length), limit: UInt64(WireLimits.maxValueBytes))
        }
        guard let value = readBytes(length: Int(length), isValue: true) else { throw .truncated("value") }
        return value
    }
}
