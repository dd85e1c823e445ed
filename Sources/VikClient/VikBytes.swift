#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A type that can be used as a key or a value. Strings are stored as UTF-8, without normalization.
public protocol VikBytesConvertible: Sendable {
    var vikBytes: VikBytes { get }
}

/// A key or a value: a sequence of bytes that prints as text and can be compared with a string literal.
public struct VikBytes: Hashable, Sendable, ExpressibleByStringInterpolation, CustomStringConvertible {
    public var data: Data

    public init(_ bytes: some Sequence<UInt8>) { data = Data(bytes) }
    /// Makes no copy. That is not safe for a caller's data, which may borrow its memory or be a slice.
    init(decoded data: Data) { self.data = data }
    public init(stringLiteral text: String) { self.init(text.utf8) }

    /// Hashes all bytes. `Data` hashes only the first 80, which keys in one deep folder share.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(data.count)
        data.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    /// Nil if the bytes are not valid UTF-8.
    public var string: String? { data.withUnsafeBytes { String(validating: $0, as: UTF8.self) } }

    /// The bytes as text, with invalid UTF-8 replaced by `�`.
    public var description: String { String(decoding: data, as: UTF8.self) }

    /// Safe for a line of a log.
    var quoted: String { description.debugDescription }

    /// Encodes a value as JSON. Keys are sorted, so that equal values have equal bytes.
    public init(json value: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        data = try encoder.encode(value)
    }

    /// Decodes the bytes as JSON.
    public func json<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        try JSONDecoder().decode(type, from: data)
    }
}

extension VikBytes: VikBytesConvertible {
    public var vikBytes: VikBytes { self }
}

extension String: VikBytesConvertible {
    public var vikBytes: VikBytes { VikBytes(utf8) }
}

extension Substring: VikBytesConvertible {
    public var vikBytes: VikBytes { VikBytes(utf8) }
}

extension [UInt8]: VikBytesConvertible {
    public var vikBytes: VikBytes { VikBytes(self) }
}

extension Data: VikBytesConvertible {
    public var vikBytes: VikBytes { VikBytes(self) }
}

extension VikBytesConvertible {
    /// Base64 that needs no escaping in a path or a query.
    package var urlSafeBase64: String {
        var digits = [UInt8](vikBytes.data.base64EncodedData())
        while digits.last == UInt8(ascii: "=") { digits.removeLast() }
        for index in digits.indices {
            if digits[index] == UInt8(ascii: "+") { digits[index] = UInt8(ascii: "-") }
            if digits[index] == UInt8(ascii: "/") { digits[index] = UInt8(ascii: "_") }
        }
        return String(decoding: digits, as: UTF8.self)
    }
}
