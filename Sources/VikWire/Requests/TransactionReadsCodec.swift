import NIOCore

/// The reads of a forwarded transaction, and their results; the layout is in `proto-spec.md`.
extension TransactionReads {
    private static let fixedBytes = 6
    private static let readBytes = 4
    /// Added to the position of a read whose key is followed by the end of a range, and of one without values.
    private static let rangeFlag: UInt16 = 0x8000
    private static let keysOnlyFlag: UInt16 = 0x4000

    var encodedBytes: Int {
        let reads = then + otherwise
        let ranges: Int = reads.count { $0.end != nil }
        // The end of a range is preceded by its length.
        let lengthBytes: Int = ranges * MemoryLayout<UInt16>.size
        let headerBytes: Int = Self.fixedBytes + reads.count * Self.readBytes
        return headerBytes + lengthBytes + keyBytes
    }

    func write(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(UInt32(maxBytes), UInt16(then.count))
        for read in then + otherwise {
            let flags = (read.end == nil ? 0 : Self.rangeFlag) | (read.isKeysOnly ? Self.keysOnlyFlag : 0)
            buffer.writeMultipleIntegers(UInt16(read.place) | flags, UInt16(read.key.count))
            buffer.writeBytes(read.key)
            if let end = read.end { buffer.writeRangeEnd(end) }
        }
    }

    /// - Throws: ``WireError`` unless each read has a valid position among the operations of its branch.
    init(from buffer: inout ByteBuffer, along transaction: Transaction) throws(WireError) {
        guard let (maxBytes, thenCount) = buffer.readMultipleIntegers(as: (UInt32, UInt16).self) else {
            throw .truncated("reads of a transaction")
        }
        guard maxBytes <= WireLimits.maxTransactionReadBytes else {
            throw .tooLarge(
                field: "transaction read size", value: UInt64(maxBytes),
                limit: UInt64(WireLimits.maxTransactionReadBytes))
        }
        var reads: [Read] = []
        while buffer.readableBytes > 0 {
            guard let (place, length) = buffer.readMultipleIntegers(as: (UInt16, UInt16).self),
                let key = buffer.readBytes(length: Int(length))
            else { throw .truncated("reads of a transaction") }
            guard 1...WireLimits.maxKeyBytes ~= key.count else { throw .invalid("a key of \(key.count) bytes") }
            guard reads.count < WireLimits.maxOperationsPerCommand else { throw .invalid("too many keys to read") }
            guard place & Self.rangeFlag != 0 else {
                reads.append(Read(key: key, place: Int(place)))
                continue
            }
            let range = KeyRange(start: key, end: try buffer.readRangeEnd())
            let isKeysOnly = place & Self.keysOnlyFlag != 0
            let position: UInt16 = place & ~(Self.rangeFlag | Self.keysOnlyFlag)
            reads.append(Read(range, isKeysOnly: isKeysOnly, place: Int(position)))
        }
        guard thenCount <= reads.count else { throw .truncated("reads of a transaction") }
        self.init(
            then: Array(reads.prefix(Int(thenCount))), otherwise: Array(reads.dropFirst(Int(thenCount))),
            maxBytes: Int(maxBytes))
        for (reads, operations) in [(then, transaction.then), (otherwise, transaction.otherwise)] {
            let places = reads.map(\.place)
            guard places.allSatisfy({ $0 <= operations.count }), places.isAscending else {
                throw .invalid("a read has an invalid position in its transaction")
            }
        }
    }
}

extension TransactionReadResult {
    private enum Tag: UInt8 {
        case omitted = 0
        case missing = 1
        case value = 2
        /// An ``Expiration`` follows the first fields: its kind (1) and a number (8).
        case valueThatEnds = 3
        /// The number of keys (2), and for each its length (2), its bytes, and its value as for a single key.
        case range = 4
        /// The ``KeyMetadata/explicitEtcdVersion`` (8), and then the value with its own tag.
        case etcdVersion = 5
    }

    private enum ExpirationKind: UInt8 {
        case after = 1
        case withLease = 2
    }

    /// The maximum size of a read result, excluding the value itself.
    static let headerBytes = 47

    var isLong: Bool {
        switch self {
        case .value(let value): (value?.bytes.count ?? 0) > ForwardedReply.maxExpeditedBytes
        case .range(let items): !items.isEmpty
        case .omitted: false
        }
    }

