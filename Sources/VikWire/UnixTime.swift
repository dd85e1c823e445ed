/// A time on a machine's wall clock.
package struct UnixTime: Comparable, Hashable, Sendable, CustomStringConvertible {
    /// Since 1970.
    package let seconds: UInt64

    package init(seconds: UInt64) { self.seconds = seconds }

    package var description: String { String(seconds) }

    package static func < (left: Self, right: Self) -> Bool { left.seconds < right.seconds }
}
