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
package struct FolderEncoder: Sendable {
    static let maxKeys: Int = 10_000
    /// Of keys and values.
    static let maxBytes: Int = 8 << 20
    package static let maxEncodedBytes: Int = 3 * maxBytes
    /// For each key.
    private static let punctuationBytes: Int = 6
    private static let advice: String = "read it with /kv/range"

    private var json = ByteBuffer(staticString: "{")
    private var keyCount: Int = 0
    private var byteCount: Int = 0

    mutating func append(_ items: [RangePage.Item]) throws(HTTPFailure) {
        let bytes = items.reduce(0) { $0 + $1.key.count + $1.value.count }
        keyCount += items.count
        byteCount += bytes
        guard keyCount <= Self.maxKeys else { throw Self.tooLarge("\(Self.maxKeys) keys") }
        guard byteCount <= Self.maxBytes else { throw Self.tooLarge("\(Self.maxBytes >> 20) MiB") }
        json.reserveCapacity(minimumWritableBytes: bytes + bytes / 8 + Self.punctuationBytes * (items.count + 1))
        for item in items {
            guard Self.isText(item.key) else { throw Self.notText("the key", item.key) }
            guard Self.isText(item.value) else { throw Self.notText("the value of", item.key) }
            append(item.key, item.value)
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
        let maxBytes = (key.count + value.count) * TextWriter.maxEscapeBytes + Self.punctuationBytes
        json.writeText(atMost: maxBytes) { text in
            if !isFirst { text.write(",") }
            text.write("\"")
            key.withUnsafeBytes { text.write(escaping: $0) }
            text.write("\":\"")
            value.withUnsafeBytes { text.write(escaping: $0) }
            text.write("\"")
        }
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
