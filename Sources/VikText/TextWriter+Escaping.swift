extension TextWriter {
    /// What one control character becomes.
    package static let maxEscapeBytes: Int = 6

    /// Writes UTF-8 as the contents of a JSON string.
    package mutating func write(escaping text: UnsafeRawBufferPointer) {
        var start = 0
        while start < text.count {
            let end = Self.nextEscape(in: text, from: start)
            write(bytes: UnsafeRawBufferPointer(rebasing: text[start..<end]))
            if end < text.count { writeEscape(for: text[end]) }
            start = end + 1
        }
    }

    /// The position of the next byte that needs an escape, or the end. Tests eight bytes at a time.
    private static func nextEscape(in text: UnsafeRawBufferPointer, from start: Int) -> Int {
        let space = UInt8(ascii: " ")
        let quote = UInt8(ascii: "\"")
        let backslash = UInt8(ascii: "\\")
        var position = start
        while text.count - position >= 8 {
            let word = text.loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian
            let marks = word.marks(below: space) | word.marks(equalTo: quote) | word.marks(equalTo: backslash)
            if marks != 0 { return position + marks.trailingZeroBitCount / 8 }
            position += 8
        }
        return text[position...].firstIndex { $0 < space || $0 == quote || $0 == backslash } ?? text.count
    }

    /// Copies printable ASCII other than a backslash, eight bytes at a time. There must be room for eight more.
    ///
    /// - Returns: the position of the first byte that was not copied, which near the end may be a printable one.
    package mutating func writePrintable(_ text: UnsafeRawBufferPointer, from start: Int) -> Int {
        var position: Int = start
        while text.count - position >= 8 {
            let word: UInt64 = text.loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian
            let marks: UInt64 =
                word.marks(below: UInt8(ascii: " ")) | word.marks(above: UInt8(ascii: "~"))
                | word.marks(equalTo: UInt8(ascii: "\\"))
            let count: Int = marks.trailingZeroBitCount / 8
            write(first: count, bytesOf: word)
            position += count
            if marks != 0 { break }
        }
        return position
    }

    private mutating func writeEscape(for byte: UInt8) {
        switch Unicode.Scalar(byte) {
        case "\"": write(#"\""#)
        case "\\": write(#"\\"#)
        case "\n": write(#"\n"#)
        case "\r": write(#"\r"#)
        case "\t": write(#"\t"#)
        case "\u{8}": write(#"\b"#)
        case "\u{c}": write(#"\f"#)
        default:
            write(byte < 16 ? #"\u000"# : #"\u00"#)
            write(string: String(byte, radix: 16))
        }
    }
}

/// A mark is the high bit of a byte that matches. Only the lowest is certain, because a carry may set later ones.
extension UInt64 {
    private static let lowBits: UInt64 = 0x0101_0101_0101_0101

    fileprivate func marks(below byte: UInt8) -> UInt64 {
        (self &- Self.lowBits &* UInt64(byte)) & ~self & (Self.lowBits << 7)
    }

    /// - Parameter byte: below 128.
    fileprivate func marks(above byte: UInt8) -> UInt64 {
        ((self &+ Self.lowBits &* UInt64(127 - byte)) | self) & (Self.lowBits << 7)
    }

    fileprivate func marks(equalTo byte: UInt8) -> UInt64 { (self ^ (Self.lowBits &* UInt64(byte))).marks(below: 1) }
}
