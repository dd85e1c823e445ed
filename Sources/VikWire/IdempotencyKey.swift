import NIOCore

/// Identifies a write that a client may retry, so that the cluster executes it only once.
///
/// It precedes the payload of a ``Transaction``:
///
///     offset size
///     0      1    layout, 3
///     1      8    an index that the client knew before its first attempt, or 0
///     9      4    how long the key is remembered, in milliseconds on the cluster's clock
///     13     4    maximum number of remembered keys; beyond it the oldest are evicted
///     17     4    age that a key must exceed to be evicted, in milliseconds
///     21     8    digest of the client's request
///     29     1    length of the key (1...255)
///     30     …    the key, and the transaction
package struct IdempotencyKey: Equatable, Sendable {
    package static let maxBytes = 255
    static let layout: UInt8 = 3
    private static let headerBytes = 30

    package var bytes: [UInt8]
    package var since: LogIndex
    package var memory: Memory
    /// Detects a different request that reuses the key by mistake. Retries of one request may be encoded as different
    /// transactions.
    package var digest: UInt64

    /// The retention limits. Each entry carries them, because its outcome must not depend on a node's settings.
    package struct Memory: Equatable, Sendable {
        package var milliseconds: UInt32 = 24 * 3_600_000
        package var maxKeys: UInt32 = 5_000_000
        package var leastMilliseconds: UInt32 = 10 * 60_000

        package init() {}
    }

    /// - Parameter request: a transaction payload that represents the client's request.
    package init(_ bytes: [UInt8], for request: ByteBuffer, since: LogIndex = 0, _ memory: Memory = Memory()) {
        self.init(
            bytes, digest: UInt64(Checksum.crc32(request)) << 32 | UInt64(request.readableBytes), since: since, memory)
    }

    private init(_ bytes: [UInt8], digest: UInt64, since: LogIndex, _ memory: Memory) {
        self.bytes = bytes
        self.digest = digest
        self.since = since
        self.memory = memory
    }

    /// The size of the prefix that precedes the transaction.
    var encodedBytes: Int { Self.headerBytes + bytes.count }

    /// Returns the transaction's payload prefixed with this key.
    package func marking(_ transaction: ByteBuffer) -> ByteBuffer {
        var payload = ByteBufferAllocator().buffer(
            capacity: encodedBytes + transaction.readableBytes)
        payload.writeMultipleIntegers(
            Self.layout, since, memory.milliseconds, memory.maxKeys, memory.leastMilliseconds, digest,
            UInt8(bytes.count))
        payload.writeBytes(bytes)
        payload.writeImmutableBuffer(transaction)
        return payload
    }

    static func isMarked(_ payload: ByteBuffer) -> Bool { payload.getInteger(at: payload.readerIndex) == layout }

    /// Removes and returns the key at the front of a payload, if there is one.
    package static func remove(from payload: inout ByteBuffer) throws(WireError) -> IdempotencyKey? {
        guard isMarked(payload) else { return nil }
        guard
            let (_, since, milliseconds, maxKeys, leastMilliseconds, digest, length) = payload.readMultipleIntegers(
                as: (UInt8, LogIndex, UInt32, UInt32, UInt32, UInt64, UInt8).self),
            let bytes = payload.readBytes(length: Int(length))
        else { throw .truncated("idempotency key") }
        guard length > 0, maxKeys > 0 else { throw .invalid("an empty idempotency key, or a key limit of 0") }
        var memory = Memory()
        (memory.milliseconds, memory.maxKeys, memory.leastMilliseconds) = (milliseconds, maxKeys, leastMilliseconds)
        try checkIndex(since)
        guard !isMarked(payload) else { throw .invalid("a transaction with two idempotency keys") }
        return IdempotencyKey(bytes, digest: digest, since: since, memory)
    }
}