    func write(into buffer: inout ByteBuffer) {
        switch self {
        case .omitted: buffer.writeInteger(Tag.omitted.rawValue)
        case .range(let items):
            buffer.writeMultipleIntegers(Tag.range.rawValue, UInt16(items.count))
            for item in items {
                buffer.writeInteger(UInt16(item.key.count))
                buffer.writeBytes(item.key)
                TransactionReadResult.value(item.storedValue).write(into: &buffer)
            }
        case .value(nil): buffer.writeInteger(Tag.missing.rawValue)
        case .value(let value?):
            if let number = value.metadata.explicitEtcdVersion {
                buffer.writeMultipleIntegers(Tag.etcdVersion.rawValue, number)
            }
            let tag = value.expiration == nil ? Tag.value : .valueThatEnds
            buffer.writeMultipleIntegers(
                tag.rawValue, value.version.rawValue, value.created.rawValue, value.writes, UInt32(value.bytes.count))
            switch value.expiration {
            case .after(let left):
                buffer.writeMultipleIntegers(ExpirationKind.after.rawValue, left.milliseconds)
            case .withLease(let lease): buffer.writeMultipleIntegers(ExpirationKind.withLease.rawValue, lease)
            case .at: preconditionFailure("another node may not know the clock yet")
            case nil: break
            }
            buffer.writeBytes(value.bytes)
        }
    }

    init(from buffer: inout ByteBuffer) throws(WireError) {
        guard let raw: UInt8 = buffer.readInteger() else { throw .truncated("read result") }
        let tag = Tag(rawValue: raw)
        switch tag {
        case .omitted: self = .omitted
        case .missing: self = .value(nil)
        case .range: self = .range(try Self.items(from: &buffer))
        case .value, .valueThatEnds: self = .value(try Self.value(after: tag, from: &buffer))
        case .etcdVersion:
            guard let (number, next) = buffer.readMultipleIntegers(as: (UInt64, UInt8).self) else {
                throw .truncated("read result")
            }
            var value: StoredValue = try Self.value(after: Tag(rawValue: next), from: &buffer)
            guard number != value.etcdVersion else { throw .invalid("an etcd version that is implied") }
            value.etcdVersion = number
            self = .value(value)
        case nil: throw .unknown(field: "read result", value: UInt64(raw))
        }
    }

    private static func value(after tag: Tag?, from buffer: inout ByteBuffer) throws(WireError) -> StoredValue {
        guard tag == .value || tag == .valueThatEnds else { throw .invalid("an etcd version without a value") }
        guard
            let version: LogIndex = buffer.readInteger(), let created: LogIndex = buffer.readInteger(),
            let (writes, length) = buffer.readMultipleIntegers(as: (UInt64, UInt32).self)
        else { throw .truncated("read result") }
        let expiration = tag == .value ? nil : try expiration(from: &buffer)
        guard let bytes = buffer.readBytes(length: Int(length)) else { throw .truncated("read result") }
        return StoredValue(bytes: bytes, version: version, created: created, writes: writes, expiration: expiration)
    }

    private static func items(from buffer: inout ByteBuffer) throws(WireError) -> [RangePage.Item] {
        guard let count: UInt16 = buffer.readInteger() else { throw .truncated("read result") }
        var items: [RangePage.Item] = []
        for _ in 0..<count {
            guard let length: UInt16 = buffer.readInteger(), let key = buffer.readBytes(length: Int(length)),
                buffer.getInteger(at: buffer.readerIndex) != Tag.range.rawValue,
                case .value(let value?) = try TransactionReadResult(from: &buffer)
            else { throw .invalid("a key of a range has no value") }
            items.append(RangePage.Item(key: key, value))
        }
        return items
    }

    private static func expiration(from buffer: inout ByteBuffer) throws(WireError) -> Expiration {
        guard let (kind, number) = buffer.readMultipleIntegers(as: (UInt8, UInt64).self) else {
            throw .truncated("read result")
        }
        switch ExpirationKind(rawValue: kind) {
        case .after:
            guard number <= WireLimits.maxTime else { throw .invalid("a key's remaining TTL is out of range") }
            return .after(.milliseconds(number))
        case .withLease:
            guard number != 0 else { throw .invalid("a lease without an id") }
            return .withLease(number)
        case nil: throw .unknown(field: "expiry kind", value: UInt64(kind))
        }
    }
}
