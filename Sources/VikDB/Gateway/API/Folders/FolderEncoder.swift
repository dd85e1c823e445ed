import NIOCore
import VikWire

/// All keys of a prefix in one state.
struct FolderObject: Sendable {
    let json: ByteBuffer
    /// A digest of ``json``, so it is equal at every node. It is shaped like a version for ``Preconditions``.
    let tag: LogIndex
    let index: LogIndex
}

/// How a folder is written.
enum FolderFormat: Hashable, Sendable {
    /// The line that `vikdb watch -state` prints.
    case object
    /// The list that Prometheus's HTTP service discovery reads, with a target for each key.
    case prometheus
}

/// Writes the keys and values of a folder as JSON.
package struct FolderEncoder: Sendable {
    static let maxKeys: Int = 10_000
    /// Of keys and values.
    static let maxBytes: Int = 8 << 20
    package static let maxEncodedBytes: Int = 3 * maxBytes
    /// For each key.
    private static let punctuationBytes: Int = 6
    private static let advice: String = "read it with /kv/range"

    private let format: FolderFormat
    private var json: ByteBuffer
    private var keyCount: Int = 0
    private var byteCount: Int = 0

    init(_ format: FolderFormat) {
        self.format = format
        json = ByteBuffer(staticString: format == .object ? "{" : "[")
    }

    mutating func append(_ items: [RangePage.Item]) throws(HTTPFailure) {
        let bytes = items.reduce(0) { $0 + $1.key.count + $1.value.count }
        keyCount += items.count
        byteCount += bytes
        guard keyCount <= Self.maxKeys else { throw Self.tooLarge("\(Self.maxKeys) keys") }
        guard byteCount <= Self.maxBytes else { throw Self.tooLarge("\(Self.maxBytes >> 20) MiB") }
        json.reserveCapacity(minimumWritableBytes: bytes + bytes / 8 + Self.punctuationBytes * (items.count + 1))
        for item in items {
            switch format {
            case .object:
                guard Self.isText(item.key) else { throw Self.notText("the key", item.key) }
                guard Self.isText(item.value) else { throw Self.notText("the value of", item.key) }
                append(item.key, item.value)
            case .prometheus: appendTarget(item.key, item.value)
            }
            guard json.readableBytes <= Self.maxEncodedBytes else {
                throw Self.tooLarge("\(Self.maxEncodedBytes >> 20) MiB as JSON")
            }
        }
    }

    mutating func finish(at index: LogIndex) -> FolderObject {
        json.writeStaticString(format == .object ? "}\n" : "]\n")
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

    /// Stands for a value that is no address, so that Prometheus shows its key as down. Neither the name nor the port
    /// can exist, so it contacts nobody.
    private static let invalidTarget: String = "not-an-address.invalid:99999"

    private mutating func appendTarget(_ key: [UInt8], _ value: [UInt8]) {
        let address: HostPort? = Self.address(in: value)
        let folder: [UInt8] = Array(key.prefix(through: key.lastIndex(of: UInt8(ascii: "/"))!))
        func label(_ bytes: [UInt8]) -> String { String(validating: bytes, as: UTF8.self) ?? Right.text(of: bytes) }
        let isFirst: Bool = json.readableBytes == 1
        var writer = JSONWriter(appendingTo: exchange(&json, with: ByteBuffer()))
        writer.resume(afterValue: !isFirst)
        writer.object { group in
            group.field("targets", strings: [address?.description ?? Self.invalidTarget])
            group.object("labels") { labels in
                labels.field("__meta_vikdb_key", label(key))
                labels.field("__meta_vikdb_folder", label(folder))
                if address == nil { labels.field("instance", label(key)) }
            }
        }
        json = writer.bytes
    }

    /// A value that was stored from a file or with `echo` ends with a line break.
    private static func address(in value: [UInt8]) -> HostPort? {
        guard value.count <= 2 * WireLimits.maxAddressBytes else { return nil }
        let words = value.split { " \t\r\n".utf8.contains($0) }
        guard words.count == 1, let address = try? HostPort.parse(String(decoding: words[0], as: UTF8.self)) else {
            return nil
        }
        // Prometheus would scrape its own machine.
        return address.isUnspecified ? nil : address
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
