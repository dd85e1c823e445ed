/// Bytes as pairs of hexadecimal digits.
@usableFromInline
package enum Hex {
    /// - Parameter value: below 16.
    @inlinable
    package static func digit(_ value: UInt8) -> UInt8 {
        value + (value < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10)
    }

    @inlinable
    package static func value(of digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): digit - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// Inlinable, because `-output hex` calls it for every value from another module.
    @inlinable
    package static func encode(_ bytes: some Collection<UInt8>) -> String {
        String(unsafeUninitializedCapacity: 2 * bytes.count) { text in
            for (position, byte) in bytes.enumerated() {
                text[2 * position] = digit(byte >> 4)
                text[2 * position + 1] = digit(byte & 0xF)
            }
            return 2 * bytes.count
        }
    }

    /// Nil unless the text consists of pairs of digits.
    package static func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
        let digits: [UInt8] = text.compactMap(value)
        guard digits.count == text.count, digits.count.isMultiple(of: 2) else { return nil }
        return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
    }

    /// Writes each byte as `%XX`, unless it is plain.
    package static func percentEncode(_ bytes: some Sequence<UInt8>, isPlain: (UInt8) -> Bool) -> String {
        bytes.map { isPlain($0) ? String(UnicodeScalar($0)) : "%" + encode([$0]).uppercased() }.joined()
    }
}
