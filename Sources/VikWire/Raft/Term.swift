/// A Raft term. Term 0 is the state before the first election.
public struct Term: Comparable, Hashable, Sendable, ExpressibleByIntegerLiteral, CustomStringConvertible {
    public let rawValue: UInt64

    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable public init(integerLiteral value: UInt64) { rawValue = value }

    @inlinable public var next: Self { Self(rawValue: rawValue + 1) }

    public var description: String { String(rawValue) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.rawValue == right.rawValue }
    @inlinable public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

extension Term: RawRepresentable, Codable {}
