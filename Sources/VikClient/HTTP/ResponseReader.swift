import NIOCore
import VikText

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// An object of a response that carries bulk data, for which `JSONDecoder` would take most of the time.
package protocol ResponseObject {
    init()

    /// Reads the value of a field, or skips it, since later releases may add fields.
    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError)
}

extension ResponseObject {
    package init(parsing body: ByteBuffer) throws(VikError) {
        self = try body.withUnsafeReadableBytes { bytes in
            Result { () throws(VikError) in try ResponseReader.read(bytes.assumingMemoryBound(to: UInt8.self)) }
        }.get()
    }
}

/// The name of the field that is being read, for a `switch`. Making and comparing strings would take longer than
/// reading most values. It points into the response, so it must not be stored.
package struct FieldName {
    fileprivate let bytes: UnsafeBufferPointer<UInt8>

    @inline(__always)
    package static func ~= (pattern: StaticString, name: FieldName) -> Bool {
        name.bytes.count == pattern.utf8CodeUnitCount && name.bytes.span.hasPrefix(pattern)
    }
}

/// Reads the values of one JSON text.
package struct ResponseReader {
    private struct Malformed: JSONFailure {
        static func malformed(_ message: String) -> Malformed { Malformed() }
    }

    /// No response of a node comes near it, and it bounds the recursion.
    private static let maxDepth: Int = 8

    private let bytes: UnsafeBufferPointer<UInt8>
    private var parser = JSONParser<Malformed>()
    private var depth: Int = 0

    fileprivate static func read<Object: ResponseObject>(_ bytes: UnsafeBufferPointer<UInt8>) throws(VikError) -> Object
    {
        var json = ResponseReader(bytes: bytes)
        let object: Object = try json.object()
        try json.parse { parser, bytes throws(Malformed) in try parser.end(bytes) }
        return object
    }

    private mutating func parse<Value>(
        _ step: (inout JSONParser<Malformed>, Span<UInt8>) throws(Malformed) -> Value
    ) throws(VikError) -> Value {
        let bytes: UnsafeBufferPointer<UInt8> = bytes
        do {
            return try step(&parser, bytes.span)
        } catch {
            throw .unexpectedResponse()
        }
    }

    /// A field that is null counts as left out.
    package mutating func object<Object: ResponseObject>() throws(VikError) -> Object {
        guard depth < Self.maxDepth else { throw .unexpectedResponse() }
        depth += 1
        defer { depth -= 1 }
        var object = Object()
        var isFirst: Bool = true
        while let (name, isNull) = try nextField(isFirst: isFirst) {
            if !isNull { try object.read(name, from: &self) }
            isFirst = false
        }
        return object
    }

    private mutating func nextField(isFirst: Bool) throws(VikError) -> (name: FieldName, isNull: Bool)? {
        let text: UnsafeBufferPointer<UInt8> = bytes
        return try parse { parser, bytes throws(Malformed) in
            let closing = UInt8(ascii: "}")
            if isFirst { try parser.beginObject(bytes) }
            if !isFirst || parser.peek(bytes) == closing, try parser.endsList(closing, in: bytes) { return nil }
            let name = FieldName(bytes: UnsafeBufferPointer(rebasing: text[try parser.readString(bytes).range]))
            try parser.expect(UInt8(ascii: ":"), in: bytes)
            return (name, parser.skipNull(bytes))
        }
    }

    package mutating func array<Element>(
        _ element: (inout Self) throws(VikError) -> Element
    ) throws(VikError) -> [Element] {
        try parse { parser, bytes throws(Malformed) in try parser.beginArray(bytes) }
        var elements: [Element] = []
        while try hasElement(after: elements.count) { elements.append(try element(&self)) }
        return elements
    }

    private mutating func hasElement(after count: Int) throws(VikError) -> Bool {
        try parse { parser, bytes throws(Malformed) in try parser.nextElement(after: count, in: bytes) }
    }

    mutating func objects<Object: ResponseObject>() throws(VikError) -> [Object] {
        try array { json throws(VikError) in try json.object() }
    }

    package mutating func text() throws(VikError) -> String {
        try parse { parser, bytes throws(Malformed) in try parser.readText(bytes) }
    }

    package mutating func base64() throws(VikError) -> Data {
        try parse { parser, bytes throws(Malformed) in
            try parser.withText(of: try parser.readString(bytes), in: bytes) { text throws(Malformed) in
                guard let data = try? Data(base64: text) else { throw Malformed() }
                return data
            }
        }
    }

    package mutating func number<Number: BinaryInteger>() throws(VikError) -> Number {
        try parse { parser, bytes throws(Malformed) in
            let isNegative: Bool = parser.peek(bytes) == UInt8(ascii: "-")
            if isNegative { try parser.expect(UInt8(ascii: "-"), in: bytes) }
            guard case .number(let magnitude) = try parser.readScalar(bytes),
                let number = isNegative ? Number(exactly: -Int128(magnitude)) : Number(exactly: magnitude)
            else { throw Malformed() }
            return number
        }
    }

    mutating func boolean() throws(VikError) -> Bool {
        try parse { parser, bytes throws(Malformed) in try parser.readBoolean(bytes) }
    }

    /// The position in the text, for a part that is passed on as it is.
    var offset: Int { parser.offset }

    package mutating func skip() throws(VikError) {
        try parse { parser, bytes throws(Malformed) in try parser.skipValue(bytes) }
    }
}

extension Data {
    /// Foundation's decoder would need a copy of the text.
    fileprivate init(base64 text: Span<UInt8>) throws {
        self.init(count: try Base64.decodedCount(text))
        try withUnsafeMutableBytes { (memory: UnsafeMutableRawBufferPointer) in
            let buffer: UnsafeMutableBufferPointer<UInt8> = memory.assumingMemoryBound(to: UInt8.self)
            var output = OutputSpan(buffer: buffer, initializedCount: 0)
            try Base64.decode(text, .standard, into: &output)
            _ = output.finalize(for: buffer)
        }
    }
}
