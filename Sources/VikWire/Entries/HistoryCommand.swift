import NIOCore

/// How the clock behind a time label relates to the one behind the label before it.
package enum LabelCause: UInt8, Sendable {
    case sameClock = 0
    case newLeader = 1
    /// The leader's wall clock was set.
    case clockStep = 2
}

/// The payload of an entry of kind ``EntryKind/history``; the layout is in `proto-spec.md`.
package enum HistoryCommand: Equatable, Sendable {
    /// The following entries were written in this second of the leader's wall clock. Labels beyond the newest `limit`
    /// are pruned.
    case label(UnixTime, limit: UInt32)
    /// The same from ``Level/labelRuns`` on, where a label never changes earlier ones.
    case runLabel(UnixTime, limit: UInt32, LabelCause)
    /// No node serves a state before this index any more.
    case forget(through: LogIndex)
    /// The same, but only under `/v3`.
    case compact(through: LogIndex)

    private enum Kind: UInt8 {
        case label = 1
        case forget = 2
        case compact = 3
        case runLabel = 4
    }

    var level: Level { if case .runLabel = self { .labelRuns } else { .history } }

    var isLabel: Bool {
        switch self {
        case .label, .runLabel: true
        case .forget, .compact: false
        }
    }

    package func encoded() -> ByteBuffer {
        var buffer = ByteBuffer()
        switch self {
        case .label(let time, let limit): buffer.writeMultipleIntegers(Kind.label.rawValue, time.seconds, limit)
        case .runLabel(let time, let limit, let cause):
            buffer.writeMultipleIntegers(Kind.runLabel.rawValue, time.seconds, limit, cause.rawValue)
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
        case .label: self = .label(try Self.time(number), limit: try Self.readLimit(from: &body))
        case .runLabel:
            let limit = try Self.readLimit(from: &body)
            guard let rawCause: UInt8 = body.readInteger() else { throw .truncated("time label") }
            guard let cause = LabelCause(rawValue: rawCause) else {
                throw .unknown(field: "cause of a time label", value: UInt64(rawCause))
            }
            self = .runLabel(try Self.time(number), limit: limit, cause)
        case .forget, .compact:
            let index = LogIndex(rawValue: number)
            try checkIndex(index)
            self = kind == .forget ? .forget(through: index) : .compact(through: index)
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after a history command") }
    }

    private static func time(_ seconds: UInt64) throws(WireError) -> UnixTime {
        guard seconds <= UnixTime.latest.seconds else { throw .invalid("an impossible time label") }
        return UnixTime(seconds: seconds)
    }

    private static func readLimit(from body: inout ByteBuffer) throws(WireError) -> UInt32 {
        guard let limit: UInt32 = body.readInteger() else { throw .truncated("time label") }
        guard limit > 0 else { throw .invalid("an impossible time label") }
        return limit
    }
}
