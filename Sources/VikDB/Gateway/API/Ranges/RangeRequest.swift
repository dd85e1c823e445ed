import NIOCore
import VikWire

/// The range that a client requested, kept so that the response can link to the next page.
package struct RangeRequest: Equatable {
    /// Which state the pages show.
    package enum Pages: Equatable {
        /// Each shows the newest one.
        case latest
        /// The state of the first page, which later pages read from history.
        case version(LogIndex)

        /// - Throws: a 400 unless `text` is `latest` or a version.
        init(_ text: [UInt8]) throws(HTTPFailure) {
            if text.span.isEqual(to: "latest") {
                self = .latest
            } else if case .index(let index)? = try? HistoryPoint(text, named: "pages") {
                self = .version(index)
            } else {
                throw .malformed("\"pages\" is unknown, expected \"latest\", or the \"index\" of the first page")
            }
        }
    }

    package var start: [UInt8] = []
    /// Exclusive; empty: to the last key.
    package var end: [UInt8] = []
    /// Items per page, if the client specified a limit.
    package var limit: Int?
    package var parameters = ReadParameters()
    package var isDescending = false
    package var content = RangeQuery.Content.keysAndValues
    /// For a count: whether the response also has the size of the keys and values.
    private(set) var measuresSize: Bool = false
    /// Set if the client has given a separator.
    package private(set) var folder: Folder?
    /// All pages read the same state as the first.
    var isSnapshot = false
    /// Identifies that state on subsequent pages.
    var pin: PinHandle?
    /// The earlier state to read, which needs no pin.
    package var at: HistoryPoint?
    /// Nil for a first page, whose state the others will show.
    package var pages: Pages?
    /// For a delete: the client's `forward` parameter, carried over to the next request.
    var forwards: Bool?

    /// All keys.
    init() {}

    /// The parameters common to all range requests, then those specific to each method.
    private static let common = ["start", "end", "prefix", "limit", "encoding"]
    private static let ofGet =
        ReadParameters.names
        + ["order", "keys_only", "count_only", "size", "snapshot", "pin", "separator", "at", "pages"]
    private static let ofDelete = ["all", "forward"]

    /// Reads the query of `GET /kv/range` or `DELETE /kv/range`.
    ///
    /// - Throws: a 400 for a parameter that is malformed, unknown or ambiguous, a 413 for one that exceeds a limit.
    package init(query: Span<UInt8>, deletes: Bool = false, _ limits: GatewayLimits) throws(HTTPFailure) {
        var parameters = QueryParameters(Self.common + (deletes ? Self.ofDelete : Self.ofGet))
        var keys = KeyParameters()
        var isAll: Bool = false
        while let parameter = try parameters.next(in: query) {
            let value = parameter.value
            switch parameter.name {
            case "start", "end", "prefix", "separator": keys.add(parameter)
            case "order":
                guard value.span.isEqual(to: "asc") || value.span.isEqual(to: "desc") else {
                    throw .malformed("parameter \"order\" is unknown, expected asc or desc")
                }
                isDescending = value.span.isEqual(to: "desc")
            case "keys_only": if try parameter.flag() { try show(.keys) }
            case "count_only": if try parameter.flag() { try show(.count) }
            case "size": measuresSize = try parameter.flag()
            case "snapshot": isSnapshot = try parameter.flag()
            case "pin": pin = try PinHandle(parameter: value)
            // See ``RequestTarget/asksToForward(_:)``.
            case "forward": forwards = try parameter.flag()
            case "all": isAll = try parameter.flag()
            case "limit": limit = try Self.limit(parameter, limits)
            case "encoding": try keys.setEncoding(parameter)
            case "at": at = try HistoryPoint(parameter)
            case "pages": pages = try Pages(value)
            default:
                try self.parameters.note(parameter)
            }
        }
        let bounds = try keys.decoded()
        if deletes {
            try KeyRange.checkDeletion(
                start: bounds["start"], end: bounds["end"], prefix: bounds["prefix"], isAll: isAll)
        }
        try setBounds(
            start: bounds["start"], end: bounds["end"], prefix: bounds["prefix"], separator: bounds["separator"])
        if measuresSize, content != .count || folder != nil {
            throw .malformed("\"size\" needs \"count_only\", and no \"separator\"")
        }
    }

    /// Reads the query of `DELETE /kv/range`.
    ///
    /// - Throws: the same errors, and a 413 if the limit is more than one request may delete.
    init(ofDeletion query: Span<UInt8>, _ limits: GatewayLimits) throws(HTTPFailure) {
        try self.init(query: query, deletes: true, limits)
        guard deletionLimit <= WireLimits.maxOperationsPerCommand else {
            throw .tooLarge(
                "\"limit\" asks for more keys than one request may delete",
                GatewayLimits.Limit(WireLimits.maxOperationsPerCommand, "fixed"))
        }
    }

    /// - Throws: a 400 if the client has asked for something else already.
    mutating func show(_ content: RangeQuery.Content) throws(HTTPFailure) {
        guard self.content == .keysAndValues else {
            throw .malformed("\"keys_only\" and \"count_only\" are both true, expected one of them")
        }
        self.content = content
    }

    /// - Throws: a 400 if the separator is invalid, or a prefix without one is combined with another bound.
    mutating func setBounds(start: [UInt8]?, end: [UInt8]?, prefix: [UInt8]?, separator: [UInt8]?) throws(HTTPFailure) {
        guard let separator else {
            let range = try KeyRange(start: start, end: end, prefix: prefix)
            self.start = range.start
            self.end = range.end
            return
        }
        guard 1...Folder.maxSeparatorBytes ~= separator.count else {
            throw .malformed("\"separator\" is \(separator.count) bytes, expected 1 to \(Folder.maxSeparatorBytes)")
        }
        // Later pages need both: the prefix says where subfolders begin, and the bounds say what is left.
        let whole = KeyRange(prefix: prefix ?? [])
        folder = Folder(prefix: whole.start, separator: separator)
        self.start = whole.start
        if let start, whole.start.precedes(start) { self.start = start }
        // An empty end means that there is no upper bound.
        self.end = whole.end
        if let end, !end.isEmpty, whole.end.isEmpty || end.precedes(whole.end) { self.end = end }
    }

    /// The maximum number of keys that one request deletes.
    var deletionLimit: Int { limit ?? WireLimits.maxOperationsPerCommand }

    func query(_ limits: GatewayLimits) -> TypedQuery<RangePage> {
        // Each subfolder costs a seek.
        let maxCount = folder == nil ? Self.maxCount : limits.maxRangeLimit
        let maxItems = limit ?? min(limits.defaultRangeLimit, limits.maxRangeLimit)
        var range = RangeQuery(
            start: start, end: end, limit: content == .count ? maxCount : maxItems,
            maxBytes: limits.maxRangeBytes, isDescending: isDescending, content: content)
        range.folder = folder
        range.measuresSize = measuresSize
        if let at { return .page(range, at: at) }
        if case .version(let index) = pages { return .page(range, at: .index(index), origin: .scan) }
        if let pin { return .page(range, pin: .kept(pin.id)) }
        return .page(range, pin: isSnapshot ? .new : nil)
    }

    /// The maximum number of keys counted in one `count_only` response.
    private static let maxCount = 100_000

    /// Appends the relative URL of the page after this one, with all other parameters as they were given.
    ///
    /// - Parameter next: the next page's start key or, in descending order, its exclusive end key.
    func writeNextPath(_ next: [UInt8], into buffer: inout ByteBuffer) {
        let start = isDescending ? self.start : next
        let end = isDescending ? next : self.end
        buffer.writeStaticString("/kv/range?start=")
        Base64.encodeForURL(start.span, into: &buffer)
        if !end.isEmpty {
            buffer.writeStaticString("&end=")
            Base64.encodeForURL(end.span, into: &buffer)
        }
        if let folder {
            buffer.writeStaticString("&prefix=")
            Base64.encodeForURL(folder.prefix.span, into: &buffer)
            buffer.writeStaticString("&separator=")
            Base64.encodeForURL(folder.separator.span, into: &buffer)
        }
        if isDescending { buffer.writeStaticString("&order=desc") }
        switch content {
        case .keysAndValues: break
        case .keys: buffer.writeStaticString("&keys_only=true")
        case .count: buffer.writeStaticString("&count_only=true")
        }
        if measuresSize { buffer.writeStaticString("&size=true") }
        if let limit {
            buffer.writeStaticString("&limit=")
            buffer.writeString(String(limit))
        }
        if let forwards {
            buffer.writeStaticString("&forward=")
            buffer.writeString("\(forwards)")
        }
        if case .index(let index) = at { buffer.writeString("&at=\(index)") }
        switch pages {
        case .latest: buffer.writeStaticString("&pages=latest")
        case .version(let index): buffer.writeString("&pages=\(index)")
        case nil: break
        }
        if let pin {
            buffer.writeStaticString("&pin=")
            buffer.writeString(pin.text)
        } else {
            parameters.write(into: &buffer)
        }
        buffer.writeStaticString("&encoding=base64")
    }

    static func limit(_ parameter: QueryParameters.Parameter, _ limits: GatewayLimits) throws(HTTPFailure) -> Int {
        let digits = parameter.value
        guard !digits.isEmpty, digits.allSatisfy((UInt8(ascii: "0")...UInt8(ascii: "9")).contains) else {
            throw .malformed("parameter \"limit\" is not a number, expected 1 to \(limits.maxRangeLimit)")
        }
        // Digits fail to parse only if the number is too large.
        return try checkedLimit(Int(String(decoding: digits, as: UTF8.self)) ?? .max, limits)
    }

    static func checkedLimit(_ limit: Int, _ limits: GatewayLimits) throws(HTTPFailure) -> Int {
        guard limit >= 1 else {
            throw .malformed("\"limit\" is \(limit), expected 1 to \(limits.maxRangeLimit)")
        }
        guard limit <= limits.maxRangeLimit else {
            throw .tooLarge("\"limit\" asks for more items than a range may have", limits.range)
        }
        return limit
    }
}

