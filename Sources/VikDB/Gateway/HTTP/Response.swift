import Glibc
import NIOCore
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

/// A response under construction, in one buffer. The body is written first, after some room for the head, which is put
/// in front of it once the length is known.
///
/// NIOHTTP1's encoder would send a head, a body and an end through the whole pipeline, with an array of header fields.
struct Response {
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
    /// The body, as the readable bytes.
    var body: ByteBuffer

    /// What the body is.
    enum Content {
        case json
        /// JSON with a secret, which nothing may store.
        case secret
        case text
        /// An embedded file, which may be a web page.
        case document(Document)
        /// A raw value, read at this applied index.
        case bytes(LogIndex)
        /// A backup of the state at this index, or log entries that were read at it.
        case backup(LogIndex)
        /// A stream of change lines, which proxies must not buffer.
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

    /// The bytes reserved for the head; more than the longest head needs, excluding `Location`.
    private static let headRoom = 768
    /// The page needs its own files and this node's API, and nothing else.
    private static let pagePolicy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        + "form-action 'none'; base-uri 'none'; frame-ancestors 'none'"

    private mutating func prependContentType() {
        switch content {
        case .json, .secret: prepend("Content-Type: application/json\r\n")
        // Prometheus reads the format version from this header.
        case .text where status == .ok: prepend("Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n")
        case .text: prepend("Content-Type: text/plain; charset=utf-8\r\n")
        case .document(let document):
            prepend(
                "Content-Type: \(document.mediaType)\r\nX-Content-Type-Options: nosniff\r\n"
                    + "Referrer-Policy: no-referrer\r\nContent-Security-Policy: \(Self.pagePolicy)\r\n")
        case .bytes:
            // A value may be a web page, which must not run with this server's origin.
            prepend(
                "Content-Type: application/octet-stream\r\nX-Content-Type-Options: nosniff\r\n"
                    + "Content-Security-Policy: default-src 'none'; sandbox\r\n")
        case .changes(let format):
            prepend("X-Accel-Buffering: no\r\n")
            switch format {
            case .events: prepend("Content-Type: text/event-stream\r\n")
            case .objects: prepend("Content-Type: application/x-ndjson\r\n")
            case .elements, .etcd: prepend("Content-Type: application/json\r\n")
            }
        case .backup(let index):
            prepend(
                "Content-Type: application/octet-stream\r\nX-Content-Type-Options: nosniff\r\n"
                    + "Vik-Index: \(index)\r\n")
        }
    }

    /// A 304 has these fields too, so that a cache updates the ones that it has stored.
    private mutating func prependKeyFields(readAt index: LogIndex?) {
        switch expiration {
        case .after(let milliseconds): prepend("Vik-Expires-In: \(Seconds.roundedUp(milliseconds: milliseconds))\r\n")
        case .withLease(let etcdID): prepend("Vik-Lease: \(LeaseID.from(etcdID: etcdID))\r\n")
        case .at, nil: break
        }
        if let index { prepend("Vik-Index: \(index)\r\n") }
    }

    init(_ status: HTTPStatus, bodyCapacity: Int = 128, location: String? = nil) {
        self.status = status
        self.location = location
        let room = Self.headRoom + (location.map { $0.utf8.count + 16 } ?? 0)
        body = ByteBufferAllocator().buffer(capacity: room + bodyCapacity)
        body.moveWriterIndex(forwardBy: room)
        body.moveReaderIndex(forwardBy: room)
    }

