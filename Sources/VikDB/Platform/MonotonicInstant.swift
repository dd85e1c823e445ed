import NIOCore

/// A reading of a clock that never goes back, such as ``MonotonicClock``. Compare only readings of the same clock.
package struct MonotonicInstant: Comparable, Sendable {
    /// Since an arbitrary moment in the past.
    package let nanoseconds: UInt64

    package init(nanoseconds: UInt64) {
        self.nanoseconds = nanoseconds
    }

    package static var distantPast: Self { Self(nanoseconds: 0) }
    package static var distantFuture: Self { Self(nanoseconds: .max) }

    /// Zero if `earlier` is not earlier.
    package func duration(since earlier: Self) -> TimeAmount { self - min(self, earlier) }

    package static func < (left: Self, right: Self) -> Bool { left.nanoseconds < right.nanoseconds }

    /// `duration` must not be negative.
    package static func + (time: Self, duration: TimeAmount) -> Self {
        Self(nanoseconds: time.nanoseconds + UInt64(duration.nanoseconds))
    }

    package static func - (later: Self, earlier: Self) -> TimeAmount {
        .nanoseconds(Int64(bitPattern: later.nanoseconds &- earlier.nanoseconds))
    }
}
