import NIOCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A response to `GET /kv/range`.
struct RangeResponse: Decodable {
    var items: [EntryBody]?
    let prefixes: [Data]?
    let count: Int?
    let size: Int?
    let keySize: Int?
    let nextPath: String?

    /// JSONDecoder would take most of the time of a scan, so items in the compact form that nodes write bypass it.
    static func parse(_ body: ByteBuffer) throws(VikError) -> RangeResponse {
        let compact = body.withUnsafeReadableBytes { bytes -> (items: [EntryBody], rest: ByteBuffer)? in
            var scanner = ItemScanner(bytes: bytes)
            guard let items = scanner.items() else { return nil }
            return (items, ByteBuffer(bytes: Array(#"{"items":[]"#.utf8) + bytes[scanner.offset...]))
        }
        guard var page: RangeResponse = (compact?.rest ?? body).decoded() else { throw .unexpectedResponse() }
        if let compact { page.items = compact.items }
        return page
    }
}

/// Reads objects whose fields are Base64 strings and whole numbers, without white space. Its methods return nil for
/// any other JSON.
private struct ItemScanner {
    let bytes: UnsafeRawBufferPointer
    var offset = 0

    mutating func items() -> [EntryBody]? {
        guard skip(#"{"success":true,"items":["#) else { return nil }
        var items: [EntryBody] = []
        while !skip("]") {
            guard items.isEmpty || skip(","), let item = item() else { return nil }
            items.append(item)
        }
        return items
    }

    private mutating func item() -> EntryBody? {
        guard skip(#"{"key":""#), let key = base64() else { return nil }
        var item = EntryBody(key: key)
        if skip(#","value":""#) {
            guard let value = base64() else { return nil }
            item.value = value
        }
        guard skip(#","version":"#), let version = number() else { return nil }
        item.version = version
        if skip(#","created":"#) {
            guard let created = number(), skip(#","writes":"#), let writes = number() else { return nil }
            item.created = created
            item.writes = writes
        }
        if skip(#","expires_in":"#) {
            guard let seconds = number() else { return nil }
            item.expiresIn = seconds
        } else if skip(#","lease":"#) {
            guard let lease = number() else { return nil }
            item.lease = lease
        }
        return skip("}") ? item : nil
    }

    private mutating func skip(_ text: StaticString) -> Bool {
        guard text.withUTF8Buffer({ bytes[offset...].starts(with: $0) }) else { return false }
        offset += text.utf8CodeUnitCount
        return true
    }

    /// Also consumes the closing quote.
    private mutating func base64() -> Data? {
        guard let end = bytes[offset...].firstIndex(of: UInt8(ascii: "\"")) else { return nil }
        defer { offset = end + 1 }
        return Data(base64Encoded: Data(UnsafeRawBufferPointer(rebasing: bytes[offset..<end])))
    }

    private mutating func number() -> UInt64? {
        let digits = bytes[offset...].prefix { UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }
        guard let number = UInt64(String(decoding: digits, as: UTF8.self)) else { return nil }
        offset += digits.count
        return number
    }
}
