import VikWire

/// A lease. A renewal changes only this record, so the list of deadlines may hold an earlier deadline.
package struct LeaseRecord: Equatable {
    static let maxKeys: UInt64 = 1_000
    /// The size of the encoding. An owner extends it, and then an etcd id.
    static let ownerlessBytes = 48
    static let maxBytes = ownerlessBytes + 16
    /// Counting the keys costs reads, so a recount happens only after this many added keys or this many entries.
    private static let addedBetweenCounts: UInt64 = 100
    private static let entriesBetweenCounts: Int = 1_000

    /// Its time to live, in milliseconds.
    package let milliseconds: UInt64
    /// The token that granted it, if any.
    package let owner: TokenID?
    /// Nil if it equals the id; see ``/VikWire/LeaseID``.
    package let etcdID: UInt64?
    package internal(set) var deadline: ClusterTime
    package internal(set) var listedDeadline: ClusterTime
    /// An upper bound on the number of attached keys.
    var keys: UInt64 = 0
    /// The result of the last count, and the entry that made it; 0 if there was none.
    private var countedKeys: UInt64 = 0
    private var countedAt: LogIndex = 0

    init(_ milliseconds: UInt64, from time: ClusterTime, owner: TokenID?, etcdID: UInt64? = nil) {
        self.milliseconds = milliseconds
        self.etcdID = etcdID
        self.owner = owner
        deadline = time.adding(milliseconds: milliseconds)
        listedDeadline = deadline
    }

    func mayCountKeys(at index: LogIndex) -> Bool {
        countedAt == 0 || index >= countedAt + Self.entriesBetweenCounts
            || countedKeys + Self.addedBetweenCounts <= Self.maxKeys
    }

    mutating func countedKeys(_ count: Int, at index: LogIndex) {
        keys = min(UInt64(count), Self.maxKeys)
        (countedKeys, countedAt) = (keys, index)
    }

    var bytes: [UInt8] {
        let fields = [UInt8](
            bigEndian: milliseconds, deadline.rawValue, listedDeadline.rawValue, keys, countedKeys, countedAt.rawValue)
        if let etcdID { return fields + [UInt8](bigEndian: owner?.rawValue ?? 0, etcdID) }
        return owner.map { fields + [UInt8](bigEndian: $0.rawValue) } ?? fields
    }

    /// Returns nil if the encoding is invalid.
    package init?(_ bytes: some Collection<UInt8>) {
        guard Self.ownerlessBytes...Self.maxBytes ~= bytes.count, bytes.count % 8 == 0 else { return nil }
        func number(_ place: Int) -> UInt64 { bytes.dropFirst(8 * place).prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
        milliseconds = number(0)
        deadline = ClusterTime(rawValue: number(1))
        listedDeadline = ClusterTime(rawValue: number(2))
        keys = number(3)
        countedKeys = number(4)
        countedAt = LogIndex(rawValue: number(5))
        etcdID = bytes.count == Self.maxBytes ? number(7) : nil
        owner =
            bytes.count == Self.ownerlessBytes || etcdID != nil && number(6) == 0 ? nil : TokenID(rawValue: number(6))
        guard WireLimits.lifetimes.contains(milliseconds), max(deadline, listedDeadline) <= .latestDeadline,
            max(keys, countedKeys) <= Self.maxKeys, countedAt <= WireLimits.maxIndex,
            1...WireLimits.maxIndex ~= owner ?? 1, etcdID != 0
        else { return nil }
    }

    /// Decodes a ``ClusterRecord/leaseOffset``. Returns nil if the encoding is invalid.
    package static func offset(_ bytes: some Collection<UInt8>) -> UInt64? {
        let offset = bytes.reduce(0) { $0 << 8 | UInt64($1) }
        return bytes.count == 8 && offset < WireLimits.maxIndex.rawValue / 2 ? offset : nil
    }
}
