import NIOCore
import VikWire

/// Reads a protocol buffer message in its JSON form, as leniently as etcd does: names in either spelling, numbers in
/// quotes or not, enums by name or number, and both Base64 alphabets with line breaks. Unknown fields and nulls are
/// skipped.
struct ProtoJSONReader {
    /// Enough for ten nested transactions.
    private static let maxDepth = 32
    /// Fields and array elements in one body: several times what the largest transaction needs.
    private static let maxElements = 50_000
    private static let maxNameBytes = 32

    /// Methods take the span of a copy, because a span of `self` would rule out advancing ``json``.
    private let body: ByteBuffer
    private var json = JSONReader()
    private var depth = 0
    private var elements = 0

    /// Reads a whole body. An empty one is a message without fields.
    static func read<Message>(
        _ body: ByteBuffer, _ read: (inout ProtoJSONReader) throws(HTTPFailure) -> Message
    ) throws(HTTPFailure) -> Message {
        var start = JSONReader()
        let isBlank = start.peek(body.readableBytesUInt8Span) == nil
        let body = isBlank ? ByteBuffer(staticString: "{}") : body
        var reader = ProtoJSONReader(body: body)
        let message = try read(&reader)
        guard !reader.hasMessage() else { throw .etcdUnsupported("several messages in one request to this route") }
        try reader.json.end(body.readableBytesUInt8Span)
        return message
    }

    /// Whether another message follows.
    mutating func hasMessage() -> Bool { peek() == UInt8(ascii: "{") }

    /// Calls `field` with the name of each field in snake case. It reads the value, or calls ``skip()``.
    mutating func object(
        _ field: (String, inout ProtoJSONReader) throws(HTTPFailure) -> Void
    ) throws(HTTPFailure) {
        try list(from: "{", to: "}") { [body] reader throws(HTTPFailure) in
            let name = try reader.name()
            if !reader.json.skipNull(body.readableBytesUInt8Span) { try field(name, &reader) }
        }
    }

    mutating func array(_ element: (inout ProtoJSONReader) throws(HTTPFailure) -> Void) throws(HTTPFailure) {
        try list(from: "[", to: "]", element)
    }

    private mutating func list(
        from opening: Unicode.Scalar, to closing: Unicode.Scalar,
        _ element: (inout ProtoJSONReader) throws(HTTPFailure) -> Void
    ) throws(HTTPFailure) {
        guard depth < Self.maxDepth else { throw .malformed("the JSON is nested more than \(Self.maxDepth) deep") }
        let body = body
        depth += 1
        defer { depth -= 1 }
        try json.expect(UInt8(ascii: opening), in: body.readableBytesUInt8Span)
        guard peek() != UInt8(ascii: closing) else {
            return try json.expect(UInt8(ascii: closing), in: body.readableBytesUInt8Span)
        }
        repeat {
            elements += 1
            guard elements <= Self.maxElements else {
                throw .malformed("the JSON has more than \(Self.maxElements) values")
            }
            try element(&self)
        } while try !json.endsList(UInt8(ascii: closing), in: body.readableBytesUInt8Span)
    }

    /// Reads a field's name and its colon. Returns the name in snake case: `rangeEnd` as `range_end`, `TTL` as `ttl`.
    private mutating func name() throws(HTTPFailure) -> String {
        let body = body
        let bytes = body.readableBytesUInt8Span
        let literal = try json.readString(bytes)
        try json.expect(UInt8(ascii: ":"), in: bytes)
        return try json.withText(of: literal, in: bytes) { text in
            let text = text.extracting(first: Self.maxNameBytes)
            func isCapital(_ offset: Int) -> Bool { UInt8(ascii: "A")...UInt8(ascii: "Z") ~= text[offset] }
            guard text.indices.contains(where: isCapital) else { return String(copying: text) }
            var name = ""
            for offset in text.indices {
                let beginsWord = offset > 0 && isCapital(offset) && !isCapital(offset - 1)
                if beginsWord { name += "_" }
                let lowercase: UInt8 = isCapital(offset) ? text[offset] | 0x20 : text[offset]
                name.unicodeScalars.append(Unicode.Scalar(lowercase))
            }
            return name
        }
    }

    /// - Throws: a 413 if there are more than `limit` bytes.
    mutating func bytes(_ name: String, _ limit: GatewayLimits.Limit) throws(HTTPFailure) -> [UInt8] {
        let body = body
        let bytes = body.readableBytesUInt8Span
        return try json.withText(of: try json.readString(bytes), in: bytes) { text throws(HTTPFailure) in
            if let decoded = try? Self.decode(text, name, limit) { return decoded }
            // Perl and Ruby wrap lines by default.
            let digits = text.withUnsafeBufferPointer {
                $0.filter { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: "\r") }
            }
            return try Self.decode(digits.span, name, limit)
        }
    }

    private static func decode(
        _ text: Span<UInt8>, _ name: String, _ limit: GatewayLimits.Limit
    ) throws(HTTPFailure) -> [UInt8] {
        if let count = try? Base64.decodedCount(text), count > limit.value {
            throw .tooLarge("\"\(name)\" is \(count) bytes", limit)
        }
        return try ClientBase64.decode(text) { reason in .malformed("\"\(name)\" is not Base64: \(reason)") }
    }

    mutating func integer(_ name: String) throws(HTTPFailure) -> Int64 {
        guard let number = Self.integer(try word()) else { throw .malformed("\"\(name)\" is not a 64-bit integer") }
        return number
    }

    /// Lua writes large numbers with an exponent.
    private static func integer(_ text: String) -> Int64? {
        if let number = Int64(text) { return number }
        // From 2^53 on, a Double may have been rounded.
        guard let number = Double(text), abs(number) < 0x1p53 else { return nil }
        return Int64(exactly: number)
    }

    /// Reads an enum by name or by number. The raw values must be etcd's names, in the order of etcd's numbers.
    mutating func enumeration<Value: CaseIterable & RawRepresentable<String>>(
        _ name: String, of _: Value.Type
    ) throws(HTTPFailure) -> Value {
        let values = Array(Value.allCases)
        let names = values.map(\.rawValue)
        let text = try word()
        guard let position = names.firstIndex(of: text) ?? Int(text), names.indices.contains(position) else {
            throw .malformed("\"\(name)\" is unknown, expected \(names.joined(separator: ", "))")
        }
        return values[position]
    }

    mutating func boolean() throws(HTTPFailure) -> Bool {
        let body = body
        return try json.readBoolean(body.readableBytesUInt8Span)
    }

    /// A string, or the digits of a number.
    mutating func word() throws(HTTPFailure) -> String {
        let isString = peek() == UInt8(ascii: "\"")
        let body = body
        let bytes = body.readableBytesUInt8Span
        return isString ? try json.readText(bytes) : String(copying: bytes.extracting(json.readDigits(bytes)))
    }

    mutating func skip() throws(HTTPFailure) {
        switch peek() {
        case UInt8(ascii: "{"): try object { _, reader throws(HTTPFailure) in try reader.skip() }
        case UInt8(ascii: "["): try array { reader throws(HTTPFailure) in try reader.skip() }
        case UInt8(ascii: "t"), UInt8(ascii: "f"): _ = try boolean()
        default:
            let body = body
            let bytes = body.readableBytesUInt8Span
            if json.skipNull(bytes) { return }
            let digits = json.readDigits(bytes)
            if digits.isEmpty { _ = try json.readString(bytes) }
        }
    }

    private mutating func peek() -> UInt8? {
        let body = body
        return json.peek(body.readableBytesUInt8Span)
    }
}
