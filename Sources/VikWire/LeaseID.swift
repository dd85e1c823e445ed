/// How leases get their ids (invariant 48).
///
/// Every id is below 2^53, so that programs that read JSON numbers as doubles get it right. etcd's clients may choose
/// any 64 bits, so a lease also has an *etcd id*, from which its id follows. For most leases the two are equal.
package enum LeaseID {
    private static let limit: UInt64 = 1 << 53
    /// Keeps most generated ids at 14 digits, which is all that Lua prints.
    private static let offsets: Range<UInt64> = 10_000_000_000_000..<90_000_000_000_000

    /// The id of the lease with this etcd id, which must not be 0.
    package static func from(etcdID: UInt64) -> LogIndex {
        LogIndex(rawValue: etcdID < limit ? etcdID : limit / 2 + mix(etcdID) % (limit / 2))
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
