/// The identity of a lease (invariant 48). 0 stands for "no lease".
///
/// Every id is below 2^53, so that programs that read JSON numbers as doubles get it right. etcd's clients may choose
/// any 64 bits, so a lease also has an *etcd id*, from which its id follows. For most leases the two are equal.
public struct LeaseID: Comparable, Hashable, Sendable, ExpressibleByIntegerLiteral, LosslessStringConvertible {
    public let rawValue: UInt64

    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable public init(integerLiteral value: UInt64) { rawValue = value }

    @inlinable public init?(_ digits: some StringProtocol) {
        guard let value = UInt64(digits) else { return nil }
        rawValue = value
    }

    public var description: String { String(rawValue) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.rawValue == right.rawValue }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

extension LeaseID: WireInteger {}

/// How leases get their ids.
extension LeaseID {
    private static let limit: UInt64 = 1 << 53
    /// Keeps most generated ids at 14 digits, which is all that Lua prints.
    private static let offsets: Range<UInt64> = 10_000_000_000_000..<90_000_000_000_000

    /// The highest id that an entry or a request may name. It is never granted.
    package static var highest: Self { Self(rawValue: WireLimits.maxIndex.rawValue) }

    /// Whether an entry or a request may name this id.
    package var isValid: Bool { self != 0 && self <= .highest }

    /// The id that the cluster generates for the grant at `index`. Below ``Level/leaseIDs`` there is no offset.
    package init(grantedAt index: LogIndex, offset: UInt64 = 0) {
        self.init(rawValue: index.rawValue + offset)
    }

    /// The id of the lease with this etcd id, which must not be 0.
    package init(etcdID: UInt64) {
        // An etcd id that is too large is hashed into the upper half of the ids.
        let half: UInt64 = Self.limit / 2
        if etcdID < Self.limit {
            self.init(rawValue: etcdID)
        } else {
            self.init(rawValue: half + Self.mix(etcdID) % half)
        }
    }

    /// Rejects a decoded id that is too high.
    func checkLimit() throws(WireError) {
        try checkCount("index", rawValue, limit: Self.highest.rawValue)
    }

    /// What a cluster adds to the index of a grant. A cluster that is founded again starts with the same indexes, and
    /// clients that are still running would otherwise renew each other's leases.
    package static func firstOffset(in cluster: ClusterID) -> UInt64 {
        offsets.lowerBound + mix(cluster.low ^ mix(cluster.high)) % UInt64(offsets.count)
    }

    /// The offset to try next if a client has chosen the id that the grant at `index` would get. The step is large and
    /// varies, so that no run of chosen ids makes a grant slow.
    package static func offset(after offset: UInt64, at index: LogIndex) -> UInt64 {
        offset + 1 + mix(offset ^ mix(index.rawValue)) % 4_096
    }

    /// SplitMix64's finalizer. Stored ids depend on it, so it must never change.
    private static func mix(_ number: UInt64) -> UInt64 {
        let first = (number ^ number >> 30) &* 0xbf58_476d_1ce4_e5b9
        let second = (first ^ first >> 27) &* 0x94d0_49bb_1331_11eb
        return second ^ second >> 31
    }
}
