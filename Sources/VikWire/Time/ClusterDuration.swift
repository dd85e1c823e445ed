/// A span of time on the cluster's clock, such as a TTL. It is a whole number of milliseconds, and never negative.
public struct ClusterDuration: Comparable, Hashable, Sendable, CustomStringConvertible {
    public let milliseconds: UInt64

    @inlinable init(milliseconds: UInt64) { self.milliseconds = milliseconds }

    @inlinable public static var zero: Self { Self(milliseconds: 0) }
    @inlinable public static var max: Self { Self(milliseconds: .max) }
    @inlinable public static func milliseconds(_ count: UInt64) -> Self { Self(milliseconds: count) }
    /// Traps on overflow, so check a client's number against its limit first.
    @inlinable public static func seconds(_ count: UInt64) -> Self { Self(milliseconds: count * 1_000) }

    /// Rounded down.
    @inlinable public var seconds: UInt64 { milliseconds / 1_000 }
    /// For a remaining time, of which 0 must mean that none is left.
    @inlinable public var secondsRoundedUp: UInt64 { (milliseconds + 999) / 1_000 }

    /// The number of milliseconds, as for a ``ClusterTime``.
    public var description: String { String(milliseconds) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.milliseconds == right.milliseconds }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.milliseconds < right.milliseconds }

    @inlinable public static func + (left: Self, right: Self) -> Self {
        Self(milliseconds: left.milliseconds + right.milliseconds)
    }

    /// Zero if `right` is the longer one.
    @inlinable public static func - (left: Self, right: Self) -> Self {
        Self(milliseconds: left.milliseconds - min(left.milliseconds, right.milliseconds))
    }

    /// Rounds down.
    @inlinable public static func / (duration: Self, divisor: UInt64) -> Self {
        Self(milliseconds: duration.milliseconds / divisor)
    }
}

extension ClusterDuration {
    /// The seconds without a unit, as short as possible: `1.5`, `30`.
    package var secondsText: String {
        var text = "\(seconds)"
        let fraction = milliseconds % 1_000
        guard fraction > 0 else { return text }
        text += "." + String(fraction, width: 3)
        while text.last == "0" { text.removeLast() }
        return text
    }
}
