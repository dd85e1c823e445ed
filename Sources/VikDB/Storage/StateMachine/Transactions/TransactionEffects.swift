import NIOCore
import VikWire

/// The effects of a transaction that its entry does not show: which branch ran, which keys its range deletes removed,
/// and what its puts and increments produced. Later readers of the log need this record, because merges drop the
/// versions it could be derived from. A transaction that did exactly what its entry says has none.
///
/// For any other entry that removed keys, the first deletion lists the keys that expired, and the second the keys whose
/// lease ended.
///
///     offset size
///     0      1    layout: 1, 3 with metadata, 4 with an etcd id above 2^62 among it, or 5 with etcd versions
///     1      1    outcome, see ``Decision/Outcome``
///     2      2    number of deletions, then for each:
///     0      2    number of keys, then for each its length (2) and bytes
///     then in layouts 3 to 5
///     0      2    number of puts and increments, then for each: created (8), writes (8), kind of expiry (1), and the
///                 TTL in milliseconds or the lease (8) unless that kind is 0, and in layout 5 the etcd version (8)
///     0      2    number of increments, then for each its result (8)
package struct TransactionEffects: Equatable {
    private static let layout: UInt8 = 1
    private static let layoutWithMetadata: UInt8 = 3
    private static let layoutWithEtcdIDs: UInt8 = 4
    static let layoutWithEtcdVersions: UInt8 = 5

    private enum ExpiryKind: UInt8 {
        case never = 0
        case ttl = 1
        case lease = 2
    }

    /// Replaces a record of at least ``largeBytes`` on a full disk. Watchers cannot resume before its entry.
    package static let trimmed: [UInt8] = [2]
    static let largeBytes = 1_024

    package var outcome = Decision.Outcome.then
    /// The keys of each range that was deleted.
    package var deletions: [[[UInt8]]] = []
    /// The metadata of the key after each put and increment; empty if it was not recorded.
    package var puts: [KeyMetadata] = []
    package var numbers: [Int64] = []

    /// The effects of a transaction without a record.
    init() {}

    /// Returns nil unless the bytes are valid in the layout that this build knows.
    package init?(_ stored: UnsafeRawBufferPointer) {
        var bytes = ByteBuffer(bytes: stored)
        guard let (layout, outcome, count) = bytes.readMultipleIntegers(as: (UInt8, UInt8, UInt16).self),
            [Self.layout, Self.layoutWithMetadata, Self.layoutWithEtcdIDs, Self.layoutWithEtcdVersions].contains(
                layout),
            let outcome = Decision.Outcome(rawValue: outcome)
        else { return nil }
        self.outcome = outcome
        for _ in 0..<count {
            guard let keyCount: UInt16 = bytes.readInteger() else { return nil }
            var keys: [[UInt8]] = []
            for _ in 0..<keyCount {
                guard let length: UInt16 = bytes.readInteger(), let key = bytes.readBytes(length: Int(length)) else {
                    return nil
                }
                keys.append(key)
            }
            deletions.append(keys)
        }
        guard layout == Self.layout || readMetadata(&bytes, layout), bytes.readableBytes == 0 else { return nil }
    }

    /// - Returns: false if the bytes are invalid.
    private mutating func readMetadata(_ bytes: inout ByteBuffer, _ layout: UInt8) -> Bool {
        guard let putCount: UInt16 = bytes.readInteger() else { return false }
        for _ in 0..<putCount {
            guard let created: LogIndex = bytes.readInteger(),
                let (writes, rawKind) = bytes.readMultipleIntegers(as: (UInt64, UInt8).self),
                let kind = ExpiryKind(rawValue: rawKind), let number: UInt64 = kind == .never ? 0 : bytes.readInteger(),
                kind == .lease || number <= WireLimits.maxIndex.rawValue
            else { return false }
            let expiration: Expiration? =
                switch kind {
                case .never: nil
                case .ttl: .after(.milliseconds(number))
                case .lease: .withLease(number)
                }
            var put = KeyMetadata(created: created, writes: writes, expiration: expiration)
            if layout == Self.layoutWithEtcdVersions {
                guard let etcdVersion: UInt64 = bytes.readInteger() else { return false }
                put.etcdVersion = etcdVersion
            }
            puts.append(put)
        }
        guard let numberCount: UInt16 = bytes.readInteger() else { return false }
        numbers = (0..<numberCount).compactMap { _ in bytes.readInteger() }
        return numbers.count == numberCount
    }

    /// - Returns: nil if the conditions held, no range was deleted, and there is no metadata to record.
    init?(_ decision: Decision, puts: [KeyMetadata]) {
        // A retry has no effects: they belong to the first run. Layout 1 has no codes for the newer rejections.
        guard decision.firstRun == 0, !(decision.outcome.isRejection && decision.needsCounters) else {
            outcome = .rejected
            return
        }
        guard decision.outcome != .then || !decision.deletions.isEmpty || !puts.isEmpty else { return nil }
        outcome = decision.outcome
        deletions = decision.deletions.map(\.keys)
        numbers = decision.numbers
        self.puts = puts
    }

    /// - Returns: nil if no key was removed.
    init?(expired: [[UInt8]], leased: [[UInt8]]) {
        guard !expired.isEmpty || !leased.isEmpty else { return nil }
        deletions = [expired, leased]
    }

    /// The changes made by an entry that is not a transaction.
    var ends: [Change] {
        zip(deletions, [Change.Cause.expired, .lease]).flatMap { keys, cause in
            keys.map { Change(key: ByteBuffer(bytes: $0), value: nil, cause: cause) }
        }
    }

    /// The changes made by the transaction in the entry at `index`. A touch makes none: value and version stay.
    func changes(ofTransaction payload: ByteBuffer, at index: LogIndex) throws(WireError) -> [Change] {
        let (writes, isBlind) = try Transaction.writes(in: payload, for: outcome)
        var deletions = deletions[...]
        var puts = puts[...]
        var numbers = numbers[...]
        var changes: [Change] = []
        changes.reserveCapacity(writes.count)
        func put(_ key: ByteBuffer, _ value: ByteBuffer) {
            let metadata: KeyMetadata? = isBlind ? KeyMetadata(created: index) : puts.popFirst()
            changes.append(Change(key: key, value: value, metadata: metadata))
        }
        for write in writes {
            switch write {
            case .put(let key, let value): put(key, value)
            case .increment(let key): put(key, ByteBuffer(bytes: Counter.bytes(numbers.popFirst() ?? 0)))
            case .delete(let key): changes.append(Change(key: key, value: nil))
            case .deleteRange:
                changes += (deletions.popFirst() ?? []).map { Change(key: ByteBuffer(bytes: $0), value: nil) }
            }
        }
        return changes
    }

    /// The oldest layout that can hold the record.
    private var oldestLayout: UInt8 {
        guard !puts.isEmpty else { return Self.layout }
        if puts.contains(where: { $0.explicitEtcdVersion != nil }) { return Self.layoutWithEtcdVersions }
        let hasLargeID = puts.contains {
            if case .withLease(let id) = $0.expiration { id > WireLimits.maxIndex.rawValue } else { false }
        }
        return hasLargeID ? Self.layoutWithEtcdIDs : Self.layoutWithMetadata
    }

    func encoded() -> [UInt8] {
        let layout: UInt8 = oldestLayout
        var bytes: [UInt8] = []
        bytes.reserveCapacity(8 + 33 * puts.count + 8 * numbers.count)
        bytes.append(layout)
        bytes.append(outcome.rawValue)
        func append(number: UInt64) { withUnsafeBytes(of: number.bigEndian) { bytes.append(contentsOf: $0) } }
        func append(_ count: Int) {
            bytes.append(UInt8(truncatingIfNeeded: count >> 8))
            bytes.append(UInt8(truncatingIfNeeded: count))
        }
        append(deletions.count)
        for keys in deletions {
            append(keys.count)
            for key in keys {
                append(key.count)
                bytes += key
            }
        }
        guard !puts.isEmpty else { return bytes }
        append(puts.count)
        for put in puts {
            append(number: put.created.rawValue)
            append(number: put.writes)
            let (kind, number): (ExpiryKind, UInt64?) =
                switch put.expiration {
                case nil: (.never, nil)
                case .after(let ttl): (.ttl, ttl.milliseconds)
                case .withLease(let lease): (.lease, lease)
                case .at: preconditionFailure("watchers do not know the clock")
                }
            bytes.append(kind.rawValue)
            if let number { append(number: number) }
            if layout == Self.layoutWithEtcdVersions { append(number: put.etcdVersion) }
        }
        append(numbers.count)
        for number in numbers { append(number: UInt64(bitPattern: number)) }
        return bytes
    }
}