extension KeyRange {
    /// - Parameter name: the range's name in error messages.
    /// - Throws: a 400 if a prefix is combined with another bound.
    init(start: [UInt8]?, end: [UInt8]?, prefix: [UInt8]?, _ name: String = "the range") throws(HTTPFailure) {
        guard let prefix else {
            self.init(start: start ?? [], end: end ?? [])
            return
        }
        guard start == nil, end == nil else {
            throw .malformed("\(name) has a prefix and another bound, expected one or the other")
        }
        self.init(prefix: prefix)
    }

    /// Checks the bounds of a range to delete, so that a program's unset variable cannot widen it.
    ///
    /// - Parameter isAll: whether the client has confirmed that it means every key.
    /// - Throws: a 400 for an empty start or end, for no bounds without `isAll`, and for bounds with it.
    static func checkDeletion(
        start: [UInt8]?, end: [UInt8]?, prefix: [UInt8]?, isAll: Bool, _ name: String = "the range"
    ) throws(HTTPFailure) {
        if prefix == nil, start?.isEmpty == true || end?.isEmpty == true {
            let side: String = start?.isEmpty == true ? "start" : "end"
            throw .malformed("\(name) has an empty \(side): give a key, or leave it out for a range without that bound")
        }
        let isBounded: Bool = [start, end, prefix].contains { $0?.isEmpty == false }
        if isBounded, isAll {
            throw .malformed("\(name) has a bound and \"all\", which means every key: leave out one of them")
        }
        guard isBounded || isAll else {
            throw .malformed(
                "\(name) has no bounds, so every key would be deleted: set bounds, or confirm with \"all\"")
        }
    }
}

