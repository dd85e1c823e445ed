import NIOCore
import VikWire

/// The effects of a transaction that its entry does not show: which branch ran, and which keys its range deletes
/// removed. Later readers of the log need this record, because merges drop the versions it could be derived from. Most
/// transactions have none, because they did exactly what their entry says.
///
/// For any other entry that removed keys, the first deletion lists the keys that expired, and the second the keys whose
/// lease ended.
///
///     offset size
///     0      1    layout, 1
///     1      1    outcome, see ``Decision/Outcome``
///     2      2    number of deletions, then for each:
///     0      2    number of keys, then for each its length (2) and bytes
struct TransactionEffects: Equatable {
    private static let layout: UInt8 = 1
    /// Replaces a record of at least ``largeBytes`` on a full disk. Watchers cannot resume before its entry.
    static let trimmed: [UInt8] = [2]
    static let largeBytes = 1_024

    /// Whether this entry of a table is one to trim.
    static func isLarge(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        key[0] == KeySpace.effects.rawValue && value.count >= largeBytes
    }

    var outcome: Decision.Outcome
    /// The keys of each range that was deleted.
    var deletions: [[[UInt8]]]

    /// Returns nil unless the bytes are valid in the layout that this build knows.
    init?(_ stored: UnsafeRawBufferPointer) {
        var bytes = ByteBuffer(bytes: stored)
        guard let (layout, outcome, count) = bytes.readMultipleIntegers(as: (UInt8, UInt8, UInt16).self),
            layout == Self.layout, let outcome = Decision.Outcome(rawValue: outcome)
        else { return nil }
        self.outcome = outcome
        deletions = []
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
        guard bytes.readableBytes == 0 else { return nil }
    }

    /// - Returns: nil if the conditions held and no range was deleted.
    init?(_ decision: Decision) {
        // A retry has no effects: they belong to the first run.
        guard decision.firstRun == 0 else {
            (outcome, deletions) = (.refused, [])
            return
        }
        guard decision.outcome != .then || !decision.deletions.isEmpty else { return nil }
        outcome = decision.outcome
        deletions = decision.deletions.map(\.keys)
    }

    /// - Returns: nil if no key was removed.
    init?(expired: [[UInt8]], leased: [[UInt8]]) {
        guard !expired.isEmpty || !leased.isEmpty else { return nil }
        outcome = .then
        deletions = [expired, leased]
    }

    /// The changes made by an entry that is not a transaction.
    var ends: [Change] {
        zip(deletions, [Change.Cause.expired, .lease]).flatMap { keys, cause in
            keys.map { Change(key: ByteBuffer(bytes: $0), value: nil, cause: cause) }
        }
    }

    func encoded() -> [UInt8] {
        var bytes = [Self.layout, outcome.rawValue]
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
        return bytes
    }
}
