import NIOCore
import VikWire

/// Encodes one part of a watch's response. Changes are written in pieces, so a part may end anywhere in them.
protocol ChangeEncoder {
    var bytes: ByteBuffer { get }
    /// Whether a change's previous version follows its value.
    var writesPrevious: Bool { get }

    /// - Parameter changes: all that follow before ``finishEntry()``, in this part or a later one.
    mutating func beginEntry(_ id: LogIndex, _ changes: some Sequence<Change>)
    mutating func beginChange(_ change: Change, at id: LogIndex, isFirst: Bool, hasValue: Bool)
    /// - Parameter piece: a multiple of three bytes, unless the value ends with it.
    mutating func value(_ piece: Span<UInt8>)
    /// Its value follows in pieces too.
    mutating func beginPrevious(_ previous: StoredValue, of change: Change)
    mutating func finishChange(_ change: Change)
    mutating func finishEntry()
}

extension ChangeEncoder {
    var count: Int { bytes.readableBytes }
    var writesPrevious: Bool { false }

    mutating func beginPrevious(_ previous: StoredValue, of change: Change) {}

    /// Writes as much of `whole` from `start` on as takes the part to `limit`.
    ///
    /// - Returns: where the rest begins; nil if there is none.
    mutating func value(_ whole: Span<UInt8>, from start: Int, limit: Int) -> Int? {
        // Base64 turns three bytes into four. At least one group is written, so that every part makes progress.
        let groups = max(0, limit - count) / 4 + 1
        let end = min(whole.count, start + groups * 3)
        value(whole.extracting(start..<end))
        return end < whole.count ? end : nil
    }
}

/// The lines of `GET /kv/watch`. Like changes, the items of an initial state are written in pieces.
struct WatchEncoder: ChangeEncoder {
    private let format: WatchFormat
    private let cluster: UInt64
    private var json = JSONWriter()

    var bytes: ByteBuffer { json.bytes }

    init(_ format: WatchFormat, cluster: UInt64) {
        self.format = format
        self.cluster = cluster
    }

    /// Begins a message, after the lines that precede it in a stream of Server-Sent Events.
    ///
    /// - Parameter id: where a client can resume after this message; nil if it cannot.
    private mutating func begin(_ type: String, resumingAt id: LogIndex?) {
        if case .events = format {
            if let id { json.bytes.writeString("id: \(id)@\(WatchPosition.text(ofCluster: cluster))\n") }
            json.bytes.writeStaticString("data: ")
        }
        json.beginObject()
        json.field("type", type)
    }

    private mutating func finish() {
        json.endObject()
        switch format {
        case .objects: json.endLine()
        case .events:
            // An empty line ends the event.
            json.endLine()
            json.endLine()
        case .elements: break
        }
    }

    /// - Parameter isResumable: false while the state is still to come.
    mutating func created(at id: LogIndex, isResumable: Bool) {
        begin("created", resumingAt: isResumable ? id : nil)
        json.field("id", id)
        json.field("cluster", WatchPosition.text(ofCluster: cluster))
        finish()
    }

    /// Tells the client to discard its state, and replaces a browser's last id with one that no cluster has. An empty
    /// id would not do, because the `since` in the browser's URL would then apply again.
    mutating func reset() {
        if format == .events { json.bytes.writeString("id: \(WatchPosition.nowhere)\n") }
        begin("reset", resumingAt: nil)
        finish()
    }

    mutating func synced(at id: LogIndex) {
        begin("synced", resumingAt: id)
        json.field("id", id)
        finish()
    }

    mutating func progress(at id: LogIndex) {
        begin("progress", resumingAt: id)
        json.field("id", id)
        finish()
    }

    /// Writes the last message of a stream.
    ///
    /// - Parameter pause: milliseconds to wait before reconnecting.
    mutating func end(_ reason: WatchEnd, at id: LogIndex?, pause: Int) {
        if format == .events { json.bytes.writeString("retry: \(pause)\n") }
        // Only a request for exactly the missing entry is rejected at once, so a browser must resume from there.
        begin("end", resumingAt: reason == .gone ? id : nil)
        json.field("code", reason.rawValue)
        if let id { json.field("id", id) }
        json.field("retry_ms", pause)
        finish()
    }

    // MARK: Items and changes

    mutating func beginItem(_ key: Span<UInt8>, hasValue: Bool) {
        begin("item", resumingAt: nil)
        beginKeyAndValue(key, hasValue: hasValue)
    }

    mutating func finishItem(_ item: RangePage.Item) {
        json.endString()
        json.field("version", item.version)
        json.writeMetadata(item.metadata)
        finish()
    }

    mutating func beginEntry(_ id: LogIndex, _ changes: some Sequence<Change>) {
        begin("change", resumingAt: id)
        json.field("id", id)
        json.beginArray("changes")
    }

    mutating func finishEntry() {
        json.endArray()
        finish()
    }

    mutating func beginChange(_ change: Change, at id: LogIndex, isFirst: Bool, hasValue: Bool) {
        json.resume(afterValue: !isFirst)
        json.beginObject()
        json.field("op", change.value == nil ? "delete" : "put")
        beginKeyAndValue(change.key.readableBytesUInt8Span, hasValue: hasValue)
    }

    mutating func finishChange(_ change: Change) {
        json.endString()
        if change.value == nil { json.field("reason", change.cause.rawValue) }
        if let metadata = change.metadata { json.writeMetadata(metadata) }
        json.endObject()
    }

    mutating func value(_ piece: Span<UInt8>) { json.appendBase64(piece) }

    /// Leaves a string open in either case: the value's if there is one, and otherwise the key's.
    private mutating func beginKeyAndValue(_ key: Span<UInt8>, hasValue: Bool) {
        json.beginString("key")
        json.appendBase64(key)
        guard hasValue else { return }
        json.endString()
        json.beginString("value")
    }
}

/// Why a node ends a stream of changes.
package enum WatchEnd: String, Sendable {
    /// The node no longer has the changes that the client needs next.
    case gone
    /// The node is stopping.
    case closing
    /// The node cannot tell whether it is behind.
    case unavailable
    /// The client's token no longer allows the watch.
    case forbidden
}
