import NIOCore
import VikWire

/// Encodes the messages of a watch, one JSON object at a time.
struct ChangeLines {
    enum Format: Hashable {
        /// One object per line (NDJSON).
        case objects
        /// Server-Sent Events, whose `id:` a browser sends back when it reconnects.
        case events(cluster: UInt64)
        /// Elements of an array.
        case elements

        var isEvents: Bool { if case .events = self { true } else { false } }
    }

    private let format: Format
    private(set) var bytes = ByteBuffer()
    private(set) var isEmpty = true

    init(_ format: Format) {
        self.format = format
    }

    /// - Parameter id: where a client can resume after this message; nil if it cannot.
    private mutating func write(resumingAt id: LogIndex?, _ object: (inout ByteBuffer) -> Void) {
        switch format {
        case .objects:
            object(&bytes)
            bytes.writeStaticString("\n")
        case .events(let cluster):
            if let id { bytes.writeString("id: \(id)@\(Self.text(ofCluster: cluster))\n") }
            bytes.writeStaticString("data: ")
            object(&bytes)
            bytes.writeStaticString("\n\n")
        case .elements:
            if !isEmpty { bytes.writeStaticString(",") }
            object(&bytes)
        }
        isEmpty = false
    }

    /// - Parameter isResumable: false while the state is still to come.
    mutating func created(at id: LogIndex, cluster: UInt64, isResumable: Bool) {
        write(resumingAt: isResumable ? id : nil) {
            $0.writeString(#"{"type":"created","id":\#(id),"cluster":"\#(Self.text(ofCluster: cluster))"}"#)
        }
    }

    /// See ``NodeStatus/clusterToken``.
    static func text(ofCluster token: UInt64) -> String {
        let digits = String(token, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }

    /// Tells the client to discard its state; the current state follows.
    mutating func reset() {
        write(resumingAt: nil) { $0.writeStaticString(#"{"type":"reset"}"#) }
    }

    mutating func item(_ item: RangePage.Item, isKeysOnly: Bool) {
        write(resumingAt: nil) { buffer in
            buffer.writeStaticString(#"{"type":"item","key":""#)
            Base64.encode(item.key.span, into: &buffer)
            if !isKeysOnly {
                buffer.writeStaticString(#"","value":""#)
                Base64.encode(item.value.span, into: &buffer)
            }
            buffer.writeString(#"","version":\#(item.version)}"#)
        }
    }

    mutating func synced(at id: LogIndex) {
        write(resumingAt: id) { $0.writeString(#"{"type":"synced","id":\#(id)}"#) }
    }

    mutating func progress(at id: LogIndex) {
        write(resumingAt: id) { $0.writeString(#"{"type":"progress","id":\#(id)}"#) }
    }

    /// - Parameter changes: the changes of one entry that match the watcher's filter.
    mutating func changes(_ changes: [Change], at id: LogIndex, isKeysOnly: Bool) {
        write(resumingAt: id) { buffer in
            buffer.writeString(#"{"type":"change","id":\#(id),"changes":["#)
            for (position, change) in changes.enumerated() {
                if position > 0 { buffer.writeStaticString(",") }
                buffer.writeStaticString(change.value == nil ? #"{"op":"delete","key":""# : #"{"op":"put","key":""#)
                Base64.encode(change.key.readableBytesUInt8Span, into: &buffer)
                if let value = change.value, !isKeysOnly {
                    buffer.writeStaticString(#"","value":""#)
                    Base64.encode(value.readableBytesUInt8Span, into: &buffer)
                }
                buffer.writeString(change.value == nil ? #"","reason":"\#(change.cause.rawValue)"}"# : #""}"#)
            }
            buffer.writeStaticString("]}")
        }
    }

    /// Writes the last message of a stream.
    ///
    /// - Parameter pause: milliseconds to wait before reconnecting, so that clients do not all reconnect at once.
    mutating func end(_ reason: WatchEnd, at id: LogIndex?, pause: Int) {
        if format.isEvents { bytes.writeString("retry: \(pause)\n") }
        write(resumingAt: nil) { buffer in
            buffer.writeString(#"{"type":"end","code":"\#(reason.rawValue)""#)
            if let id { buffer.writeString(#","id":\#(id)"#) }
            buffer.writeString(#","retry_ms":\#(pause)}"#)
        }
    }
}

/// Why a node ends a stream of changes.
enum WatchEnd: String {
    /// The node no longer has the changes that the client needs next.
    case gone
    /// The node is stopping.
    case closing
    /// The node cannot tell whether it is behind.
    case unavailable
}
