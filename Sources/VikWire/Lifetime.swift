import NIOCore

/// The lifetime of a key written by a ``Transaction``.
package enum Lifetime: Hashable, Sendable {
    /// Until it is deleted.
    case unlimited
    /// For this many milliseconds on the cluster's clock.
    case limited(UInt64)
    /// As long as the lease with this id.
    case leased(LogIndex)
    /// Keeps the key's current expiry, if the key exists.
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
        case .limited(let milliseconds): buffer.writeMultipleIntegers(Kind.limited.rawValue, milliseconds)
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
            try WireLimits.checkLifetime(number)
            self = .limited(number)
        case .leased:
            try checkIndex(LogIndex(rawValue: number))
            self = .leased(LogIndex(rawValue: number))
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
    /// After this many milliseconds. Replaces ``at(_:)`` for recipients that do not know the cluster's clock.
    case after(UInt64)

    /// The id of the lease, if there is one.
    package var lease: LogIndex? { if case .withLease(let etcdID) = self { LeaseID.from(etcdID: etcdID) } else { nil } }

    /// Makes an absolute expiry relative to the current `time`, for recipients that do not know the cluster's clock.
    package func relative(to time: ClusterTime) -> Expiration {
        if case .at(let end) = self { .after(end.milliseconds(since: time)) } else { self }
    }
}

extension WireLimits {
    /// Lifetimes, in milliseconds: from a second to ten years.
    package static let lifetimes: ClosedRange<UInt64> = 1_000...315_360_000_000
    /// Higher than any cluster's clock will reach, and low enough to avoid overflow.
    package static let maxTime: UInt64 = 1 << 60

    static func checkLifetime(_ milliseconds: UInt64) throws(WireError) {
        guard lifetimes.contains(milliseconds) else {
            throw .tooLarge(field: "lifetime", value: milliseconds, limit: lifetimes.upperBound)
        }
    }
}
