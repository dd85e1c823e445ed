import Synchronization

/// The position of an entry in the replicated log. The first entry has index 1; 0 stands for "before the first entry".
///
/// A key's version is an index too: that of the entry that wrote it.
public struct LogIndex: Strideable, Hashable, Sendable, ExpressibleByIntegerLiteral, LosslessStringConvertible {
    public var rawValue: UInt64

    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable public init(integerLiteral value: UInt64) { rawValue = value }

    @inlinable public init?(_ digits: some StringProtocol) {
        guard let value = UInt64(digits) else { return nil }
        rawValue = value
    }

    @inlinable public static var max: Self { Self(rawValue: .max) }

    public var description: String { String(rawValue) }

    @inlinable public func advanced(by count: Int) -> Self { Self(rawValue: rawValue.advanced(by: count)) }
    @inlinable public func distance(to other: Self) -> Int { rawValue.distance(to: other.rawValue) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.rawValue == right.rawValue }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    @inlinable public static func + (index: Self, count: Int) -> Self { Self(rawValue: index.rawValue + UInt64(count)) }
    @inlinable public static func - (index: Self, count: Int) -> Self { Self(rawValue: index.rawValue - UInt64(count)) }
    @inlinable public static func += (index: inout Self, count: Int) { index = index + count }
    @inlinable public static func -= (index: inout Self, count: Int) { index = index - count }

    /// The index `count` entries earlier, or 0.
    @inlinable public func rewound(by count: Int) -> Self {
        Self(rawValue: rawValue - Swift.min(rawValue, UInt64(count)))
    }

    /// How many entries this index is ahead of `other`; 0 if it is behind.
    @inlinable public func entries(after other: Self) -> Int { self - Swift.min(self, other) }

    /// The number of entries after `earlier`, up to and including `later`.
    @inlinable public static func - (later: Self, earlier: Self) -> Int {
        Int(clamping: later.rawValue - earlier.rawValue)
    }
}

extension LogIndex: RawRepresentable, AtomicRepresentable, Codable {}
