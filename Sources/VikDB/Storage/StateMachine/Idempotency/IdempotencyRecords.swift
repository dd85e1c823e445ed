import NIOCore
import VikWire

/// The outcome of the first execution of a write with an idempotency key.
package struct IdempotencyRecord: Equatable {
    /// The index of the write's log entry.
    package let index: LogIndex
    package let checksum: UInt64
    package let decision: Decision
    /// Nil if the write had no ``IdempotencyKey/Fingerprint``.
    package let digest: [UInt8]?

    init(index: LogIndex, _ key: IdempotencyKey, _ decision: Decision) {
        self.index = index
        checksum = key.checksum
        self.decision = decision.withoutKeys
        digest = key.fingerprint?.digest
    }

    /// The decision for a later write with the same key. Across an upgrade, only the checksums can be compared.
    func replay(for key: IdempotencyKey) -> Decision {
        var replay = decision
        replay.firstRun = index
        replay.isExactReplay = digest != nil && key.fingerprint != nil
        let isSame = replay.isExactReplay ? digest == key.fingerprint?.digest : checksum == key.checksum
        return isSame ? replay : Decision(.keyReused)
    }

    var bytes: [UInt8] { [UInt8](fieldBytes: encodedBytes, write) }
    var encodedBytes: Int { 16 + decision.encodedBytes + (digest?.count ?? 0) }

    func write(to fields: inout FieldWriter) {
        fields.write(index.rawValue)
        fields.write(checksum)
        decision.write(to: &fields)
        fields.write(digest ?? [])
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let index: LogIndex = buffer.readInteger(), let checksum: UInt64 = buffer.readInteger(),
            1...WireLimits.maxIndex ~= index, let decision = try? Decision(from: &buffer), decision.firstRun == 0
        else { return nil }
        digest = buffer.readBytes(length: IdempotencyKey.Fingerprint.digestBytes)
        guard buffer.readableBytes == 0 else { return nil }
        self.index = index
        self.checksum = checksum
        self.decision = decision
    }
}

/// An item in an ``IdempotencyList``.
package struct RememberedKey: Equatable {
    /// The time from which its age counts, and when it expires.
    package let time: ClusterTime
    package let end: ClusterTime
    /// An idempotency key, or the id of a slot.
    package let key: [UInt8]
    /// The token that the key belongs to, if any.
    package let owner: TokenID?

    /// Set in the encoded time if an owner precedes the key.
    private static let ownerFlag: UInt64 = 1 << 63

    init(_ key: [UInt8], of owner: TokenID?, time: ClusterTime, end: ClusterTime) {
        self.key = key
        self.owner = owner
        self.time = time
        self.end = end
    }

    var bytes: [UInt8] {
        guard let owner else { return [UInt8](bigEndian: time.rawValue, end.rawValue) + key }
        return [UInt8](bigEndian: time.rawValue | Self.ownerFlag, end.rawValue, owner.rawValue) + key
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard let flagged: UInt64 = buffer.readInteger(), let end: ClusterTime = buffer.readInteger() else {
            return nil
        }
        let time = ClusterTime(rawValue: flagged & ~Self.ownerFlag)
        var owner: TokenID?
        if flagged & Self.ownerFlag != 0 {
            guard let token: TokenID = buffer.readInteger(), token.isValid else { return nil }
            owner = token
        }
        guard time <= .latest, time <= end, end <= .latestDeadline,
            1...IdempotencyKey.maxBytes ~= buffer.readableBytes
        else { return nil }
        self.init(Array(buffer.readableBytesView), of: owner, time: time, end: end)
    }
}

/// A summary of one token's items in an ``IdempotencyList``.
package struct IdempotencyShare: Equatable {
    package internal(set) var count: UInt64 = 0
    /// The token's keys of all entries up to this index have been forgotten.
    package internal(set) var forgotten: LogIndex = 0

    init() {}

    var bytes: [UInt8] { [UInt8](bigEndian: count, forgotten.rawValue) }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard buffer.readableBytes == 16,
            let count: UInt64 = buffer.readInteger(), let forgotten: LogIndex = buffer.readInteger(),
            count <= WireLimits.maxIndex.rawValue, forgotten <= WireLimits.maxIndex
        else { return nil }
        self.count = count
        self.forgotten = forgotten
    }
}

/// A summary of an ``IdempotencyList``.
package struct IdempotencyMemory: Equatable, Sendable {
    static let minBytes: Int = 32

    package internal(set) var count: UInt64 = 0
    /// The keys of all entries up to this index have been forgotten.
    package internal(set) var forgotten: LogIndex = 0
    /// The search for keys to evict continues after this entry. It has left those that were within their token's
    /// share, and evicted the others. 0 until it has left any.
    package internal(set) var searched: LogIndex = 0
    /// When the oldest key was recorded and when it expires.
    var oldest = ClusterTime.start
    var end = ClusterTime.start

    /// When to remove expired keys. Waiting an extra thousandth of their lifetime lets them be removed in batches.
    var deadline: Deadline {
        Deadline(end + end.duration(since: oldest) / 1_000, .idempotencyKeys)
    }

    init() {}

    var bytes: [UInt8] {
        [UInt8](bigEndian: count, forgotten.rawValue, oldest.rawValue, end.rawValue)
            + (searched == 0 ? [] : [UInt8](bigEndian: searched.rawValue))
    }

    /// Returns nil if `bytes` is not a valid encoding.
    package init?(_ bytes: some Collection<UInt8>) {
        var buffer = ByteBuffer(bytes: bytes)
        guard buffer.readableBytes == Self.minBytes || buffer.readableBytes == Self.minBytes + 8,
            let count: UInt64 = buffer.readInteger(), let forgotten: LogIndex = buffer.readInteger(),
            let oldest: ClusterTime = buffer.readInteger(), let end: ClusterTime = buffer.readInteger(),
            count <= WireLimits.maxIndex.rawValue, forgotten <= WireLimits.maxIndex, oldest <= .latest,
            oldest <= end, end <= .latestDeadline
        else { return nil }
        self.count = count
        self.forgotten = forgotten
        searched = buffer.readInteger() ?? 0
        guard searched <= WireLimits.maxIndex else { return nil }
        self.oldest = oldest
        self.end = end
    }
}
