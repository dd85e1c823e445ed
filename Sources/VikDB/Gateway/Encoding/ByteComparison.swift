import VikWire

/// Comparing bytes with names known at build time, without creating Strings.
extension Span<UInt8> {
    func isEqual(to name: StaticString) -> Bool {
        count == name.utf8CodeUnitCount && hasPrefix(name)
    }

    func hasPrefix(_ prefix: [UInt8]) -> Bool {
        guard count >= prefix.count else { return false }
        for offset in prefix.indices where self[offset] != prefix[offset] { return false }
        return true
    }

    /// - Parameter lowercase: ASCII in lower case.
    func isEqualIgnoringCase(_ lowercase: StaticString) -> Bool {
        guard count == lowercase.utf8CodeUnitCount else { return false }
        return lowercase.withUTF8Buffer { lowercase in
            for offset in 0..<lowercase.count {
                let isUpper = self[offset] >= UInt8(ascii: "A") && self[offset] <= UInt8(ascii: "Z")
                guard self[offset] | (isUpper ? 0x20 : 0) == lowercase[offset] else { return false }
            }
            return true
        }
    }

    /// - Parameter lowercase: ASCII in lower case.
    func containsIgnoringCase(_ lowercase: StaticString) -> Bool {
        let length = lowercase.utf8CodeUnitCount
        guard count >= length else { return false }
        for start in 0...count - length
        where extracting(start..<start + length).isEqualIgnoringCase(lowercase) {
            return true
        }
        return false
    }

    /// The range of offsets that excludes leading and trailing spaces and tabs.
    func trimmed() -> Range<Int> {
        var range = 0..<count
        while let first = range.first, Self.isSpace(self[first]) { range.removeFirst() }
        while let last = range.last, Self.isSpace(self[last]) { range.removeLast() }
        return range
    }

    private static func isSpace(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t")
    }
}