/// Identifies a pinned state in a `next_path`: the node that holds it, and its id on that node.
struct PinHandle: Equatable {
    var member: MemberID
    var id: UInt64

    var text: String { "\(String(member.rawValue, radix: 16))-\(String(id, radix: 16))" }

    init(member: MemberID, id: UInt64) {
        self.member = member
        self.id = id
    }

    /// - Throws: a 400 if the value cannot have come from a `next_path`.
    init(parameter value: [UInt8]) throws(HTTPFailure) {
        let parts = String(decoding: value, as: UTF8.self).split(separator: "-", omittingEmptySubsequences: false)
        let isPlain = value.allSatisfy { $0 == UInt8(ascii: "-") || Hex.value(of: $0) != nil }
        guard isPlain, parts.count == 2, let member = UInt64(parts[0], radix: 16), let id = UInt64(parts[1], radix: 16)
        else {
            throw .malformed("parameter \"pin\" does not come from a next_path")
        }
        self.init(member: MemberID(rawValue: member), id: id)
    }
}

extension RequestBody {
    private enum RangeField: String, JSONField {
        case start = "start_key"
        case end = "end_key"
        case prefix, separator, limit, order
        case keysOnly = "keys_only"
        case countOnly = "count_only"
        case snapshot, at, pages
    }

