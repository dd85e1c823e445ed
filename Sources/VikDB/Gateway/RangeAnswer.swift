import NIOCore

/// A parsed `GET /kv/range` response, for commands that read many pages. `vikdb scan` prints 100,000 keys in 0.4 s with
/// this parser, compared with 1.0 s with JSONDecoder.
package struct RangeAnswer {
    package struct Item {
        package var key: [UInt8] = []
        /// Nil if only keys were asked for.
        package var value: [UInt8]?
        package var version: UInt64 = 0
        /// Seconds until the key expires; nil if it never expires or is attached to a lease.
        package var expiresIn: UInt64?
        /// The lease that the key is attached to.
        package var lease: UInt64?
    }

    package private(set) var items: [Item] = []
    /// Set for `count_only` requests.
    package private(set) var count: UInt64 = 0
    /// The path of the next page; nil on the last page.
    package private(set) var nextPath: String?

    /// - Returns: nil if `body` is not a range response.
    package init?(_ body: ByteBuffer) {
        let bytes = body.readableBytesUInt8Span
        var reader = JSONReader(skippingOtherFields: true)
        do throws(HTTPFailure) {
            var seen: UInt8 = 0
            try reader.beginObject(bytes)
            while let field = try reader.nextField(of: ["items", "count", "next_path"], seen: &seen, in: bytes) {
                switch field {
                case 0: try readItems(&reader, bytes)
                case 1: count = try Self.readNumber(&reader, bytes)
                default: nextPath = try reader.readText(bytes)
                }
            }
            try reader.end(bytes)
            guard seen & 0b11 != 0 else { return nil }
        } catch {
            return nil
        }
    }

    private mutating func readItems(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) {
        try reader.beginArray(bytes)
        while try reader.nextElement(after: items.count, in: bytes) {
            var item = Item()
            var seen: UInt8 = 0
            try reader.beginObject(bytes)
            let names: [StaticString] = ["key", "value", "version", "expires_in", "lease"]
            while let field = try reader.nextField(of: names, seen: &seen, in: bytes) {
                switch field {
                case 0: item.key = try Self.readBase64(&reader, bytes)
                case 1: item.value = try Self.readBase64(&reader, bytes)
                case 3: item.expiresIn = try Self.readNumber(&reader, bytes)
                case 4: item.lease = try Self.readNumber(&reader, bytes)
                default: item.version = try Self.readNumber(&reader, bytes)
                }
            }
            guard seen & 0b101 == 0b101 else { throw .malformed("an item has a key and a version") }
            items.append(item)
        }
    }

    private static func readNumber(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) -> UInt64 {
        guard case .number(let number) = try reader.readScalar(bytes) else { throw .malformed("not a number") }
        return number
    }

    private static func readBase64(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) -> [UInt8] {
        let text = bytes.extracting(try reader.readString(bytes).range)
        do throws(Base64.Failure) {
            return try Base64.decode(text, .standard)
        } catch {
            throw .malformed(error.sentence)
        }
    }
}
