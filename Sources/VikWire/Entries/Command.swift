import NIOCore

/// The payload of an entry of kind ``EntryKind/command``: the writes of one request, which take effect together.
///
/// The gateway encodes it once. The engine reads it operation by operation, without copies, when it applies the entry.
///
///     offset size
///     0      4    number of operations (1...1000)
///     then for each operation
///     0      1    1 = put, 2 = delete
///     1      2    key length (1...4096)
///     3      4    value length (0 for a delete)
///     7      …    key, value
public enum Command {
    package static let headerBytes = 4
    package static let operationHeaderBytes = 7
    package static let putKind: UInt8 = 1
    package static let deleteKind: UInt8 = 2

    package static func writeHeader(operationCount: Int, into buffer: inout ByteBuffer) {
        buffer.writeInteger(UInt32(operationCount))
    }

    package static func writePut(key: RawSpan, value: RawSpan, into buffer: inout ByteBuffer) {
        writeOperation(putKind, key: key, value: value, into: &buffer)
    }

    package static func writeDelete(key: RawSpan, into buffer: inout ByteBuffer) {
        writeOperation(deleteKind, key: key, value: RawSpan(), into: &buffer)
    }

    /// A command with a single put.
    package static func put(key: RawSpan, value: RawSpan) -> ByteBuffer {
        single(putKind, key: key, value: value)
    }

    /// A command with a single delete.
    package static func delete(key: RawSpan) -> ByteBuffer {
        single(deleteKind, key: key, value: RawSpan())
    }

    private static func single(_ kind: UInt8, key: RawSpan, value: RawSpan) -> ByteBuffer {
        let length = headerBytes + operationHeaderBytes + key.byteCount + value.byteCount
        var buffer = ByteBufferAllocator().buffer(capacity: length)
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { space in
            space.storeBytes(of: UInt32(1).bigEndian, as: UInt32.self)
            encode(kind, key: key, value: value, to: space.baseAddress! + headerBytes)
            return length
        }
        return buffer
    }

    private static func writeOperation(_ kind: UInt8, key: RawSpan, value: RawSpan, into buffer: inout ByteBuffer) {
        let length = operationHeaderBytes + key.byteCount + value.byteCount
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { space in
            encode(kind, key: key, value: value, to: space.baseAddress!)
            return length
        }
    }

    /// Writes all fields at once: reserving space field by field costs more than copying a small value.
    private static func encode(_ kind: UInt8, key: RawSpan, value: RawSpan, to target: UnsafeMutableRawPointer) {
        target.storeBytes(of: kind, as: UInt8.self)
        target.storeBytes(of: UInt16(key.byteCount).bigEndian, toByteOffset: 1, as: UInt16.self)
        target.storeBytes(of: UInt32(value.byteCount).bigEndian, toByteOffset: 3, as: UInt32.self)
        let keyStart = target + operationHeaderBytes
        let valueStart = target + operationHeaderBytes + key.byteCount
        key.withUnsafeBytes {
            if let source = $0.baseAddress { keyStart.copyMemory(from: source, byteCount: $0.count) }
        }
        value.withUnsafeBytes {
            if let source = $0.baseAddress { valueStart.copyMemory(from: source, byteCount: $0.count) }
        }
    }

    /// Total size of the keys and values of a command with this many operations, in bytes.
    package static func dataBytes(in payload: ByteBuffer, operations: Int) -> Int {
        payload.readableBytes - headerBytes - operations * operationHeaderBytes
    }

    /// Calls `body` with each operation in order; `value` is nil for a delete.
    ///
    /// - Returns: The number of operations.
    /// - Throws: Any ``WireError`` except `.badChecksum` and `.badMagic` if the payload is malformed. By then `body`
    ///   has been called for the preceding operations.
    @discardableResult
    package static func forEachOperation(
        in payload: ByteBuffer,
        _ body: (_ ordinal: UInt32, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?) -> Void
    ) throws(WireError) -> Int {
        let outcome: Result<Int, WireError> = payload.withUnsafeReadableBytes { walk($0, body) }
        return try outcome.get()
    }

