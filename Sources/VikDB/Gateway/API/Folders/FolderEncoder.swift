import NIOCore
import VikNetwork
import VikWire

/// All keys of a prefix in one state.
struct FolderObject: Sendable {
    let json: ByteBuffer
    /// A digest of ``json``, so it is equal at every node. It is shaped like a version for ``Preconditions``.
    let tag: LogIndex
    let index: LogIndex
}

/// Writes keys and values as the line that `vikdb watch -state` prints.
struct FolderEncoder: Sendable {
    static let maxKeys: Int = 10_000
    /// Of keys and values.
    static let maxBytes: Int = 8 << 20
    /// A control character takes six bytes.
    private static let maxEncodedBytes: Int = 3 * maxBytes
    private static let advice: String = "read it with /kv/range"

    private static let escapes: [[UInt8]] = (0...UInt8(ascii: "\\")).map { byte in
        let short: [UInt8: String] = [8: "b", 9: "t", 10: "n", 12: "f", 13: "r", 34: "\"", 92: "\\"]
        let long: String = "u00" + String(byte >> 4, radix: 16) + String(byte & 15, radix: 16)
        return Array("\\\(short[byte] ?? long)".utf8)
    }

    private var json = ByteBuffer(staticString: "{")
    private var keyCount: Int = 0
    private var byteCount: Int = 0

    mutating func append(_ items: [RangePage.Item]) throws(HTTPFailure) {
        let bytes = items.reduce(0) { $0 + $1.key.count + $1.value.count }
        keyCount += items.count
        byteCount += bytes
        guard keyCount <= Self.maxKeys else { throw Self.tooLarge("\(Self.maxKeys) keys") }
        guard byteCount <= Self.maxBytes else { throw Self.tooLarge("\(Self.maxBytes >> 20) MiB") }
        let punctuationBytes = 6 * (items.count + 1)
        json.reserveCapacity(minimumWritableBytes: bytes + punctuationBytes)
        for item in items {
            guard Self.isText(item.key) else { throw Self.notText("the key", item.key) }
            guard Self.isText(item.value) else { throw Self.notText("the value of", item.key) }
            if json.readableBytes > 1 { json.writeInteger(UInt8(ascii: ",")) }
            appendString(item.key)
            json.writeInteger(UInt8(ascii: ":"))
            appendString(item.value)
            guard json.readableBytes <= Self.maxEncodedBytes else {
                throw Self.tooLarge("\(Self.maxEncodedBytes >> 20) MiB as JSON")
            }
        }
    }

    mutating func finish(at index: LogIndex) -> FolderObject {
        json.writeStaticString("}\n")
        let digest = json.withUnsafeReadableBytes { SHA256.digest(of: $0) }
        let number: UInt64 = digest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
        // Beyond every real version, and never one of the two that stand for none.
        return FolderObject(json: json, tag: LogIndex(rawValue: number >> 2 | 1 << 62), index: index)
    }

    private mutating func appendString(_ text: [UInt8]) {
        json.writeInteger(UInt8(ascii: "\""))
        text.withUnsafeBytes { bytes in
            var start = 0
            for position in bytes.indices where Self.needsEscape(bytes[position]) {
                json.writeBytes(UnsafeRawBufferPointer(rebasing: bytes[start..<position]))
                json.writeBytes(Self.escapes[Int(bytes[position])])
                start = position + 1
            }
            json.writeBytes(UnsafeRawBufferPointer(rebasing: bytes[start...]))
        }
        json.writeInteger(UInt8(ascii: "\""))
    }

    private static func needsEscape(_ byte: UInt8) -> Bool {
        byte < UInt8(ascii: " ") || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
    }

    private static func isText(_ bytes: [UInt8]) -> Bool {
        do {
            _ = try UTF8Span(validating: bytes.span)
            return true
        } catch {
            return false
        }
    }

    private static func tooLarge(_ limit: String) -> HTTPFailure {
        HTTPFailure(.tooLarge, "the folder has more than \(limit); \(advice)")
    }

    private static func notText(_ part: String, _ key: [UInt8]) -> HTTPFailure {
        HTTPFailure(.conflict, "\(part) \"\(Right.text(of: key))\" is not UTF-8; \(advice)")
    }
}
