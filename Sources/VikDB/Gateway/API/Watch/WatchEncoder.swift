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
        let end = min(whole.count, start + (max(0, limit - count) / 4 + 1) * 3)
        value(whole.extracting(start..<end))
        return end < whole.count ? end : nil
    }
}

/// The lines of `GET /kv/watch`. Like changes, the items of an initial state are written in pieces.
struct WatchEncoder: ChangeEncoder {
    private let format: WatchFormat
    private let cluster: UInt64
    private(set) var bytes = ByteBuffer()

    init(_ format: WatchFormat, cluster: UInt64) {
        self.format = format
        self.cluster = cluster
    }

    /// - Parameter id: where a client can resume after this message; nil if it cannot.
    private mutating func begin(_ start: StaticString, resumingAt id: LogIndex?) {
        switch format {
        case .objects, .etcd: break
        case .events:
            if let id { bytes.writeString("id: \(id)@\(WatchPosition.text(ofCluster: cluster))\n") }
            bytes.writeStaticString("data: ")
        case .elements: if count > 0 { bytes.writeStaticString(",") }
        }
        bytes.writeStaticString(start)
    }

    private mutating func finish() {
        switch format {
        case .objects, .etcd: bytes.writeStaticString("}\n")
        case .events: bytes.writeStaticString("}\n\n")
        case .elements: bytes.writeStaticString("}")
        }
    }

    /// - Parameter isResumable: false while the state is still to come.
    mutating func created(at id: LogIndex, isResumable: Bool) {
        begin(#"{"type":"created","id":"#, resumingAt: isResumable ? id : nil)
        bytes.writeString(#"\#(id),"cluster":"\#(WatchPosition.text(ofCluster: cluster))""#)
        finish()
    }

    /// Tells the client to discard its state. A browser's last id goes with it. An empty id would not do, because the
    /// `since` in the browser's URL would then apply again.
    mutating func reset() {
        if format == .events { bytes.writeString("id: \(WatchPosition.nowhere)\n") }
        begin(#"{"type":"reset""#, resumingAt: nil)
        finish()
    }

    mutating func synced(at id: LogIndex) {
        begin(#"{"type":"synced","id":"#, resumingAt: id)
        bytes.writeString(String(id))
        finish()
    }

    mutating func progress(at id: LogIndex) {
        begin(#"{"type":"progress","id":"#, resumingAt: id)
        bytes.writeString(String(id))
        finish()
    }

    /// Writes the last message of a stream.
    ///
    /// - Parameter pause: milliseconds to wait before reconnecting.
    mutating func end(_ reason: WatchEnd, at id: LogIndex?, pause: Int) {
        if format == .events { bytes.writeString("retry: \(pause)\n") }
        // Only a request for exactly the missing entry is rejected at once, so a browser must resume from there.
        begin(#"{"type":"end","code":"#, resumingAt: reason == .gone ? id : nil)
        bytes.writeString(#""\#(reason.rawValue)""#)
        if let id { bytes.writeString(#","id":\#(id)"#) }
        bytes.writeString(#","retry_ms":\#(pause)"#)
        finish()
    }

    // MARK: Items and changes

    mutating func beginItem(_ key: Span<UInt8>, hasValue: Bool) {
        begin(#"{"type":"item","key":""#, resumingAt: nil)
        write(key, hasValue: hasValue)
    }

    mutating func finishItem(_ item: RangePage.Item) {
        bytes.writeStaticString(#"","version":"#)
        bytes.writeString(String(item.version))
        bytes.writeMetadata(item.metadata)
        finish()
    }

    mutating func beginEntry(_ id: LogIndex, _ changes: some Sequence<Change>) {
        begin(#"{"type":"change","id":"#, resumingAt: id)
        bytes.writeString(String(id))
        bytes.writeStaticString(#","changes":["#)
    }

    mutating func finishEntry() {
        bytes.writeStaticString("]")
        finish()
    }

    mutating func beginChange(_ change: Change, at id: LogIndex, isFirst: Bool, hasValue: Bool) {
        if !isFirst { bytes.writeStaticString(",") }
        bytes.writeStaticString(change.value == nil ? #"{"op":"delete","key":""# : #"{"op":"put","key":""#)
        write(change.key.readableBytesUInt8Span, hasValue: hasValue)
    }

    mutating func finishChange(_ change: Change) {
        if change.value == nil {
            bytes.writeStaticString(#"","reason":""#)
            bytes.writeString(change.cause.rawValue)
        }
        bytes.writeStaticString("\"")
        if let metadata = change.metadata { bytes.writeMetadata(metadata) }
        bytes.writeStaticString("}")
    }

    mutating func value(_ piece: Span<UInt8>) {
        Base64.encode(piece, into: &bytes)
    }

    private mutating func write(_ key: Span<UInt8>, hasValue: Bool) {
        Base64.encode(key, into: &bytes)
        if hasValue { bytes.writeStaticString(#"","value":""#) }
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
