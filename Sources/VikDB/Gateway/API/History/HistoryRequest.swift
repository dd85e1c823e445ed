import NIOCore
import VikWire

/// The query of `GET /history` or `GET /history/diff`, kept so that the response can link to the next page.
struct HistoryRequest {
    private(set) var parameters = ReadParameters()
    private(set) var query: VersionQuery
    private(set) var at: HistoryPoint?
    /// The client's `key` or `prefix`.
    private var subject: (name: String, bytes: [UInt8]) = ("prefix", [])

    private static let names =
        ReadParameters.names + ["key", "prefix", "since", "at", "limit", "keys_only", "lifetimes", "encoding", "start"]

    /// - Throws: a 400 for a parameter that is malformed, unknown or missing, a 413 for one that exceeds a limit.
    init(query text: Span<UInt8>, isDiff: Bool, _ limits: GatewayLimits) throws(HTTPFailure) {
        query = VersionQuery(
            KeyRange(prefix: []), limit: min(limits.defaultRangeLimit, limits.maxRangeLimit),
            maxBytes: limits.maxRangeBytes)
        if isDiff { query.selection = .differences }
        var names = QueryParameters(Self.names + (isDiff ? [] : ["deleted", "from", "oldest"]))
        var keys = KeyParameters()
        while let parameter = try names.next(in: text) {
            switch parameter.name {
            case "key", "prefix", "start": keys.add(parameter)
            case "encoding": try keys.setEncoding(parameter)
            case "since": query.since = try HistoryPoint(parameter)
            case "at": at = try HistoryPoint(parameter)
            case "from":
                guard case .index(let index)? = try? HistoryPoint(parameter) else {
                    throw .malformed("parameter \"from\" does not come from a next_path")
                }
                query.from = index
            case "oldest":
                guard case .index(let index)? = try? HistoryPoint(parameter) else {
                    throw .malformed("parameter \"oldest\" is not an index")
                }
                query.oldest = index
            case "limit": query.limit = try RangeRequest.limit(parameter, limits)
            case "keys_only": query.isKeysOnly = try parameter.flag()
            case "lifetimes": query.includesLifetimes = try parameter.flag()
            case "deleted": if try parameter.flag() { query.selection = .deleted }
            default: try parameters.note(parameter)
            }
        }
        try setKeys(try keys.decoded())
        if isDiff, query.since == nil { throw .malformed("\"since\" is missing, expected the point to compare with") }
        let isReversed =
            if case (.index(let since)?, .index(let last)?) = (query.since, at) {
                since > last
            } else if let since = query.since?.second, let last = at?.second {
                since > last
            } else {
                false
            }
        if isReversed { throw .malformed("\"since\" is later than \"at\"") }
        query.isPeriod = query.since?.second != nil && at?.second != nil
    }

    private mutating func setKeys(_ keys: [String: [UInt8]]) throws(HTTPFailure) {
        switch (keys["key"], keys["prefix"]) {
        case (let key?, nil) where !key.isEmpty:
            subject = ("key", key)
            query.keys = KeyRange(start: key, end: key + [0])
        case (nil, let prefix?):
            subject = ("prefix", prefix)
            query.keys = KeyRange(prefix: prefix)
        default: throw .malformed("expected either a \"key\" or a \"prefix\"; an empty prefix means all keys")
        }
        if let start = keys["start"], query.keys.start.precedes(start) { query.keys.start = start }
    }

    /// Appends the relative URL of the next page. It names indexes, so that all pages cover the same changes.
    ///
    /// - Parameter oldest: where the history of this page begins, if every member accepts that parameter.
    func writeNextPath(
        _ next: VersionPage.Position, since: LogIndex?, oldest: LogIndex?, at index: LogIndex,
        into buffer: inout ByteBuffer
    ) {
        let route = query.selection == .differences ? "/history/diff" : "/history"
        buffer.writeString("\(route)?\(subject.name)=")
        Base64.encodeForURL(subject.bytes.span, into: &buffer)
        buffer.writeStaticString("&start=")
        Base64.encodeForURL(next.key.span, into: &buffer)
        if let from = next.from { buffer.writeString("&from=\(from)") }
        if let since {
            buffer.writeString("&since=\(since)")
        } else if let oldest {
            // A node with less history would leave out changes, or end the list early.
            buffer.writeString("&oldest=\(oldest)")
        }
        buffer.writeString("&at=\(index)&limit=\(query.limit)")
        if query.isKeysOnly { buffer.writeStaticString("&keys_only=true") }
        if query.includesLifetimes { buffer.writeStaticString("&lifetimes=true") }
        if query.selection == .deleted { buffer.writeStaticString("&deleted=true") }
        parameters.write(into: &buffer)
        buffer.writeStaticString("&encoding=base64")
    }
}
