import NIOCore
import VikWire

/// The messages of `/v3/watch`. Clients parse each HTTP chunk as one JSON text, and a message may span many parts. So
/// this encoder frames the chunks itself, and measures a message before it begins.
///
/// A header's revision says up to where the stream is complete, since clients resume after it.
struct EtcdWatchEncoder: ChangeEncoder {
    private static let eventsEnd: StaticString = "]}}\n"

    private let options: EtcdWatchOptions
    /// Its revision is the node's applied index.
    private let node: EtcdHeader
    private let isChunked: Bool
    /// The watch that the next message is for.
    var watchID: Int64 = 0
    var writesPrevious = false
    private(set) var bytes = ByteBuffer()

    init(_ options: EtcdWatchOptions, _ node: EtcdHeader, isChunked: Bool? = nil) {
        self.options = options
        self.node = node
        self.isChunked = isChunked ?? options.isChunked
    }

    /// Replies to the request's messages.
    mutating func begin(at current: LogIndex) {
        for reply in options.replies {
            switch reply {
            case .created(let id, let start):
                write(to: id, at: start == 0 ? current : min(current, start - 1), #","created":true"#)
            case .rejected(let reason):
                write(to: -1, at: current, #","created":true,"canceled":true,"cancel_reason":"\#(reason)""#)
            case .canceled(let id): write(to: id, at: current, #","canceled":true"#)
            case .compacted(let id, let revision):
                write(to: id, at: current, #","canceled":true,"compact_revision":"\#(revision)""#)
            }
        }
    }

    mutating func progress(at revision: LogIndex) {
        // A client would resume from a revision before the start that it asked for.
        for watch in options.watches where watch.reportsProgress && revision + 1 >= watch.startRevision {
            write(to: watch.id, at: revision, "")
        }
    }

    /// Writes the last messages of a stream.
    mutating func end(_ reason: WatchEnd, at revision: LogIndex, failure: HTTPFailure?) {
        if reason == .gone {
            // Clients watch from there next. The oldest entry could be gone by then, and the next one cannot.
            for watch in options.watches {
                write(to: watch.id, at: revision, #","canceled":true,"compact_revision":"\#(node.revision + 1)""#)
            }
        } else if reason == .forbidden {
            // The first two make clients authenticate again.
            switch failure?.translated.code {
            case .unauthenticated: writeError(.unauthenticated, "invalid auth token", status: 401, "Unauthorized")
            case .invalidArgument: writeError(.invalidArgument, "user name is empty", status: 400, "Bad Request")
            default: writeError(.permissionDenied, "permission denied", status: 403, "Forbidden")
            }
        } else {
            let message = reason == .closing ? "server stopped" : "no leader"
            writeError(.unavailable, message, status: 503, "Service Unavailable")
        }
        if isChunked { bytes.writeStaticString("0\r\n\r\n") }
    }

    private mutating func writeError(_ code: EtcdCode, _ message: String, status: Int, _ statusText: String) {
        let codes = #""code":\#(code.rawValue),"grpc_code":\#(code.rawValue)"#
        let http = #""http_code":\#(status),"http_status":"\#(statusText)""#
        write(ByteBuffer(string: #"{"error":{\#(codes),\#(http),"message":"etcdserver: \#(message)"}}"# + "\n"))
    }

    private func result(at revision: LogIndex, _ rest: String) -> ByteBuffer {
        var (message, header) = (ByteBuffer(staticString: #"{"result":"#), node)
        header.revision = revision
        header.open(&message)
        if watchID != 0 { message.writeString(#","watch_id":"\#(watchID)""#) }
        message.writeString(rest)
        return message
    }

    private mutating func write(to watch: Int64, at revision: LogIndex, _ fields: String) {
        watchID = watch
        write(result(at: revision, fields + "}}\n"))
    }

    private mutating func write(_ message: ByteBuffer) {
        bytes.writeImmutableBuffer(isChunked ? message.asChunk(isLast: false) : message)
    }

    // MARK: Events

    mutating func beginEntry(_ id: LogIndex, _ changes: some Sequence<Change>) {
        let start = result(at: id, #","events":["#)
        if isChunked {
            var (size, scratch) = (start.readableBytes + Self.eventsEnd.utf8CodeUnitCount, Self(options, node))
            scratch.writesPrevious = writesPrevious
            for (position, change) in changes.enumerated() {
                scratch.bytes.clear()
                scratch.beginChange(change, at: id, isFirst: position == 0, hasValue: true)
                if writesPrevious, let previous = change.previous?.stored {
                    scratch.beginPrevious(previous, of: change)
                    size += Base64.encodedCount(previous.bytes.count)
                }
                scratch.finishChange(change)
                size += scratch.count + Base64.encodedCount(change.value?.readableBytes ?? 0)
            }
            bytes.writeString(String(size, radix: 16) + "\r\n")
        }
        bytes.writeImmutableBuffer(start)
    }

    mutating func beginChange(_ change: Change, at id: LogIndex, isFirst: Bool, hasValue: Bool) {
        if !isFirst { bytes.writeStaticString(",") }
        bytes.writeStaticString(change.value == nil ? #"{"type":"DELETE","kv":"# : #"{"kv":"#)
        bytes.beginKeyValue(change.key.readableBytesUInt8Span, version: id, change.metadata, hasValue: change.hasBytes)
    }

    mutating func value(_ piece: Span<UInt8>) { Base64.encode(piece, into: &bytes) }

    mutating func beginPrevious(_ previous: StoredValue, of change: Change) {
        bytes.writeStaticString(change.hasBytes ? #""},"prev_kv":"# : #"},"prev_kv":"#)
        bytes.beginKeyValue(
            change.key.readableBytesUInt8Span, version: previous.version, previous.metadata,
            hasValue: !previous.bytes.isEmpty)
    }

    mutating func finishChange(_ change: Change) {
        let isInValue =
            writesPrevious ? change.previous.map { !$0.stored.bytes.isEmpty } ?? change.hasBytes : change.hasBytes
        bytes.writeStaticString(isInValue ? "\"}}" : "}}")
    }

    mutating func finishEntry() {
        bytes.writeStaticString(Self.eventsEnd)
        if isChunked { bytes.writeStaticString("\r\n") }
    }
}

extension Change {
    /// An empty value is left out.
    fileprivate var hasBytes: Bool { value?.readableBytes ?? 0 > 0 }
}
