import Glibc
import NIOCore
import VikPlatform
import VikWire

/// How a response ends: whether the connection stays open, and whether the body is omitted.
package struct ResponseFraming: Equatable, Sendable {
    package enum Connection: Sendable {
        /// Stays open, as HTTP/1.1 assumes.
        case keep
        /// Stays open, which an HTTP/1.0 client must be told.
        case keepAlive
        case close
    }

    package var connection: Connection
    /// For a HEAD: the head has the length of the body that a GET would get.
    package var omitsBody: Bool

    package init(_ connection: Connection = .keep, omitsBody: Bool = false) {
        self.connection = connection
        self.omitsBody = omitsBody
    }
}

/// A response under construction. It is sent as one buffer.
///
/// NIOHTTP1's encoder would send a head, a body and an end through the whole pipeline, with an array of header fields.
package struct Response {
    var status: HTTPStatus
    var allow: String?
    var location: String?
    var retriesSoon = false
    /// Whether a 401 also offers Basic, for which some clients wait before they send credentials.
    var offersBasic = false
    /// The version of the key, as its entity tag.
    var version: LogIndex?
    /// The cluster's level, for clients that check it before they write.
    var level: Level?
    /// The expiry of the key that was read.
    var expiration: Expiration?
    var content = Content.json
    var extent = Extent.whole
    /// Whether a newline is sent after the body. It is not part of ``body``, which would have to be copied for it.
    var endsWithNewline: Bool = false
    /// The body, as the readable bytes.
    package var body: ByteBuffer

    /// What the body is.
    enum Content {
        case json
        /// JSON with a secret, which nothing may store.
        case secret
        case text
        /// An embedded file, which may be a web page.
        indirect case document(Document)
        /// A raw value, read at this applied index.
        case bytes(LogIndex)
        /// The same, if it is valid JSON and the client has asked for that.
        case jsonValue(LogIndex)
        /// The JSON object of a folder, read at this applied index.
        case folder(LogIndex)
        /// A backup of the state at this index, or log entries that were read at it.
        case backup(LogIndex)
        /// A stream of changes, or of the results of a group, which proxies must not buffer.
        case changes(WatchFormat)
    }

    /// How the client knows where the body ends.
    enum Extent {
        /// By its length.
        case whole
        /// The body follows in chunks.
        case chunked
        /// The body ends when the connection closes, for clients without chunked encoding.
        case untilClose
    }

    /// More than the longest head needs, excluding `Location` and the fields for other origins.
    private static let maxHeadBytes: Int = 768
    private static let locationFieldBytes: Int = 16
    private static let maxCrossOriginBytes: Int = 480
    /// The page needs its own files and this node's API, and nothing else.
    private static let pagePolicy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        + "form-action 'none'; base-uri 'none'; frame-ancestors 'none'"

    init(_ status: HTTPStatus, bodyCapacity: Int = 128, location: String? = nil) {
        self.status = status
        self.location = location
        body = ByteBufferAllocator().buffer(capacity: bodyCapacity)
    }

    init(_ status: HTTPStatus, json: JSONWriter) {
        self.status = status
        body = json.bytes
    }

    /// Whether the body is one JSON object that this node has written: no folder, value, file or stream.
    var isWholeJSON: Bool {
        switch content {
        case .json, .secret: status.hasBody && extent == .whole
        case .text, .document, .bytes, .jsonValue, .folder, .backup, .changes: false
        }
    }

    private var contentLength: Int { body.readableBytes + (endsWithNewline ? 1 : 0) }

    private var isFolder: Bool { if case .folder = content { true } else { false } }

    /// Whether many clients may get this body, and it is too large to be copied for each.
    var hasLargeSharedBody: Bool { body.readableBytes >= GatewayOptions.countedAnswerBytes && isFolder }

    /// Head and body, ready to be sent.
    ///
    /// - Parameter origin: the origin that may read the response.
    func encoded(_ framing: ResponseFraming, _ common: CommonFields, allowing origin: String? = nil) -> ByteBuffer {
        var headBytes = Self.maxHeadBytes
        if let location { headBytes += location.utf8.count + Self.locationFieldBytes }
        if let origin { headBytes += origin.utf8.count + Self.maxCrossOriginBytes }
        return withUnsafeTemporaryAllocation(byteCount: headBytes, alignment: 1) { memory in
            var head = TextWriter(memory)
            writeHead(to: &head, framing, common, allowing: origin)
            let count = head.written.count + (framing.omitsBody ? 0 : contentLength)
            var bytes = ByteBufferAllocator().buffer(capacity: count)
            bytes.writeText(atMost: count) { text in
                text.write(bytes: head.written)
                guard !framing.omitsBody else { return }
                body.withUnsafeReadableBytes { text.write(bytes: $0) }
                if endsWithNewline { text.write("\n") }
            }
            return bytes
        }
    }

    private func writeHead(
        to head: inout TextWriter, _ framing: ResponseFraming, _ common: CommonFields, allowing origin: String?
    ) {
        head.write(status.line)
        if offersBasic { head.write("WWW-Authenticate: Basic realm=\"vikdb\"\r\n") }
        if status.hasBody { writeContentType(to: &head) }
        writeFieldsForCaches(to: &head, common)
        switch framing.connection {
        case .keep: break
        case .keepAlive: head.write("Connection: keep-alive\r\n")
        case .close: head.write("Connection: close\r\n")
        }
        if let level { head.write(string: "Vik-Level: \(level)\r\n") }
        if retriesSoon { head.write("Retry-After: 1\r\n") }
        if let version {
            head.write("ETag: \"")
            head.write(decimal: version.rawValue)
            head.write("\"\r\n")
        }
        if let allow { head.write(string: "Allow: \(allow)\r\n") }
        if let location { head.write(string: "Location: \(location)\r\n") }
        if let origin { writeCrossOriginFields(to: &head, for: origin) }
        if status.hasBody, extent == .whole { head.writeField("Content-Length", UInt64(contentLength)) }
        if status.hasBody, extent == .chunked { head.write("Transfer-Encoding: chunked\r\n") }
        head.write("\r\n")
    }

    private func writeContentType(to head: inout TextWriter) {
        switch content {
        case .json, .secret: head.write("Content-Type: application/json\r\n")
        // Prometheus reads the format version from this header.
        case .text where status == .ok: head.write("Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n")
        case .text: head.write("Content-Type: text/plain; charset=utf-8\r\n")
        case .document(let document):
            head.write(string: "Content-Type: \(document.mediaType)\r\nX-Content-Type-Options: nosniff\r\n")
            head.write(string: "Referrer-Policy: no-referrer\r\nContent-Security-Policy: \(Self.pagePolicy)\r\n")
        case .bytes, .jsonValue, .folder:
            let isJSON: Bool = if case .bytes = content { false } else { true }
            head.write(isJSON ? "Content-Type: application/json\r\n" : "Content-Type: application/octet-stream\r\n")
            // A value may be a web page, which must not run with this server's origin.
            head.write("X-Content-Type-Options: nosniff\r\n")
            head.write("Content-Security-Policy: default-src 'none'; sandbox\r\n")
        case .changes(let format):
            switch format {
            case .events: head.write("Content-Type: text/event-stream\r\n")
            case .objects: head.write("Content-Type: application/x-ndjson\r\n")
            case .elements: head.write("Content-Type: application/json\r\n")
            }
            head.write("X-Accel-Buffering: no\r\n")
        case .backup(let index):
            head.write("Content-Type: application/octet-stream\r\nX-Content-Type-Options: nosniff\r\n")
            head.writeField("Vik-Index", index.rawValue)
        }
    }

    /// A 304 has these fields too, so that a cache updates the ones that it has stored.
    private func writeFieldsForCaches(to head: inout TextWriter, _ common: CommonFields) {
        switch content {
        case .bytes(let index), .jsonValue(let index), .folder(let index):
            if !isFolder { head.write("Vary: Accept\r\n") }
            head.writeField("Vik-Index", index.rawValue)
            writeExpiration(to: &head)
            head.write(bytes: common.rawBytes)
        case .json:
            writeExpiration(to: &head)
            // A 304 cannot update `expires_in` in a stored body.
            if case .after = expiration { return head.write(bytes: common.unstoredBytes) }
            head.write(bytes: common.bytes)
        case .secret: head.write(bytes: common.unstoredBytes)
        case .changes: head.write(bytes: common.rawBytes)
        case .text, .document, .backup: head.write(bytes: common.bytes)
        }
    }

    private func writeExpiration(to head: inout TextWriter) {
        switch expiration {
        case .after(let left): head.writeField("Vik-Expires-In", left.secondsRoundedUp)
        case .withLease(let etcdID): head.writeField("Vik-Lease", LeaseID(etcdID: etcdID).rawValue)
        case .at, nil: break
        }
    }

    /// Lets pages from `origin` read the response and, for a 204, send the preflighted request.
    private func writeCrossOriginFields(to head: inout TextWriter, for origin: String) {
        head.write(string: "Access-Control-Allow-Origin: \(origin)\r\n")
        head.write("Access-Control-Expose-Headers: ETag, Vik-Index, Vik-Expires-In, Vik-Lease\r\nVary: Origin\r\n")
        guard status == .noContent else { return }
        head.write("Access-Control-Allow-Methods: GET, HEAD, PUT, POST, DELETE\r\n")
        head.write("Access-Control-Allow-Headers: Content-Type, If-Match, If-None-Match, Idempotency-Key, ")
        head.write("Idempotency-Since, Last-Event-ID, Authorization\r\n")
        head.write("Access-Control-Max-Age: 600\r\n")
    }
}

