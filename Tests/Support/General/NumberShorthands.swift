import VikWire

// Tests compute indexes, terms and times from loop counters and parsed numbers. The product's code must be explicit.

extension LogIndex {
    package init(_ number: some BinaryInteger) { self.init(rawValue: UInt64(number)) }

    package static func % (index: Self, divisor: UInt64) -> UInt64 { index.rawValue % divisor }

    package static func random(in range: ClosedRange<Self>, using random: inout some RandomNumberGenerator) -> Self {
        Self(rawValue: .random(in: range.lowerBound.rawValue...range.upperBound.rawValue, using: &random))
    }
}

extension Term: Strideable {
    package init(_ number: some BinaryInteger) { self.init(rawValue: UInt64(number)) }

    package static var max: Self { Self(rawValue: .max) }
    package static func + (term: Self, count: Int) -> Self { Self(rawValue: term.rawValue + UInt64(count)) }
    package static func - (term: Self, count: Int) -> Self { Self(rawValue: term.rawValue - UInt64(count)) }
    package static func += (term: inout Self, count: Int) { term = term + count }

    public func advanced(by count: Int) -> Self { Self(rawValue: rawValue.advanced(by: count)) }
    public func distance(to other: Self) -> Int { rawValue.distance(to: other.rawValue) }
}

extension TokenID {
    package init(_ number: some BinaryInteger) { self.init(rawValue: UInt64(number)) }
}

extension BinaryInteger {
    package init(_ number: some WireInteger<UInt64>) { self.init(number.rawValue) }
}

extension ClusterTime: ExpressibleByIntegerLiteral {
    public init(integerLiteral milliseconds: UInt64) { self.init(rawValue: milliseconds) }
}

extension ClusterDuration {
    package static func random(in range: ClosedRange<Self>, using random: inout some RandomNumberGenerator) -> Self {
        .milliseconds(.random(in: range.lowerBound.milliseconds...range.upperBound.milliseconds, using: &random))
    }
}

extension UnixTime: ExpressibleByIntegerLiteral {
    package init(integerLiteral seconds: UInt64) { self.init(seconds: seconds) }
}
