import NIOCore
import VikWire

/// A strict pull parser for VikDB's request bodies: known fields whose values are strings, whole numbers, booleans, and
/// arrays. It holds only its position; the bytes are passed to each call.
///
/// The caller determines the nesting, so no depth limit is needed. Most strings are known names or Base64, where
/// invalid UTF-8 and control characters fail as unexpected characters; callers must validate any other strings. All
/// methods throw a 400 that says what was expected where.
///
/// For a PUT of a 256-byte value, JSONDecoder and Data's Base64 take 2.4 us. This reader and ``Base64`` take 0.8 to 1.1
/// us, including encoding the command.
@usableFromInline
package struct JSONReader {
    /// The raw contents of a string, between its quotes.
    @usableFromInline
    package struct StringLiteral: Equatable {
        @usableFromInline package var range: Range<Int>
        @usableFromInline var hasEscapes: Bool
    }

    /// Larger numbers are clamped to this, which is far above every limit.
    private static let largestNumber = 1_000_000_000

    @usableFromInline var offset = 0

    package init() {}

    package mutating func beginObject(_ bytes: Span<UInt8>) throws(HTTPFailure) {
        try expect(UInt8(ascii: "{"), in: bytes)
    }

    /// Reads up to the value of the next field that is not null. A null field counts as left out, because many
    /// languages write null for a value that is not set.
    ///
    /// - Returns: nil after the closing brace.
    @inlinable
    package mutating func nextField<Field>(_ fields: inout FieldSet<Field>, in bytes: Span<UInt8>) throws(HTTPFailure)
        -> Field?
    {
        if fields.isEmpty, peek(bytes) == UInt8(ascii: "}") {
            offset += 1
            return nil
        }
        while true {
            if !fields.isEmpty, try endsList(UInt8(ascii: "}"), in: bytes) { return nil }
            let literal = try readString(bytes)
            try expect(UInt8(ascii: ":"), in: bytes)
            let field = try withText(of: literal, in: bytes) { name throws(HTTPFailure) in
                try fields.insert(named: name)
            }
            guard skipNull(bytes) else { return field }
            fields.markAsNull(field)
        }
    }

    mutating func beginArray(_ bytes: Span<UInt8>) throws(HTTPFailure) {
        try expect(UInt8(ascii: "["), in: bytes)
    }

    /// Whether another element follows the `count` that were read.
    mutating func nextElement(after count: Int, in bytes: Span<UInt8>) throws(HTTPFailure) -> Bool {
        if count == 0 {
            guard peek(bytes) == UInt8(ascii: "]") else { return true }
            offset += 1
            return false
        }
        return try !endsList(UInt8(ascii: "]"), in: bytes)
    }

    @usableFromInline
    package mutating func readString(_ bytes: Span<UInt8>) throws(HTTPFailure) -> StringLiteral {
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
    private static func skipPlainText(_ bytes: Span<UInt8>, from start: Int) -> Int {
        let quote = bytes.firstOffset(of: UInt8(ascii: "\""), from: start) ?? bytes.count
        return bytes.extracting(..<quote).firstOffset(of: UInt8(ascii: "\\"), from: start) ?? quote
    }

    /// Reads a whole number of any length, clamped to `largestNumber`.
    mutating func readNumber(_ bytes: Span<UInt8>) throws(HTTPFailure) -> Int {
        var number = 0
        var digits = 0
        _ = peek(bytes)
        while offset < bytes.count, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(bytes[offset]) {
            // JSON allows no digit after a leading zero.
            guard digits == 0 || number > 0 else { break }
            number = min(number * 10 + Int(bytes[offset] - UInt8(ascii: "0")), Self.largestNumber)
            digits += 1
            offset += 1
        }
        guard digits > 0 else { throw unexpected("a whole number", in: bytes) }
        return number
    }

    /// Consumes all characters that can occur in a number, including a fraction or exponent, and returns their range.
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
    package enum Scalar {
        case string(StringLiteral)
        case number(UInt64)
        case boolean(Bool)
    }

    package mutating func readScalar(_ bytes: Span<UInt8>) throws(HTTPFailure) -> Scalar {
        switch peek(bytes) {
        case UInt8(ascii: "\""): return .string(try readString(bytes))
        case UInt8(ascii: "t"), UInt8(ascii: "f"): return .boolean(try readBoolean(bytes))
        default: break
        }
        let start = offset
        while offset < bytes.count, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(bytes[offset]) { offset += 1 }
        let digits = String(copying: bytes.extracting(start..<offset))
        guard let number = UInt64(digits), String(number) == digits else {
            offset = start
            throw unexpected("a string, a whole number below 2^64, true or false", in: bytes)
        }
        skipZeros(bytes)
        return .number(number)
    }

    /// Consumes a fraction that has only zeros, because some programs write whole numbers as `812.0`.
    private mutating func skipZeros(_ bytes: Span<UInt8>) {
        guard offset < bytes.count, bytes[offset] == UInt8(ascii: ".") else { return }
        var end = offset + 1
        while end < bytes.count, bytes[end] == UInt8(ascii: "0") { end += 1 }
        let hasZeros = end > offset + 1
        let hasOtherDigits = end < bytes.count && (UInt8(ascii: "1")...UInt8(ascii: "9")).contains(bytes[end])
        if hasZeros, !hasOtherDigits { offset = end }
    }

    /// Reads a string and resolves its escapes.
    package mutating func readText(_ bytes: Span<UInt8>) throws(HTTPFailure) -> String {
        try withText(of: try readString(bytes), in: bytes) { String(copying: $0) }
    }

    mutating func readBoolean(_ bytes: Span<UInt8>) throws(HTTPFailure) -> Bool {
        _ = peek(bytes)
        let rest = bytes.extracting(offset..<bytes.count)
        for (text, value) in [("true", true), ("false", false)] as [(StaticString, Bool)] where rest.hasPrefix(text) {
            offset += text.utf8CodeUnitCount
            return value
        }
        throw unexpected("true or false", in: bytes)
    }

    /// Consumes `null` if it comes next.
    @usableFromInline
    package mutating func skipNull(_ bytes: Span<UInt8>) -> Bool {
        guard peek(bytes) == UInt8(ascii: "n"), bytes.extracting(offset..<bytes.count).hasPrefix("null") else {
            return false
        }
        offset += 4
        return true
    }

    /// Only whitespace may follow the object.
    package mutating func end(_ bytes: Span<UInt8>) throws(HTTPFailure) {
        guard peek(bytes) == nil else { throw unexpected("nothing after the object", in: bytes) }
    }

    /// Calls `body` with the text of a string, copied only if it has escapes.
    ///
    /// - Throws: a 400 for an invalid JSON escape, or any error from `body`.
    @inlinable
    package func withText<Result>(
        of literal: StringLiteral, in bytes: Span<UInt8>, _ body: (Span<UInt8>) throws(HTTPFailure) -> Result
    ) throws(HTTPFailure) -> Result {
        guard literal.hasEscapes else { return try body(bytes.extracting(literal.range)) }
        let text = try unescaped(literal, bytes)
        return try body(text.span)
    }

    /// The bytes of a string with its escapes resolved. Non-ASCII escapes become UTF-8.
    @usableFromInline
    func unescaped(_ literal: StringLiteral, _ bytes: Span<UInt8>) throws(HTTPFailure) -> [UInt8] {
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
    private func unicodeEscape(
        at offset: inout Int, before end: Int, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> Unicode.Scalar {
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

    private func codeUnit(
        at offset: inout Int, before end: Int, _ bytes: Span<UInt8>
    ) throws(HTTPFailure) -> UInt16 {
        var unit: UInt16 = 0
        for digitOffset in offset..<offset + 4 {
            guard digitOffset < end, let digit = PercentDecoding.hexValue(bytes[digitOffset]) else {
                throw Self.failure("expected four hexadecimal digits at offset \(offset)", at: offset, in: bytes)
            }
            unit = unit << 4 | UInt16(digit)
        }
        offset += 4
        return unit
    }

    /// Consumes what follows an element. Returns true if that is `closing`, and false if it is a comma.
    @usableFromInline
    mutating func endsList(_ closing: UInt8, in bytes: Span<UInt8>) throws(HTTPFailure) -> Bool {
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

    @usableFromInline
    mutating func expect(_ byte: UInt8, in bytes: Span<UInt8>) throws(HTTPFailure) {
        guard peek(bytes) == byte else { throw unexpected("\"\(Unicode.Scalar(byte))\"", in: bytes) }
        offset += 1
    }

    /// Skips white space, and returns the next byte without consuming it.
    @usableFromInline
    package mutating func peek(_ bytes: Span<UInt8>) -> UInt8? {
        while offset < bytes.count {
            switch bytes[offset] {
            case UInt8(ascii: " "), UInt8(ascii: "\n"), UInt8(ascii: "\r"), UInt8(ascii: "\t"): offset += 1
            default: return bytes[offset]
            }
        }
        return nil
    }

    private func unexpected(_ expected: String, in bytes: Span<UInt8>) -> HTTPFailure {
        let position = offset < bytes.count ? "at offset \(offset)" : "where the body ends"
        return Self.failure("the JSON body is invalid: expected \(expected) \(position)", at: offset, in: bytes)
    }

    /// A 400 that also names the field at `offset`, if there is one.
    static func failure(_ message: String, at offset: Int, in bytes: Span<UInt8>) -> HTTPFailure {
        let path = JSONPath(endOf: bytes.extracting(first: offset)).text
        return .malformed(path.isEmpty ? message : "\(message), in \(path)")
    }
}

/// The decoded keys or values of one request, concatenated in one array to avoid an allocation per item.
package struct ByteStrings {
    package private(set) var bytes: [UInt8] = []
    private var ends: [Int] = []

    package init() {}

    package var count: Int { ends.count }

    package subscript(position: Int) -> ArraySlice<UInt8> {
        let start = position == 0 ? 0 : ends[position - 1]
        return bytes[start..<ends[position]]
    }

    package mutating func append(_ string: [UInt8]) {
        bytes += string
        ends.append(bytes.count)
    }

    /// Appends the bytes of a JSON string of standard Base64. `name` is the string's name in messages.
    ///
    /// - Throws: a 400 if it is not Base64, a 413 if it has more bytes than `limit`.
    package mutating func append(
        _ literal: JSONReader.StringLiteral, _ reader: JSONReader, _ body: Span<UInt8>, _ limit: GatewayLimits.Limit,
        name: @autoclosure () -> String
    ) throws(HTTPFailure) {
        try reader.withBase64(literal, in: body, limit, name: name()) { text, count throws(Base64.Failure) in
            // Otherwise it would write to the storage that all empty arrays of the process share.
            guard count > 0 else { return }
            // An attempt that failed at a line break has left its first bytes.
            bytes.removeLast(bytes.count - (ends.last ?? 0))
            try bytes.append(addingCapacity: count) { output throws(Base64.Failure) in
                try Base64.decode(text, .standard, into: &output)
            }
        }
        ends.append(bytes.count)
    }
}

extension JSONReader {
    /// Calls `decode` with a standard Base64 string and its decoded length, `count`. If that fails and the string has
    /// line breaks, it is called again without them.
    ///
    /// - Throws: a 400 if it is not Base64, a 413 if it has more bytes than `limit`. Strings that are far too long are
    ///   rejected before anything is allocated for them.
    func withBase64(
        _ literal: StringLiteral, in bytes: Span<UInt8>, _ limit: GatewayLimits.Limit, name: @autoclosure () -> String,
        decode: (_ text: Span<UInt8>, _ count: Int) throws(Base64.Failure) -> Void
    ) throws(HTTPFailure) {
        try withText(of: literal, in: bytes) { text throws(HTTPFailure) in
            do throws(HTTPFailure) {
                try Self.decodeLine(text, limit, name: name, decode)
            } catch {
                guard let line = Base64.unwrapped(text) else { throw error }
                try Self.decodeLine(line.span, limit, name: name, decode)
            }
        }
    }

    private static func decodeLine(
        _ text: Span<UInt8>, _ limit: GatewayLimits.Limit, name: () -> String,
        _ decode: (_ text: Span<UInt8>, _ count: Int) throws(Base64.Failure) -> Void
    ) throws(HTTPFailure) {
        // Four characters encode three bytes, and padding subtracts at most two.
        let estimate = text.count / 4 * 3
        guard estimate <= limit.value + 2 else { throw .tooLarge("\(name()) is about \(estimate) bytes", limit) }
        let count: Int
        do throws(Base64.Failure) {
            count = try Base64.decodedCount(text)
            try decode(text, count)
        } catch {
            throw .malformed("\(name()) is not standard Base64: \(error.sentence)")
        }
        guard count <= limit.value else { throw .tooLarge("\(name()) is \(count) bytes", limit) }
    }
}

/// Converts request bodies into input for the node. Each feature adds its own functions, which throw a 400 for a body
/// that is malformed, and a 413 for one that exceeds a limit.
package enum RequestBody {
    static func rejectEmpty(_ body: Span<UInt8>, expected: String) throws(HTTPFailure) {
        guard body.isEmpty else { return }
        throw .malformed("the body is empty, expected \(expected)")
    }
}