    /// Parses `{"start_key": "<base64>", "end_key": "<base64>", "limit": N}` and the other range fields, all of which
    /// are optional.
    package static func range(
        _ body: ByteBuffer, _ limits: GatewayLimits, _ parameters: ReadParameters = ReadParameters()
    ) throws(HTTPFailure) -> RangeRequest {
        let bytes = body.readableBytesUInt8Span
        try rejectEmpty(bytes, expected: #"{"start_key": "<base64>", "end_key": "<base64>"}"#)
        var reader = JSONReader()
        var fields = FieldSet<RangeField>()
        var range = RangeRequest()
        range.parameters = parameters
        var bounds: [RangeField: [UInt8]] = [:]
        try reader.beginObject(bytes)
        while let field = try reader.nextField(&fields, in: bytes) {
            switch field {
            case .start, .end, .prefix, .separator:
                var bound = ByteStrings()
                let literal = try reader.readString(bytes)
                try bound.append(literal, reader, bytes, GatewayLimits.readKey, name: "\"\(field.rawValue)\"")
                bounds[field] = bound.bytes
            case .limit: range.limit = try RangeRequest.checkedLimit(reader.readNumber(bytes), limits)
            case .order:
                let order = try reader.readText(bytes)
                guard order == "asc" || order == "desc" else {
                    throw .malformed("\"order\" is unknown, expected \"asc\" or \"desc\"")
                }
                range.isDescending = order == "desc"
            case .keysOnly: if try reader.readBoolean(bytes) { try range.show(.keys) }
            case .countOnly: if try reader.readBoolean(bytes) { try range.show(.count) }
            case .at: range.at = try HistoryPoint(numberOrText(&reader, bytes), named: "at")
            case .pages: range.pages = try RangeRequest.Pages(numberOrText(&reader, bytes))
            case .snapshot: range.isSnapshot = try reader.readBoolean(bytes)
            }
        }
        try reader.end(bytes)
        try range.setBounds(
            start: bounds[.start], end: bounds[.end], prefix: bounds[.prefix], separator: bounds[.separator])
        return range
    }

    /// Empty for any other value.
    private static func numberOrText(_ reader: inout JSONReader, _ bytes: Span<UInt8>) throws(HTTPFailure) -> [UInt8] {
        switch try reader.readScalar(bytes) {
        case .number(let index): Array(String(index).utf8)
        case .string(let literal): try reader.withText(of: literal, in: bytes) { Array(String(copying: $0).utf8) }
        default: []
        }
    }
}
