/// How a user of ``JSONParser`` reports a text that it cannot read.
@usableFromInline
package protocol JSONFailure: Error {
    static func malformed(_ message: String) -> Self
    /// - Parameter offset: nil at the end of the text.
    static func message(expecting expected: String, at offset: Int?) -> String
}

extension JSONFailure {
    @usableFromInline
    package static func message(expecting expected: String, at offset: Int?) -> String {
        "the JSON body is invalid: expected \(expected) \(offset.map { "at offset \($0)" } ?? "where the body ends")"
    }
}

/// A strict pull parser for VikDB's requests and responses: known fields whose values are strings, whole numbers,
/// booleans, objects and arrays. It holds only its position; the bytes are passed to each call.
///
/// The caller determines the nesting, so no depth limit is needed. Most strings are known names or Base64, where
/// invalid UTF-8 and control characters fail as unexpected characters; callers must validate any other strings. Every
/// failure says what was expected where.
///
/// For a PUT of a 256-byte value, JSONDecoder and Data's Base64 take 2.4 us. This parser and ``Base64`` take 0.8 to 1.1
/// us, including encoding the command. It is inlinable, because its users are in other modules.
@usableFromInline
package struct JSONParser<Failure: JSONFailure> {
    /// The raw contents of a string, between its quotes.
    @usableFromInline
    package struct StringLiteral: Equatable {
        @usableFromInline package var range: Range<Int>
        @usableFromInline var hasEscapes: Bool

        @inlinable
        package init(range: Range<Int>, hasEscapes: Bool) {
            self.range = range
            self.hasEscapes = hasEscapes
        }
    }

    @usableFromInline package var offset: Int = 0

    @inlinable
    package init() {}

    @inlinable
    package mutating func beginObject(_ bytes: Span<UInt8>) throws(Failure) {
        try expect(UInt8(ascii: "{"), in: bytes)
    }

    @inlinable
    package mutating func beginArray(_ bytes: Span<UInt8>) throws(Failure) {
        try expect(UInt8(ascii: "["), in: bytes)
    }

    /// Whether another element follows the `count` that were read.
    @inlinable
    package mutating func nextElement(after count: Int, in bytes: Span<UInt8>) throws(Failure) -> Bool {
        if count == 0 {
            guard peek(bytes) == UInt8(ascii: "]") else { return true }
            offset += 1
            return false
        }
        return try !endsList(UInt8(ascii: "]"), in: bytes)
    }

    @inlinable
    package mutating func readString(_ bytes: Span<UInt8>) throws(Failure) -> StringLiteral {
        guard peek(bytes) == UInt8(ascii: "\"") else { throw unexpected("a string", in: bytes) }
        offset += 1
        let start = offset
        var hasEscapes = false
        offset = Self.skipPlainText(bytes, from: offset)
        while offset < bytes.count {
            switch bytes[offset] {
            case UInt8(ascii: "\""):
                offset += 1
                return StringLiteral(range: start..<offset - 1, hasEscapes: hasEscapes)
            case UInt8(ascii: "\\"):
                hasEscapes = true
                offset += 2
            default:
                offset += 1
            }
        }
        offset = bytes.count
        throw unexpected("the end of a string", in: bytes)
    }

    /// Skips to the next quote or backslash.
    @inlinable
    static func skipPlainText(_ bytes: Span<UInt8>, from start: Int) -> Int {
        let quote = bytes.firstOffset(of: UInt8(ascii: "\""), from: start) ?? bytes.count
        return bytes.extracting(..<quote).firstOffset(of: UInt8(ascii: "\\"), from: start) ?? quote
    }

    /// Consumes all characters that can occur in a number, including a fraction or exponent, and returns their range.
    @inlinable
    package mutating func readDigits(_ bytes: Span<UInt8>) -> Range<Int> {
        _ = peek(bytes)
        let start = offset
        while offset < bytes.count {
            switch bytes[offset] {
            case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: "-"), UInt8(ascii: "+"),
                UInt8(ascii: "e"), UInt8(ascii: "E"):
                offset += 1
            default: return start..<offset
            }
        }
        return start..<offset
    }

    /// A string, a whole number or a boolean.
    @usableFromInline
    package enum Scalar {
        case string(StringLiteral)
        case number(UInt64)
        case boolean(Bool)
    }

    @inlinable
    package mutating func readScalar(_ bytes: Span<UInt8>) throws(Failure) -> Scalar {
        switch peek(bytes) {
        case UInt8(ascii: "\""): return .string(try readString(bytes))
        case UInt8(ascii: "t"), UInt8(ascii: "f"): return .boolean(try readBoolean(bytes))
        default: break
        }
        let start = offset
        var digits: UInt128 = 0
        while offset < bytes.count, digits <= UInt128(UInt64.max) {
            let digit: UInt8 = bytes[offset] &- UInt8(ascii: "0")
            guard digit < 10 else { break }
            digits = 10 &* digits &+ UInt128(digit)
            offset += 1
        }
        // JSON allows no digit after a leading zero.
        guard offset > start, let number = UInt64(exactly: digits),
            offset == start + 1 || bytes[start] != UInt8(ascii: "0")
        else {
            offset = start
            throw unexpected("a string, a whole number below 2^64, true or false", in: bytes)
        }
        skipZeros(bytes)
        return .number(number)
    }

    /// Consumes a fraction that has only zeros, because some programs write whole numbers as `812.0`.
    @inlinable
    mutating func skipZeros(_ bytes: Span<UInt8>) {
        guard offset < bytes.count, bytes[offset] == UInt8(ascii: ".") else { return }
        var end = offset + 1
        while end < bytes.count, bytes[end] == UInt8(ascii: "0") { end += 1 }
        let hasZeros = end > offset + 1
        let hasOtherDigits = end < bytes.count && (UInt8(ascii: "1")...UInt8(ascii: "9")).contains(bytes[end])
        if hasZeros, !hasOtherDigits { offset = end }
    }

    /// Reads a string and resolves its escapes.
    @inlinable
    package mutating func readText(_ bytes: Span<UInt8>) throws(Failure) -> String {
        try withText(of: try readString(bytes), in: bytes) { String(copying: $0) }
    }

    @inlinable
    package mutating func readBoolean(_ bytes: Span<UInt8>) throws(Failure) -> Bool {
        _ = peek(bytes)
        let rest = bytes.extracting(offset..<bytes.count)
        for (text, value) in [("true", true), ("false", false)] as [(StaticString, Bool)] where rest.hasPrefix(text) {
            offset += text.utf8CodeUnitCount
            return value
        }
        throw unexpected("true or false", in: bytes)
    }

    /// Consumes `null` if it comes next.
    @inlinable
    package mutating func skipNull(_ bytes: Span<UInt8>) -> Bool {
        guard peek(bytes) == UInt8(ascii: "n"), bytes.extracting(offset..<bytes.count).hasPrefix("null") else {
            return false
        }
        offset += 4
        return true
    }

    /// Consumes a value of any kind. Of an object or array, it checks only that the brackets balance.
    @inlinable
    package mutating func skipValue(_ bytes: Span<UInt8>) throws(Failure) {
        var depth: Int = 0
        while let byte = peek(bytes) {
            switch Unicode.Scalar(byte) {
            case "\"": _ = try readString(bytes)
            case "," where depth == 0, "}" where depth == 0, "]" where depth == 0: return
            case let mark:
                if mark == "{" || mark == "[" { depth += 1 }
                if mark == "}" || mark == "]" { depth -= 1 }
                offset += 1
            }
        }
    }

    /// Only whitespace may follow the object.
    @inlinable
    package mutating func end(_ bytes: Span<UInt8>) throws(Failure) {
        guard peek(bytes) == nil else { throw unexpected("nothing after the object", in: bytes) }
    }

    /// Calls `body` with the text of a string, copied only if it has escapes.
    ///
    /// - Throws: for an invalid JSON escape, or any error from `body`.
    @inlinable
    package func withText<Result>(
        of literal: StringLiteral, in bytes: Span<UInt8>, _ body: (Span<UInt8>) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        guard literal.hasEscapes else { return try body(bytes.extracting(literal.range)) }
        return try unescaped(literal, bytes).withSpan(body)
    }

    /// The bytes of a string with its escapes resolved. Non-ASCII escapes become UTF-8.
    @inlinable
    package func unescaped(_ literal: StringLiteral, _ bytes: Span<UInt8>) throws(Failure) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(literal.range.count)
        var offset = literal.range.lowerBound
        while offset < literal.range.upperBound {
            guard bytes[offset] == UInt8(ascii: "\\") else {
                text.append(bytes[offset])
                offset += 1
                continue
            }
            let escape = bytes[offset + 1]
            offset += 2
            switch escape {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): text.append(escape)
            case UInt8(ascii: "b"): text.append(0x08)
            case UInt8(ascii: "f"): text.append(0x0C)
            case UInt8(ascii: "n"): text.append(0x0A)
            case UInt8(ascii: "r"): text.append(0x0D)
            case UInt8(ascii: "t"): text.append(0x09)
            case UInt8(ascii: "u"):
                let scalar = try unicodeEscape(at: &offset, before: literal.range.upperBound, bytes)
                text.append(contentsOf: UTF8.encode(scalar)!)
            default:
                throw Self.failure("unknown escape at offset \(offset - 2)", at: offset - 2, in: bytes)
            }
        }
        return text
    }

    /// Decodes an escape whose `\u` has been read: one UTF-16 code unit, or a surrogate pair.
    @inlinable
    func unicodeEscape(
        at offset: inout Int, before end: Int, _ bytes: Span<UInt8>
    ) throws(Failure) -> Unicode.Scalar {
        let start = offset - 2
        let first = try codeUnit(at: &offset, before: end, bytes)
        if let scalar = Unicode.Scalar(first) { return scalar }
        guard UTF16.isLeadSurrogate(first), offset + 2 <= end, bytes[offset] == UInt8(ascii: "\\"),
            bytes[offset + 1] == UInt8(ascii: "u")
        else { throw Self.failure("the escape at offset \(start) is half of a surrogate pair", at: start, in: bytes) }
        offset += 2
        let second = try codeUnit(at: &offset, before: end, bytes)
        guard UTF16.isTrailSurrogate(second) else {
            throw Self.failure("the escape at offset \(start) is half of a surrogate pair", at: start, in: bytes)
        }
        return Unicode.Scalar(0x10000 + (UInt32(first & 0x3FF) << 10 | UInt32(second & 0x3FF)))!
    }

    @inlinable
    func codeUnit(
        at offset: inout Int, before end: Int, _ bytes: Span<UInt8>
    ) throws(Failure) -> UInt16 {
        var unit: UInt16 = 0
        for digitOffset in offset..<offset + 4 {
            guard digitOffset < end, let digit = Hex.value(of: bytes[digitOffset]) else {
                throw Self.failure("expected four hexadecimal digits at offset \(offset)", at: offset, in: bytes)
            }
            unit = unit << 4 | UInt16(digit)
        }
        offset += 4
        return unit
    }

    /// Consumes what follows an element. Returns true if that is `closing`, and false if it is a comma.
    @inlinable
    package mutating func endsList(_ closing: UInt8, in bytes: Span<UInt8>) throws(Failure) -> Bool {
        switch peek(bytes) {
        case closing:
            offset += 1
            return true
        case UInt8(ascii: ","):
            offset += 1
            return false
        default:
            throw unexpected("\",\" or \"\(Unicode.Scalar(closing))\"", in: bytes)
        }
    }

    @inlinable
    package mutating func expect(_ byte: UInt8, in bytes: Span<UInt8>) throws(Failure) {
        guard peek(bytes) == byte else { throw unexpected("\"\(Unicode.Scalar(byte))\"", in: bytes) }
        offset += 1
    }

    /// Skips white space, and returns the next byte without consuming it.
    @inlinable
    package mutating func peek(_ bytes: Span<UInt8>) -> UInt8? {
        while offset < bytes.count {
            switch bytes[offset] {
            case UInt8(ascii: " "), UInt8(ascii: "\n"), UInt8(ascii: "\r"), UInt8(ascii: "\t"): offset += 1
            default: return bytes[offset]
            }
        }
        return nil
    }

    @usableFromInline
    package func unexpected(_ expected: String, in bytes: Span<UInt8>) -> Failure {
        let message: String = Failure.message(expecting: expected, at: offset < bytes.count ? offset : nil)
        return Self.failure(message, at: offset, in: bytes)
    }

    /// A failure that also names the field at `offset`, if there is one.
    @usableFromInline
    package static func failure(_ message: String, at offset: Int, in bytes: Span<UInt8>) -> Failure {
        let path = JSONPath(endOf: bytes.extracting(first: offset)).text
        return .malformed(path.isEmpty ? message : "\(message), in \(path)")
    }
}