    /// The same for a command that this process has encoded or validated.
    package static func forEachOperation(
        inValid payload: ByteBuffer, _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?) -> Void
    ) {
        let outcome: Result<Int, WireError> = payload.withUnsafeReadableBytes { walk($0) { body($1, $2) } }
        if case .failure(let error) = outcome { preconditionFailure("an invalid command was proposed: \(error)") }
    }

    /// As many as the payload announces.
    package static func operationCount(of payload: ByteBuffer) -> Int {
        Int(payload.getInteger(at: payload.readerIndex) ?? UInt32(0))
    }

    /// The number of operations, or the error that ``forEachOperation(in:_:)`` would throw.
    static func check(_ payload: UnsafeRawBufferPointer) -> Result<Int, WireError> {
        walk(payload) { _, _, _ in }
    }

    @inline(__always)
    private static func walk(
        _ bytes: UnsafeRawBufferPointer,
        _ body: (_ ordinal: UInt32, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?) -> Void
    ) -> Result<Int, WireError> {
        guard bytes.count >= headerBytes else { return .failure(.truncated("command header")) }
        let count = Int(UInt32(bigEndian: bytes.loadUnaligned(as: UInt32.self)))
        guard count >= 1, count <= WireLimits.maxOperationsPerCommand else {
            return .failure(
                .tooLarge(
                    field: "operations in a command", value: UInt64(count),
                    limit: UInt64(WireLimits.maxOperationsPerCommand)))
        }
        var offset = headerBytes
        for ordinal in 0..<UInt32(count) {
            guard bytes.count - offset >= operationHeaderBytes else {
                return .failure(.truncated("operation header"))
            }
            let kind = bytes[offset]
            let keyLength = Int(
                UInt16(bigEndian: bytes.loadUnaligned(fromByteOffset: offset + 1, as: UInt16.self)))
            let valueLength = Int(
                UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: offset + 3, as: UInt32.self)))
            guard keyLength >= 1, keyLength <= WireLimits.maxKeyBytes else {
                return .failure(
                    .tooLarge(field: "key", value: UInt64(keyLength), limit: UInt64(WireLimits.maxKeyBytes)))
            }
            guard valueLength <= WireLimits.maxValueBytes else {
                return .failure(
                    .tooLarge(field: "value", value: UInt64(valueLength), limit: UInt64(WireLimits.maxValueBytes)))
            }
            offset += operationHeaderBytes
            guard bytes.count - offset >= keyLength + valueLength else {
                return .failure(.truncated("operation"))
            }
            let key = UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + keyLength])
            let value = UnsafeRawBufferPointer(
                rebasing: bytes[offset + keyLength..<offset + keyLength + valueLength])
            offset += keyLength + valueLength
            switch kind {
            case putKind: body(ordinal, key, value)
            case deleteKind where valueLength == 0: body(ordinal, key, nil)
            case deleteKind: return .failure(.invalid("a delete must not have a value"))
            default: return .failure(.unknown(field: "operation kind", value: UInt64(kind)))
            }
        }
        guard offset == bytes.count else { return .failure(.invalid("bytes after the last operation")) }
        return .success(count)
    }
}

/// The same operations for arrays.
extension Command {
    package static func writePut(key: [UInt8], value: [UInt8], into buffer: inout ByteBuffer) {
        writePut(key: key.span.bytes, value: value.span.bytes, into: &buffer)
    }

    package static func writeDelete(key: [UInt8], into buffer: inout ByteBuffer) {
        writeDelete(key: key.span.bytes, into: &buffer)
    }

    package static func put(key: [UInt8], value: [UInt8]) -> ByteBuffer {
        put(key: key.span.bytes, value: value.span.bytes)
    }

    package static func delete(key: [UInt8]) -> ByteBuffer {
        delete(key: key.span.bytes)
    }
}

extension Command {
    /// A command with a single put, whose value is written in place instead of being copied.
    ///
    /// - Parameters:
    ///   - valueBytes: the length of the value, in bytes.
    ///   - writeValue: appends exactly that many bytes.
    /// - Throws: Any error thrown by `writeValue`.
    @inlinable public static func put<Failure: Error>(
        key: RawSpan, valueBytes: Int, _ writeValue: (inout OutputSpan<UInt8>) throws(Failure) -> Void
    ) throws(Failure) -> ByteBuffer {
        var buffer = putWithoutValue(key: key, valueBytes: valueBytes)
        let start = buffer.readableBytes
        try buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: valueBytes) { space throws(Failure) in
            let space = UnsafeMutableRawBufferPointer(rebasing: space.prefix(valueBytes))
            return try space.withMemoryRebound(to: UInt8.self) { space throws(Failure) in
                var output = OutputSpan(buffer: space, initializedCount: 0)
                try writeValue(&output)
                return output.finalize(for: space)
            }
        }
        precondition(buffer.readableBytes == start + valueBytes, "the value must have the declared length")
        return buffer
    }

    /// Everything that precedes the value, in a buffer with room for it.
    @usableFromInline static func putWithoutValue(key: RawSpan, valueBytes: Int) -> ByteBuffer {
        let capacity = headerBytes + operationHeaderBytes + key.byteCount + valueBytes
        var buffer = ByteBufferAllocator().buffer(capacity: capacity)
        writeHeader(operationCount: 1, into: &buffer)
        writePut(key: key, value: RawSpan(), into: &buffer)
        buffer.setInteger(UInt32(valueBytes), at: headerBytes + valueLengthOffset)
        return buffer
    }

    /// The offset of the value length within an operation's header.
    private static let valueLengthOffset = 3
}
