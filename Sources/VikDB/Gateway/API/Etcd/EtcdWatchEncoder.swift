import NIOCore
import VikWire

/// The messages of `/v3/watch`. Clients parse each HTTP chunk as one JSON text, and a message may span many parts. So
/// this encoder frames the chunks itself, and measures a message before it begins.
///
/// A header's revision says up to where the stream is complete, since clients resume after it.
struct EtcdWatchEncoder: ChangeEncoder {
    /// The size of `]}}` and a newline, with which ``finishEntry()`` ends a message.
    private static let eventsEndBytes: Int = 4
    /// The id under which etcd rejects a watch.
    private static let invalidWatchID: Int64 = -1

    private let options: EtcdWatchOptions
    /// Its revision is the node's applied index.
    private let node: EtcdHeader
    private let isChunked: Bool
    /// The watch that the next message is for.
    var watchID: Int64 = 0
    var writesPrevious = false
    private var json = JSONWriter()

    var bytes: ByteBuffer { json.bytes }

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
                // The stream is complete up to the entry before the watch's start, unless that is in the future.
                let revision = start == 0 ? current : min(current, start - 1)
                writeResult(for: id, at: revision) { $0.field("created", true) }
            case .rejected(let reason):
                writeResult(for: Self.invalidWatchID, at: current) { json in
                    json.field("created", true)
                    json.field("canceled", true)
                    json.field("cancel_reason", reason)
                }
            case .canceled(let id): writeResult(for: id, at: current) { $0.field("canceled", true) }
            case .compacted(let id, let oldest): writeCompaction(for: id, at: current, oldest: oldest)
            }
        }
    }

    mutating func progress(at revision: LogIndex) {
        // A client would resume from a revision before the start that it asked for.
        for watch in options.watches where watch.reportsProgress && revision + 1 >= watch.startRevision {
            writeResult(for: watch.id, at: revision) { _ in }
        }
    }

    /// Writes the last messages of a stream.
    mutating func end(_ reason: WatchEnd, at revision: LogIndex, failure: HTTPFailure?) {
        if reason == .gone {
            // Clients watch from `compact_revision` next. The log's oldest entry could be gone by then, so this names
            // the next entry to be applied.
            for watch in options.watches {
                writeCompaction(for: watch.id, at: revision, oldest: node.revision + 1)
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
        if isChunked { json.bytes.writeStaticString("0\r\n\r\n") }
    }

    private mutating func writeCompaction(for watch: Int64, at revision: LogIndex, oldest: LogIndex) {
        writeResult(for: watch, at: revision) { json in
            json.field("canceled", true)
            json.field("compact_revision", quoted: oldest.rawValue)
        }
    }

    private mutating func writeError(_ code: EtcdCode, _ text: String, status: Int, _ statusText: String) {
        var message = JSONWriter()
        message.beginObject()
        message.beginObject("error")
        message.field("code", code.rawValue)
        message.field("grpc_code", code.rawValue)
        message.field("http_code", status)
        message.field("http_status", statusText)
        message.field("message", "etcdserver: " + text)
        message.endEtcdMessage()
        writeChunk(message.bytes)
    }

    private mutating func writeResult(for watch: Int64, at revision: LogIndex, _ fields: (inout JSONWriter) -> Void) {
        watchID = watch
        var message = beginResult(at: revision)
        fields(&message)
        message.endEtcdMessage()
        writeChunk(message.bytes)
    }

    /// Returns the start of a message for ``watchID``, whose `result` is still open.
    private func beginResult(at revision: LogIndex) -> JSONWriter {
        var message = JSONWriter()
        message.beginObject()
        message.beginObject("result")
        var header = node
        header.revision = revision
        header.write(to: &message)
        message.protoField("watch_id", watchID)
        return message
    }

    private mutating func writeChunk(_ message: ByteBuffer) {
        json.bytes.writeImmutableBuffer(isChunked ? message.asChunk(isLast: false) : message)
    }

    // MARK: Events

    mutating func beginEntry(_ id: LogIndex, _ changes: some Sequence<Change>) {
        var start = beginResult(at: id)
        start.beginArray("events")
        if isChunked {
            let size = start.bytes.readableBytes + measure(changes, at: id) + Self.eventsEndBytes
            json.bytes.writeString(String(size, radix: 16) + "\r\n")
        }
        json.bytes.writeImmutableBuffer(start.bytes)
    }

    /// Returns the size of the events for `changes`. It encodes each without its values, whose sizes it adds.
    private func measure(_ changes: some Sequence<Change>, at id: LogIndex) -> Int {
        var size = 0
        var scratch = Self(options, node)
        scratch.writesPrevious = writesPrevious
        for (position, change) in changes.enumerated() {
            scratch.json.bytes.clear()
            scratch.beginChange(change, at: id, isFirst: position == 0, hasValue: true)
            if writesPrevious, let previous = change.previous?.stored {
                scratch.beginPrevious(previous, of: change)
                size += Base64.encodedCount(previous.bytes.count)
            }
            scratch.finishChange(change)
            size += scratch.count + Base64.encodedCount(change.value?.readableBytes ?? 0)
        }
        return size
    }

    mutating func beginChange(_ change: Change, at id: LogIndex, isFirst: Bool, hasValue: Bool) {
        json.resume(afterValue: !isFirst)
        json.beginObject()
        // A put is the default type, so it is omitted.
        if change.value == nil { json.field("type", "DELETE") }
        json.name("kv")
        json.beginKeyValue(
            change.key.readableBytesUInt8Span, version: id, change.metadata, node.level, hasValue: change.hasBytes)
    }

    mutating func value(_ piece: Span<UInt8>) { json.appendBase64(piece) }

    mutating func beginPrevious(_ previous: StoredValue, of change: Change) {
        json.endKeyValue(hasValue: change.hasBytes)
        json.name("prev_kv")
        json.beginKeyValue(
            change.key.readableBytesUInt8Span, version: previous.version, previous.metadata, node.level,
            hasValue: !previous.bytes.isEmpty)
    }

    mutating func finishChange(_ change: Change) {
        if writesPrevious, let previous = change.previous?.stored {
            json.endKeyValue(hasValue: !previous.bytes.isEmpty)
        } else {
            json.endKeyValue(hasValue: change.hasBytes)
        }
        json.endObject()
    }

    mutating func finishEntry() {
        json.endArray()
        json.endEtcdMessage()
        if isChunked { json.bytes.writeStaticString("\r\n") }
    }
}

extension JSONWriter {
    /// Ends the `result` or `error` of a stream's message, the message itself, and its line.
    fileprivate mutating func endEtcdMessage() {
        endObject()
        endObject()
        endLine()
    }
}

extension Change {
    /// Whether its event has a `value`. An empty one is omitted.
    fileprivate var hasBytes: Bool { (value?.readableBytes ?? 0) > 0 }
}