extension TextWriter {
    fileprivate mutating func writeField(_ name: StaticString, _ number: UInt64) {
        write(name)
        write(": ")
        write(decimal: number)
        write("\r\n")
    }
}

extension ByteBuffer {
    /// Frames the bytes as a chunk (RFC 9112, 7.1), followed by the terminating chunk if `isLast` is set.
    consuming func asChunk(isLast: Bool) -> ByteBuffer {
        var chunk = ByteBufferAllocator().buffer(capacity: readableBytes + 32)
        if readableBytes > 0 {
            chunk.writeString(String(readableBytes, radix: 16))
            chunk.writeStaticString("\r\n")
            chunk.writeImmutableBuffer(self)
            chunk.writeStaticString("\r\n")
        }
        if isLast { chunk.writeStaticString("0\r\n\r\n") }
        return chunk
    }
}

/// The date format of HTTP (IMF-fixdate, RFC 9110, 5.6.7).
enum HTTPDate {
    /// - Parameter seconds: since 1970.
    static func text(_ seconds: Int) -> String { WallClock.text(ofSecond: seconds, format: "%a, %d %b %Y %T GMT") }
}

/// The header fields shared by all responses within the same second, encoded once.
struct CommonFields {
    private(set) var bytes: [UInt8] = []
    /// The variant for raw values, which also forbids proxies to transform the body.
    private(set) var rawBytes: [UInt8] = []
    /// The variant for responses that caches must not keep.
    private(set) var unstoredBytes: [UInt8] = []
    private var second = Int.min

    init() {
        update()
    }

    mutating func update(to now: Int = time(nil)) {
        guard now != second else { return }
        second = now
        // The next response to the same request may differ.
        let date = "Date: \(HTTPDate.text(now))\r\n"
        bytes = Array("Cache-Control: no-cache\r\n\(date)".utf8)
        rawBytes = Array("Cache-Control: no-cache, no-transform\r\n\(date)".utf8)
        unstoredBytes = Array("Cache-Control: no-store\r\n\(date)".utf8)
    }
}
