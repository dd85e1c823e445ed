import NIOCore

/// The lifetime of a key written by a ``Transaction``.
package enum Lifetime: Hashable, Sendable {
    /// Until it is deleted.
    case unlimited
    /// For this long on the cluster's clock.
    case limited(ClusterDuration)
    /// As long as the lease with this id.
    case leased(LeaseID)
    /// Keeps the key's current expiry. From ``Level/safeDefaults`` on, a missing key rejects the transaction, unless
    /// its conditions require the key to be missing.
    case kept

    /// The fields that follow the key of such a put: kind (1), number (8).
    static let byteCount = 9

    private enum Kind: UInt8 {
        case limited = 1
        case leased = 2
        case kept = 3
    }

    func write(into buffer: inout ByteBuffer) {
        switch self {
        case .unlimited: preconditionFailure("a plain put has no encoded lifetime")
        case .limited(let ttl): buffer.writeMultipleIntegers(Kind.limited.rawValue, ttl.milliseconds)
        case .leased(let lease): buffer.writeMultipleIntegers(Kind.leased.rawValue, lease.rawValue)
        case .kept: buffer.writeMultipleIntegers(Kind.kept.rawValue, UInt64(0))
        }
    }

    init(from buffer: inout ByteBuffer) throws(WireError) {
        guard let (kind, number) = buffer.readMultipleIntegers(as: (UInt8, UInt64).self) else {
            throw .truncated("lifetime")
        }
        switch Kind(rawValue: kind) {
        case .limited:
            self = .limited(try WireLimits.checkedTTL(.milliseconds(number)))
        case .leased:
            let lease = LeaseID(rawValue: number)
            try lease.checkLimit()
            self = .leased(lease)
        case .kept:
            guard number == 0 else { throw .invalid("a kept lifetime must have the number 0") }
            self = .kept
        case nil: throw .unknown(field: "lifetime", value: UInt64(kind))
        }
    }
}

/// When a stored key expires.
package enum Expiration: Hashable, Sendable {
    /// Once the cluster's clock is past this.
    case at(ClusterTime)
    /// With the lease that has this etcd id (see ``LeaseID``), which watchers need even after the lease has ended.
    case withLease(UInt64)
    /// After this long. Replaces ``at(_:)`` for recipients that do not know the cluster's clock.
    case after(ClusterDuration)

    /// The id of the lease, if there is one.
    package var lease: LeaseID? { if case .withLease(let etcdID) = self { LeaseID(etcdID: etcdID) } else { nil } }

    /// Makes an absolute expiry relative to the current `time`, for recipients that do not know the cluster's clock.
    package func relative(to time: ClusterTime) -> Expiration {
        if case .at(let end) = self { .after(end.duration(since: time)) } else { self }
    }
}

extension WireLimits {
    /// Lifetimes: from a second to ten years.
    package static let lifetimes: ClosedRange<ClusterDuration> = .seconds(1) ... .seconds(315_360_000)
    /// More milliseconds than any cluster's clock will reach, and few enough to avoid overflow.
    package static let maxTime: UInt64 = 1 << 60

    static func checkedTTL(_ ttl: ClusterDuration) throws(WireError) -> ClusterDuration {
        guard lifetimes.contains(ttl) else {
            throw .tooLarge(field: "lifetime", value: ttl.milliseconds, limit: lifetimes.upperBound.milliseconds)
        }
        return ttl
    }
}
