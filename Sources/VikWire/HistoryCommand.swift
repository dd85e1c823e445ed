import NIOCore

/// The payload of an entry of kind ``EntryKind/history``; the layout is in `proto-spec.md`.
package enum HistoryCommand: Equatable, Sendable {
    /// The following entries were written in this second of the leader's wall clock. Labels beyond the newest `limit`
    /// are pruned.
    case label(UnixTime, limit: UInt32)
    /// No node serves a state before this index any more.
    case forget(through: LogIndex)
    /// The same, but only under `/v3`.
    case compact(through: LogIndex)

    private enum Kind: UInt8 {
        case label = 1
        case forget = 2
        case compact = 3
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        switch self {
        case .label(let time, let limit): buffer.writeMultipleIntegers(Kind.label.rawValue, time.seconds, limit)
        case .forget(let index): buffer.writeMultipleIntegers(Kind.forget.rawValue, index.rawValue)
        case .compact(let index): buffer.writeMultipleIntegers(Kind.compact.rawValue, index.rawValue)
        }
        return buffer
    }

    package init(from payload: ByteBuffer) throws(WireError) {
        var body = payload
        guard let (rawKind, number) = body.readMultipleIntegers(as: (UInt8, UInt64).self) else {
            throw .truncated("history command")
        }
        guard let kind = Kind(rawValue: rawKind) else {
            throw .unknown(field: "history command", value: UInt64(rawKind))
        }
        switch kind {
        case .label:
            guard let limit: UInt32 = body.readInteger() else { throw .truncated("time label") }
            guard number <= UnixTime.latest.seconds, limit > 0 else { throw .invalid("an impossible time label") }
            self = .label(UnixTime(seconds: number), limit: limit)
        case .forget, .compact:
            let index = LogIndex(rawValue: number)
            try checkIndex(index)
            self = kind == .forget ? .forget(through: index) : .compact(through: index)
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after a history command") }
    }
}
