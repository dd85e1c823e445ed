import VikWire

/// Durations as clients write and read them: seconds, with up to three decimal places.
package enum Seconds {
    private static let decimalPlaces: Int = 3
    /// These are far beyond every limit, yet safe from overflow.
    private static let maxSeconds: UInt64 = 1 << 40
    private static let maxMilliseconds: Double = 1e15

    /// Returns nil if `text` is not such a number. Extra decimal places are truncated.
    package static func duration(_ text: Span<UInt8>) -> ClusterDuration? {
        let hasExponent = text.indices.contains { text[$0] == UInt8(ascii: "e") || text[$0] == UInt8(ascii: "E") }
        if hasExponent { return duration(ofPower: text) }
        let point = text.firstOffset(of: UInt8(ascii: ".")) ?? text.count
        let fraction = text.extracting(min(point + 1, text.count)..<text.count)
        let endsWithPoint = point < text.count && fraction.isEmpty
        guard point > 0, !endsWithPoint, number(fraction) != nil else { return nil }
        guard let whole = number(text.extracting(..<point)) else { return nil }
        guard var milliseconds = number(fraction.extracting(first: decimalPlaces)) else { return nil }
        guard whole < maxSeconds else { return .max }
        for _ in min(fraction.count, decimalPlaces)..<decimalPlaces { milliseconds *= 10 }
        let total = ClusterDuration.seconds(whole) + .milliseconds(milliseconds)
        // The truncated digits may put the duration over the limit.
        let isTruncated = fraction.indices.contains { $0 >= decimalPlaces && fraction[$0] != UInt8(ascii: "0") }
        return isTruncated && total == WireLimits.lifetimes.upperBound ? .max : total
    }

    /// Some programs write large numbers as `1.0E7`.
    private static func duration(ofPower text: Span<UInt8>) -> ClusterDuration? {
        let seconds = Double(text.withUnsafeBytes { String(decoding: $0, as: UTF8.self) })
        guard let seconds, seconds >= 0 else { return nil }
        return .milliseconds(UInt64(min(seconds * 1_000, maxMilliseconds)))
    }

    private static func number(_ digits: Span<UInt8>) -> UInt64? {
        var number: UInt64 = 0
        for position in digits.indices {
            guard (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(digits[position]) else { return nil }
            // Stop accumulating once the number is far beyond every limit.
            if number < 1 << 56 { number = number * 10 + UInt64(digits[position] - UInt8(ascii: "0")) }
        }
        return number
    }
}
