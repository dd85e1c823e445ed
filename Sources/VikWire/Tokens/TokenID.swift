/// The identity of a token: the index of the entry that created it. A name that is deleted and created again gets a new
/// id, and therefore none of the old token's leases or idempotency keys.
///
/// 0 stands for "no valid token".
public struct TokenID: Hashable, Sendable, WireInteger, ExpressibleByIntegerLiteral, CustomStringConvertible {
    public let rawValue: UInt64

    @inlinable public init(rawValue: UInt64) { self.rawValue = rawValue }
    @inlinable public init(integerLiteral value: UInt64) { rawValue = value }
    @inlinable public init(createdAt index: LogIndex) { rawValue = index.rawValue }

    /// The id of every node's root token. No stored token has it, because the first entry is a configuration.
    @inlinable public static var root: Self { Self(rawValue: 1) }

    /// Whether this is the id of a token that an entry created, rather than 0 or ``root``.
    @inlinable public var isStored: Bool { rawValue > Self.root.rawValue }

    /// The entry that created the token, if it ``isStored``.
    @inlinable public var createdAt: LogIndex { LogIndex(rawValue: rawValue) }

    /// Whether a token can have this id. Decoders reject all others.
    package var isValid: Bool { 1...WireLimits.maxIndex.rawValue ~= rawValue }

    public var description: String { String(rawValue) }

    @inlinable public static func == (left: Self, right: Self) -> Bool { left.rawValue == right.rawValue }
}
