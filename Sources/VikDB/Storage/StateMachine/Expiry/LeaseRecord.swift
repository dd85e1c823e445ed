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

    package let ttl: ClusterDuration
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

    init(ttl: ClusterDuration, from time: ClusterTime, owner: TokenID?, etcdID: UInt64? = nil) {
        self.ttl = ttl
        self.etcdID = etcdID
        self.owner = owner
        deadline = time + ttl
        listedDeadline = deadline
    }

    func hasExpired(at time: ClusterTime) -> Bool { deadline < time }

    /// Whether a recount is affordable: the first one, one long after the last, or one after many keys were added.
    func mayCountKeys(at index: LogIndex) -> Bool {
        if countedAt == 0 || index >= countedAt + Self.entriesBetweenCounts { return true }
        // Only a full lease is recounted, so the slots that the last count found free have been filled since.
        return countedKeys + Self.addedBetweenCounts <= Self.maxKeys
    }

    mutating func countedKeys(_ count: Int, at index: LogIndex) {
        keys = min(UInt64(count), Self.maxKeys)
        countedKeys = keys
        countedAt = index
    }

    var bytes: [UInt8] {
        let fields = [UInt8](
            bigEndian: ttl.milliseconds, deadline.rawValue, listedDeadline.rawValue, keys, countedKeys,
            countedAt.rawValue)
        if let etcdID { return fields + [UInt8](bigEndian: owner?.rawValue ?? 0, etcdID) }
        return owner.map { fields + [UInt8](bigEndian: $0.rawValue) } ?? fields
    }

    /// Returns nil if the encoding is invalid.
    package init?(_ bytes: some Collection<UInt8>) {
        guard Self.ownerlessBytes...Self.maxBytes ~= bytes.count, bytes.count % 8 == 0 else { return nil }
        func number(_ place: Int) -> UInt64 { bytes.dropFirst(8 * place).prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
        ttl = .milliseconds(number(0))
        deadline = ClusterTime(rawValue: number(1))
        listedDeadline = ClusterTime(rawValue: number(2))
        keys = number(3)
        countedKeys = number(4)
        countedAt = LogIndex(rawValue: number(5))
        etcdID = bytes.count == Self.maxBytes ? number(7) : nil
        // Before an etcd id the owner's field is always present, with 0 for none.
        let hasOwnerField = bytes.count > Self.ownerlessBytes
        let isPlaceholder = etcdID != nil && number(6) == 0
        owner = hasOwnerField && !isPlaceholder ? TokenID(rawValue: number(6)) : nil
        guard WireLimits.lifetimes.contains(ttl), max(deadline, listedDeadline) <= .latestDeadline,
            max(keys, countedKeys) <= Self.maxKeys, countedAt <= WireLimits.maxIndex,
            owner?.isValid ?? true, etcdID != 0
        else { return nil }
    }

    /// Decodes a ``ClusterRecord/leaseOffset``. Returns nil if the encoding is invalid.
    package static func offset(_ bytes: some Collection<UInt8>) -> UInt64? {
        let offset = bytes.reduce(0) { $0 << 8 | UInt64($1) }
        return bytes.count == 8 && offset < WireLimits.maxIndex.rawValue / 2 ? offset : nil
    }
}
