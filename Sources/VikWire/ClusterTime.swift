/// A time on the cluster's clock, which only log entries advance. It is unrelated to any machine's clock.
public struct ClusterTime: Comparable, Hashable, Sendable, WireInteger, CustomStringConvertible {
    /// Milliseconds during which leaders have been able to serve.
    public let rawValue: UInt64

    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }

    @inlinable public static var start: Self { Self(rawValue: 0) }
    package static var latest: Self { Self(rawValue: WireLimits.maxTime) }
    package static var latestDeadline: Self { Self(rawValue: 2 * WireLimits.maxTime) }
    @inlinable public static var never: Self { Self(rawValue: .max) }

    public var description: String { String(rawValue) }

    @inlinable public func adding(milliseconds: UInt64) -> Self { Self(rawValue: rawValue + milliseconds) }

    /// Never earlier than ``start``.
    @inlinable public func subtracting(milliseconds: UInt64) -> Self {
        Self(rawValue: rawValue - min(rawValue, milliseconds))
    }

    /// 0 if `earlier` is not earlier.
    @inlinable public func milliseconds(since earlier: Self) -> UInt64 { rawValue - min(rawValue, earlier.rawValue) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.rawValue == right.rawValue }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}