    /// Head and body, ready to be sent.
    ///
    /// - Parameter origin: the origin that may read the response.
    consuming func encoded(
        _ framing: ResponseFraming, _ common: CommonFields, allowing origin: String? = nil
    ) -> ByteBuffer {
        let length = body.readableBytes
        if !status.hasBody {
            prepend("\r\n")
        } else {
            switch extent {
            case .whole:
                prepend("\r\n\r\n")
                prepend(String(length))
                prepend("Content-Length: ")
            case .chunked: prepend("Transfer-Encoding: chunked\r\n\r\n")
            case .untilClose: prepend("\r\n")
            }
        }
        if let origin { allow(origin) }
        if let location {
            prepend("\r\n")
            prepend(location)
            prepend("Location: ")
        }
        if let allow {
            prepend("\r\n")
            prepend(allow)
            prepend("Allow: ")
        }
        if let version {
            prepend("\"\r\n")
            prepend(String(version))
            prepend("ETag: \"")
        }
        if retriesSoon { prepend("Retry-After: 1\r\n") }
        if let level { prepend("Vik-Level: \(level)\r\n") }
        switch framing.connection {
        case .keep: break
        case .keepAlive: prepend("Connection: keep-alive\r\n")
        case .close: prepend("Connection: close\r\n")
        }
        switch content {
        case .bytes(let index):
            prepend(common.rawBytes)
            prependKeyFields(readAt: index)
        case .json where expiration != nil:
            // A 304 cannot update `expires_in` in a stored body.
            if case .after = expiration { prepend(common.unstoredBytes) } else { prepend(common.bytes) }
            prependKeyFields(readAt: nil)
        case .secret: prepend(common.unstoredBytes)
        case .changes: prepend(common.rawBytes)
        case .json, .text, .document, .backup: prepend(common.bytes)
        }
        if status.hasBody { prependContentType() }
        if offersBasic { prepend("WWW-Authenticate: Basic realm=\"vikdb\"\r\n") }
        prepend(status.line)
        if framing.omitsBody { body.moveWriterIndex(to: body.writerIndex - length) }
        return body
    }

    /// Lets pages from `origin` read the response and, for a 204, send the preflighted request.
    private mutating func allow(_ origin: String) {
        // Few responses have these fields, so they are not part of `headRoom`.
        let room = 480 + origin.utf8.count
        var moved = ByteBufferAllocator().buffer(capacity: room + body.writerIndex)
        moved.moveWriterIndex(to: room + body.readerIndex)
        moved.moveReaderIndex(to: moved.writerIndex)
        moved.writeImmutableBuffer(body)
        body = moved
        if status == .noContent {
            prepend("Access-Control-Max-Age: 600\r\n")
            prepend(
                "Access-Control-Allow-Headers: Content-Type, If-Match, If-None-Match, Idempotency-Key, "
                    + "Idempotency-Since, Last-Event-ID, Authorization\r\n")
            prepend("Access-Control-Allow-Methods: GET, HEAD, PUT, POST, DELETE\r\n")
        }
        prepend("\r\nAccess-Control-Expose-Headers: ETag, Vik-Index, Vik-Expires-In, Vik-Lease\r\nVary: Origin\r\n")
        prepend(origin)
        prepend("Access-Control-Allow-Origin: ")
    }

    private mutating func prepend(_ text: StaticString) {
        let start = body.readerIndex - text.utf8CodeUnitCount
        _ = body.setStaticString(text, at: start)
        body.moveReaderIndex(to: start)
    }

    private mutating func prepend(_ bytes: [UInt8]) {
        let start = body.readerIndex - bytes.count
        body.setBytes(bytes, at: start)
        body.moveReaderIndex(to: start)
    }

    private mutating func prepend(_ text: String) {
        let start = body.readerIndex - text.utf8.count
        body.setString(text, at: start)
        body.moveReaderIndex(to: start)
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
    private static let days = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    /// - Parameter seconds: since 1970.
    static func text(_ seconds: Int) -> String {
        var time = time_t(seconds)
        var parts = tm()
        gmtime_r(&time, &parts)
        func padded(_ number: Int32) -> String { number < 10 ? "0\(number)" : "\(number)" }
        return "\(days[Int(parts.tm_wday)]), \(padded(parts.tm_mday)) \(months[Int(parts.tm_mon)]) "
            + "\(parts.tm_year + 1_900) \(padded(parts.tm_hour)):\(padded(parts.tm_min)):\(padded(parts.tm_sec)) GMT"
    }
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
