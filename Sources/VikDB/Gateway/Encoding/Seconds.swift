import VikWire

/// Durations as clients write and read them: seconds, with up to three decimal places.
package enum Seconds {
    /// Returns nil if `text` is not such a number. Extra decimal places are truncated.
    static func milliseconds(_ text: Span<UInt8>) -> UInt64? {
        if text.indices.contains(where: { text[$0] | 0x20 == UInt8(ascii: "e") }) { return milliseconds(ofPower: text) }
        let point = text.firstOffset(of: UInt8(ascii: ".")) ?? text.count
        let fraction = text.extracting(min(point + 1, text.count)..<text.count)
        guard point > 0, point == text.count || !fraction.isEmpty, let whole = number(text.extracting(..<point)),
            number(fraction) != nil, let digits = number(fraction.extracting(first: 3))
        else { return nil }
        let scale: [UInt64] = [0, 100, 10, 1]
        guard whole < 1 << 40 else { return .max }
        let milliseconds = 1_000 * whole + digits * scale[min(fraction.count, 3)]
        // The truncated digits may put the duration over the limit.
        let isMore = fraction.indices.contains { $0 >= 3 && fraction[$0] != UInt8(ascii: "0") }
        return isMore && milliseconds == WireLimits.lifetimes.upperBound ? .max : milliseconds
    }

    /// Some programs write large numbers as `1.0E7`.
    private static func milliseconds(ofPower text: Span<UInt8>) -> UInt64? {
        let seconds = Double(text.withUnsafeBytes { String(decoding: $0, as: UTF8.self) })
        guard let seconds, seconds >= 0 else { return nil }
        return UInt64(min(seconds * 1_000, 1e15))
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

    /// As short as possible: `1.5`, `30`.
    package static func text(ofMilliseconds milliseconds: UInt64) -> String {
        var text = "\(milliseconds / 1_000)"
        guard milliseconds % 1_000 > 0 else { return text }
        text += "." + String(milliseconds % 1_000, width: 3)
        while text.last == "0" { text.removeLast() }
        return text
    }

    /// The remaining time in whole seconds, rounded up so that 0 means no time is left.
    static func roundedUp(milliseconds: UInt64) -> UInt64 { (milliseconds + 999) / 1_000 }
}
