import NIOCore

/// A follower asks its new leader for the time label of an entry, to find out whether both have one history.
package struct LabelRequest: Equatable, Sendable {
    /// Chosen by the follower. It repeats the request until the reply arrives.
    package var id: UInt64
    /// The leader looks up this entry, or the last one that it has applied if that is earlier.
    package var index: LogIndex

    package init(id: UInt64, index: LogIndex) {
        self.id = id
        self.index = index
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(id, index.rawValue)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let id: UInt64 = body.readInteger(), let index: LogIndex = body.readInteger() else {
            throw .truncated("label request")
        }
        try checkIndex(index)
        self.init(id: id, index: index)
    }
}

/// An entry, and the last time label at or before it.
package struct EntryLabel: Equatable, Sendable {
    package var entry: LogIndex
    package var labelIndex: LogIndex
    package var time: UnixTime

    package init(entry: LogIndex, labelIndex: LogIndex, time: UnixTime) {
        self.entry = entry
        self.labelIndex = labelIndex
        self.time = time
    }
}

package struct LabelReply: Equatable, Sendable {
    package var id: UInt64
    /// Nil if the sender cannot tell.
    package var label: EntryLabel?

    package init(id: UInt64, label: EntryLabel?) {
        self.id = id
        self.label = label
    }

    func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeInteger(id)
        guard let label else { return }
        buffer.writeMultipleIntegers(label.entry.rawValue, label.labelIndex.rawValue, label.time.seconds)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let id: UInt64 = body.readInteger() else { throw .truncated("label reply") }
        self.init(id: id, label: nil)
        guard body.readableBytes > 0 else { return }
        guard let entry: LogIndex = body.readInteger(), let labelIndex: LogIndex = body.readInteger(),
            let seconds: UInt64 = body.readInteger()
        else { throw .truncated("label reply") }
        try checkIndex(entry)
        try checkCount("time", seconds, limit: UnixTime.latest.seconds)
        guard labelIndex > 0, labelIndex <= entry else { throw .invalid("a label follows its entry") }
        label = EntryLabel(entry: entry, labelIndex: labelIndex, time: UnixTime(seconds: seconds))
    }
}
