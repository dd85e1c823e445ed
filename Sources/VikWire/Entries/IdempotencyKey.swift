import NIOCore

/// Identifies a write that a client may retry, so that the cluster executes it only once.
///
/// It precedes the payload of a ``Transaction`` or, with a fingerprint, of a ``LeaseCommand``:
///
///     offset size
///     0      1    layout: 3, or 5 with a fingerprint
///     1      8    an index that the client knew before its first attempt, or 0
///     9      4    how long the key is remembered, in milliseconds on the cluster's clock
///     13     4    maximum number of remembered keys; beyond it the oldest are evicted
///     17     4    age that a key must exceed to be evicted, in milliseconds
///     21     8    CRC-32 and length of the client's request
///     29     1    length of the key (1...255)
///     30     …    the key
///     then in layout 5
///     0      32   SHA-256 of the client's request
///     32     2    length of the continuation (0...4096), then the continuation
package struct IdempotencyKey: Equatable, Sendable {
    package static let maxBytes = 255
    static let layout: UInt8 = 3
    static let fingerprintLayout: UInt8 = 5
    private static let headerBytes = 30

    package var bytes: [UInt8]
    package var since: LogIndex
    package var memory: Memory
    /// Tells requests apart if either of them has no fingerprint. Different requests can have the same checksum.
    package var checksum: UInt64
    /// Nil below ``Level/cleanup``.
    package var fingerprint: Fingerprint?

    /// Describes the client's request, whose retries may be encoded as different transactions.
    package struct Fingerprint: Equatable, Sendable {
        package static let digestBytes = 32

        /// Detects a different request that reuses the key.
        package var digest: [UInt8]
        /// Where the request's range continues, if the transaction deletes only its beginning; otherwise empty.
        package var continuation: [UInt8]

        package init(digest: [UInt8], continuation: [UInt8] = []) {
            self.digest = digest
            self.continuation = continuation
        }
    }

    /// The retention limits. Each entry carries them, because its outcome must not depend on a node's settings.
    package struct Memory: Equatable, Sendable {
        /// How long a key is remembered. Like ``minAge``, it is encoded in 32 bits, which hold 49 days.
        package var maxAge: ClusterDuration = .seconds(24 * 3_600)
        /// No younger key is forgotten to make room for another.
        package var minAge: ClusterDuration = .seconds(10 * 60)
        package var maxKeys: UInt32 = 5_000_000

        package init() {}
    }

    /// - Parameter request: a payload that represents the client's request.
    package init(_ bytes: [UInt8], for request: ByteBuffer, since: LogIndex = 0, _ memory: Memory = Memory()) {
        self.init(bytes, checksum: Self.checksum(of: request), since: since, memory)
    }

    static func checksum(of request: ByteBuffer) -> UInt64 {
        UInt64(Checksum.crc32(request)) << 32 | UInt64(request.readableBytes)
    }

    init(_ bytes: [UInt8], checksum: UInt64, since: LogIndex, _ memory: Memory) {
        self.bytes = bytes
        self.checksum = checksum
        self.since = since
        self.memory = memory
    }

    /// The size of the prefix that precedes the payload.
    package var encodedBytes: Int {
        Self.headerBytes + bytes.count + (fingerprint.map { Fingerprint.digestBytes + 2 + $0.continuation.count } ?? 0)
    }

    package func write(into payload: inout ByteBuffer) {
        payload.writeFields(count: encodedBytes) { fields in
            fields.write(hasFingerprint ? Self.fingerprintLayout : Self.layout)
            fields.write(since.rawValue)
            fields.write(UInt32(memory.maxAge.milliseconds))
            fields.write(memory.maxKeys)
            fields.write(UInt32(memory.minAge.milliseconds))
            fields.write(checksum)
            fields.write(UInt8(bytes.count))
            fields.write(bytes)
            guard let fingerprint else { return }
            fields.write(fingerprint.digest)
            fields.write(UInt16(fingerprint.continuation.count))
            fields.write(fingerprint.continuation)
        }
    }

    var hasFingerprint: Bool { if case .some = fingerprint { true } else { false } }

    static func hasFingerprint(_ payload: ByteBuffer) -> Bool {
        payload.getInteger(at: payload.readerIndex) == fingerprintLayout
    }

    /// Removes and returns the key at the front of a transaction's payload, if there is one.
    package static func remove(from payload: inout ByteBuffer) throws(WireError) -> IdempotencyKey? {
        let hasFingerprint = Self.hasFingerprint(payload)
        guard hasFingerprint || payload.getInteger(at: payload.readerIndex) == layout else { return nil }
        guard
            let _: UInt8 = payload.readInteger(), let since: LogIndex = payload.readInteger(),
            let (maxAge, maxKeys, minAge, checksum, length) = payload.readMultipleIntegers(
                as: (UInt32, UInt32, UInt32, UInt64, UInt8).self),
            let bytes = payload.readBytes(length: Int(length))
        else { throw .truncated("idempotency key") }
        guard length > 0, maxKeys > 0 else { throw .invalid("an empty idempotency key, or a key limit of 0") }
        var memory = Memory()
        memory.maxAge = .milliseconds(UInt64(maxAge))
        memory.maxKeys = maxKeys
        memory.minAge = .milliseconds(UInt64(minAge))
        try checkIndex(since)
        var key = IdempotencyKey(bytes, checksum: checksum, since: since, memory)
        guard hasFingerprint else { return key }
        guard let digest = payload.readBytes(length: Fingerprint.digestBytes),
            let continuationLength: UInt16 = payload.readInteger(),
            let continuation = payload.readBytes(length: Int(continuationLength))
        else { throw .truncated("fingerprint") }
        guard continuation.count <= WireLimits.maxKeyBytes else {
            throw .tooLarge(
                field: "continuation", value: UInt64(continuation.count), limit: UInt64(WireLimits.maxKeyBytes))
        }
        key.fingerprint = Fingerprint(digest: digest, continuation: continuation)
        return key
    }
}
