import NIOCore

/// A reading of a clock that never goes back, such as ``MonotonicClock``. Compare only readings of the same clock.
public struct MonotonicInstant: Comparable, Sendable {
    /// Since an arbitrary moment in the past.
    public let nanoseconds: UInt64

    @inlinable public init(nanoseconds: UInt64) {
        self.nanoseconds = nanoseconds
    }

    @inlinable public static var distantPast: Self { Self(nanoseconds: 0) }
    @inlinable public static var distantFuture: Self { Self(nanoseconds: .max) }

    /// Zero if `earlier` is not earlier.
    @inlinable public func duration(since earlier: Self) -> TimeAmount { self - min(self, earlier) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.nanoseconds == right.nanoseconds }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.nanoseconds < right.nanoseconds }

    /// `duration` must not be negative.
    @inlinable public static func + (time: Self, duration: TimeAmount) -> Self {
        Self(nanoseconds: time.nanoseconds + UInt64(duration.nanoseconds))
    }

    @inlinable public static func - (later: Self, earlier: Self) -> TimeAmount {
        .nanoseconds(Int64(bitPattern: later.nanoseconds &- earlier.nanoseconds))
    }
}
