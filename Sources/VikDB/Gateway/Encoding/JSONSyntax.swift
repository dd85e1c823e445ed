import VikWire

/// Checks a whole text against the grammar of JSON (RFC 8259), which ``JSONParser`` does only for known shapes. It
/// takes one pass and no recursion, however deeply the text is nested.
package struct JSONSyntax {
    private struct Invalid: JSONFailure {
        static func malformed(_ message: String) -> Invalid { Invalid() }
    }

    private var parser = JSONParser<Invalid>()
    /// The brackets that are still to come.
    private var closings: [UInt8] = []

    package static func isValid(_ text: Span<UInt8>) -> Bool {
        var syntax = JSONSyntax()
        return (try? UTF8Span(validating: text)) != nil && syntax.readDocument(text)
    }

    private mutating func readDocument(_ text: Span<UInt8>) -> Bool {
        repeat {
            if closings.last == UInt8(ascii: "}") {
                guard readString(text), take(":", text) else { return false }
            }
            if let first = parser.peek(text), first == UInt8(ascii: "{") || first == UInt8(ascii: "[") {
                parser.offset += 1
                let closing: Unicode.Scalar = first == UInt8(ascii: "{") ? "}" : "]"
                guard take(closing, text) else {
                    closings.append(UInt8(ascii: closing))
                    continue
                }
            } else if !readScalar(text) {
                return false
            }
            while let closing = closings.last, !take(",", text) {
                guard take(Unicode.Scalar(closing), text) else { return false }
                closings.removeLast()
            }
        } while !closings.isEmpty
        return parser.peek(text) == nil
    }

    private mutating func readScalar(_ text: Span<UInt8>) -> Bool {
        if parser.peek(text) == UInt8(ascii: "\"") { return readString(text) }
        return takeWord("true", text) || takeWord("false", text) || takeWord("null", text) || readNumber(text)
    }

    private mutating func readString(_ text: Span<UInt8>) -> Bool {
        guard take("\"", text) else { return false }
        while let byte = next(text, where: { $0 >= UInt8(ascii: " ") }) {
            if byte == UInt8(ascii: "\"") { return true }
            guard byte == UInt8(ascii: "\\"), next(text, where: #""\/bfnrt"#.utf8.contains) == nil else { continue }
            guard takeWord("u", text) else { return false }
            for _ in 0..<4 where next(text, where: { Hex.value(of: $0) != nil }) == nil { return false }
        }
        return false
    }

    private mutating func readNumber(_ text: Span<UInt8>) -> Bool {
        _ = takeWord("-", text)
        guard takeWord("0", text) || readDigits(text) else { return false }
        if takeWord(".", text), !readDigits(text) { return false }
        guard takeWord("e", text) || takeWord("E", text) else { return true }
        _ = takeWord("+", text) || takeWord("-", text)
        return readDigits(text)
    }

    private mutating func readDigits(_ text: Span<UInt8>) -> Bool {
        let start: Int = parser.offset
        while next(text, where: { $0 &- UInt8(ascii: "0") < 10 }) != nil {}
        return parser.offset > start
    }

    /// Consumes this punctuation, if it comes next after any white space.
    private mutating func take(_ mark: Unicode.Scalar, _ text: Span<UInt8>) -> Bool {
        guard parser.peek(text) == UInt8(ascii: mark) else { return false }
        parser.offset += 1
        return true
    }

    private mutating func takeWord(_ word: StaticString, _ text: Span<UInt8>) -> Bool {
        guard text.extracting(parser.offset...).hasPrefix(word) else { return false }
        parser.offset += word.utf8CodeUnitCount
        return true
    }

    private mutating func next(_ text: Span<UInt8>, where isWanted: (UInt8) -> Bool) -> UInt8? {
        guard parser.offset < text.count, isWanted(text[parser.offset]) else { return nil }
        parser.offset += 1
        return text[parser.offset - 1]
    }
}
