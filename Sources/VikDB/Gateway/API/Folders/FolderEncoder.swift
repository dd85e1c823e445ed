import NIOCore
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
    /// For each key.
    private static let punctuationBytes: Int = 6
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
        json.reserveCapacity(minimumWritableBytes: bytes + Self.punctuationBytes * (items.count + 1))
        for item in items {
            if Self.isPlain(item.key), Self.isPlain(item.value) {
                append(item.key, item.value)
            } else {
                guard let key = Self.escaped(item.key) else { throw Self.notText("the key", item.key) }
                guard let value = Self.escaped(item.value) else { throw Self.notText("the value of", item.key) }
                append(key, value)
            }
            guard json.readableBytes <= Self.maxEncodedBytes else {
                throw Self.tooLarge("\(Self.maxEncodedBytes >> 20) MiB as JSON")
            }
        }
    }

    mutating func finish(at index: LogIndex) -> FolderObject {
        json.writeStaticString("}\n")
        let number = json.withUnsafeReadableBytes(Hash64.hash)
        // Beyond every real version, and never one of the two that stand for none.
        return FolderObject(json: json, tag: LogIndex(rawValue: number >> 2 | 1 << 62), index: index)
    }

    private mutating func append(_ key: [UInt8], _ value: [UInt8]) {
        let isFirst = json.readableBytes == 1
        json.writeText(atMost: key.count + value.count + Self.punctuationBytes) { text in
            if !isFirst { text.write(",") }
            text.write("\"")
            text.write(bytes: key)
            text.write("\":\"")
            text.write(bytes: value)
            text.write("\"")
        }
    }

    /// Whether it is ASCII that needs no escapes. The loop has no branch, so that it is vectorized.
    private static func isPlain(_ text: [UInt8]) -> Bool {
        text.withUnsafeBufferPointer { bytes in
            var marks: UInt8 = 0
            for position in 0..<bytes.count {
                let byte = bytes[position]
                marks |= byte &- 0x20 >= 0x60 ? 1 : 0
                marks |= byte == UInt8(ascii: "\"") ? 1 : 0
                marks |= byte == UInt8(ascii: "\\") ? 1 : 0
            }
            return marks == 0
        }
    }

    /// Nil unless it is UTF-8.
    private static func escaped(_ text: [UInt8]) -> [UInt8]? {
        guard isText(text) else { return nil }
        var result: [UInt8] = []
        result.reserveCapacity(text.count + text.count / 4)
        text.withUnsafeBufferPointer { bytes in
            var start = 0
            for position in 0..<bytes.count where needsEscape(bytes[position]) {
                result += UnsafeBufferPointer(rebasing: bytes[start..<position])
                result += escapes[Int(bytes[position])]
                start = position + 1
            }
            result += UnsafeBufferPointer(rebasing: bytes[start...])
        }
        return result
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
