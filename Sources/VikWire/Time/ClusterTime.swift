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

    @inlinable public static func + (time: Self, duration: ClusterDuration) -> Self {
        Self(rawValue: time.rawValue + duration.milliseconds)
    }

    /// Never earlier than ``start``.
    @inlinable public static func - (time: Self, duration: ClusterDuration) -> Self {
        Self(rawValue: time.rawValue - min(time.rawValue, duration.milliseconds))
    }

    /// Zero if `earlier` is not earlier.
    @inlinable public func duration(since earlier: Self) -> ClusterDuration {
        .milliseconds(rawValue - min(rawValue, earlier.rawValue))
    }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.rawValue == right.rawValue }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}
