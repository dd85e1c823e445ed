import NIOCore
import VikWire

/// Reads the bodies of requests. All its methods throw a 400.
@usableFromInline
package typealias JSONReader = JSONParser<HTTPFailure>

extension HTTPFailure: JSONFailure {}

extension JSONReader {
    /// Larger numbers are clamped to this, which is far above every limit.
    private static var largestNumber: Int { 1_000_000_000 }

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
