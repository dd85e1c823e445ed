import NIOCore
import VikService
import VikWire

/// `POST /v3/kv/range`.
struct EtcdRangeHandler: RequestHandler {
    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let request = try ProtoJSONReader.read(body, EtcdRangeRequest.init)
        let status = try context.requireEtcdSupport()
        // An etcd node applies a write before it responds, so its clients expect to read their own writes there.
        let isCurrent = status.appliedIndex >= max(status.forwardedIndex, request.index ?? 0)
        let options: ReadOptions = request.isSerializable && isCurrent ? .stale : .linearizable
        // Without history the current state is read, and `check(readAt:)` rejects any other revision.
        let past: EtcdRevision? = status.level >= .history ? request.index.map(EtcdRevision.init) : nil
        if request.keys.isSingle {
            return .read(past?.get(request.keys.key) ?? .get(request.keys.key), options) {
                read, context throws(HTTPFailure) in
                try Self.respond(to: request, read.value.items(at: request.keys.key), at: read.index, context)
            }
        }
        guard request.needsAllKeys else { return EtcdRangeScan(request, at: past).nextPage(nil, options, context) }
        let range = request.keys.range
        let limits = context.limits
        let query = RangeQuery(
            start: range.start, end: range.end, limit: limits.maxRangeLimit, maxBytes: limits.maxRangeBytes,
            content: request.needsValues ? .keysAndValues : .keys)
        return .read(past?.page(query) ?? .page(query), options) { read, context throws(HTTPFailure) in
            guard read.value.next == nil else {
                throw .etcd(
                    .resourceExhausted,
                    "a range that is filtered, or sorted by anything but its keys, may have \(limits.maxRangeLimit) keys "
                        + "(-max-range-limit) and \(limits.maxRangeBytes) bytes")
            }
            return try Self.respond(to: request, read.value.items, at: read.index, context)
        }
    }

    private static func respond(
        to request: EtcdRangeRequest, _ all: [RangePage.Item], at index: LogIndex, _ context: RequestContext
    ) throws(HTTPFailure) -> RequestStep {
        try request.check(readAt: index)
        let revision = request.headerRevision(index, context)
        let response = try Response.etcd(at: revision, context, bodyCapacity: all.etcdResponseBytes) { json in
            json.writeRange(request, all, context.level)
        }
        return .respond(response)
    }
}

/// An earlier state that one of etcd's clients asks for.
private struct EtcdRevision {
    let index: LogIndex

    func get(_ key: [UInt8]) -> TypedQuery<StoredValue?> { .get(key, at: .index(index), origin: .etcd) }
    func page(_ range: RangeQuery, pin: Pin? = nil) -> TypedQuery<RangePage> {
        .page(range, at: .index(index), origin: .etcd, pin: pin)
    }
}

extension EtcdRangeRequest {
    /// The header names the current revision, whichever one was read.
    fileprivate func headerRevision(_ index: LogIndex, _ context: RequestContext) -> LogIndex {
        hasRevision ? max(index, context.host.service.status.appliedIndex) : index
    }
}

/// Reads a range page by page from one state, into one response. etcd's clients do not page, and would take a short
/// list to mean that the other keys were deleted. Bound to its connection's loop.
///
/// A scan of several pages holds a pinned view, of which a node has only a few. That bounds their memory, so a scan of
/// an earlier state takes one too.
private final class EtcdRangeScan {
    /// The most keys that one page counts without returning them.
    private static let countedPerPage = 100_000

    private let request: EtcdRangeRequest
    private let past: EtcdRevision?
    private var rest: KeyRange
    /// The response so far, whose object is still open. Nil before the first page.
    private var body: JSONWriter?
    /// The keys in the response, and those in the range, so far.
    private var returned = 0
    private var count = 0

    init(_ request: EtcdRangeRequest, at past: EtcdRevision?) {
        self.past = past
        self.request = request
        rest = request.keys.range
    }

    func nextPage(_ pin: UInt64?, _ options: ReadOptions, _ context: RequestContext) -> RequestStep {
        let wanted = request.isCountOnly ? 0 : request.limit - returned
        var content: RangeQuery.Content = request.isKeysOnly ? .keys : .keysAndValues
        if wanted == 0 { content = .count }
        var query = RangeQuery(
            start: rest.start, end: rest.end, limit: min(wanted, context.limits.maxRangeLimit),
            maxBytes: context.limits.maxRangeBytes, isDescending: request.isDescending, content: content)
        // etcd reports the count of the whole range, so the page that reaches the limit goes on counting.
        if query.limit == wanted { query.maxCounted = Self.countedPerPage }
        let pin = pin.map(Pin.kept) ?? .new
        return .read(past?.page(query, pin: pin) ?? .page(query, pin: pin), options, then: add)
    }

    private func add(_ read: Served<RangePage>, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        do throws(HTTPFailure) {
            return try append(read, context)
        } catch {
            guard let pin = read.value.pin else { throw error }
            // A last page frees the pin for other scans, so an empty one is read.
            let nothing = RangeQuery(start: [0], end: [0], limit: 1, maxBytes: 0)
            return .read(.page(nothing, pin: .kept(pin)), .stale) { _, _ throws(HTTPFailure) in throw error }
        }
    }

    private func append(_ read: Served<RangePage>, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try request.check(readAt: read.index)
        let page = read.value
        // Taking the body leaves one reference to its buffer, so appending does not copy it.
        var json = body.take() ?? beginBody(read, context)
        let level: Level = context.level
        for item in page.items {
            if returned == 0 { json.beginArray("kvs") }
            json.writeKeyValue(item, level)
            returned += 1
        }
        count += page.count
        let maxBytes = context.host.options.maxEtcdRangeBytes
        guard json.bytes.readableBytes <= maxBytes else {
            throw .etcd(
                .resourceExhausted,
                "the response would have more than \(maxBytes) bytes (a quarter of -max-answer-memory); set a limit")
        }
        if let next = page.next {
            if request.isDescending { rest.end = next } else { rest.start = next }
            body = json
            return nextPage(page.pin, .stale, context)
        }
        if returned > 0 { json.endArray() }
        json.protoField("more", !request.isCountOnly && count > returned)
        json.protoField("count", count)
        json.endObject()
        return .respond(Response(.ok, json: json))
    }

    private func beginBody(_ read: Served<RangePage>, _ context: RequestContext) -> JSONWriter {
        var json = JSONWriter(capacity: read.value.items.etcdResponseBytes)
        json.beginObject()
        let header = EtcdHeader(context.host.service.status, revision: request.headerRevision(read.index, context))
        header.write(to: &json)
        return json
    }
}

extension [RangePage.Item] {
    /// Roughly the size of a `RangeResponse` with these items.
    fileprivate var etcdResponseBytes: Int {
        let headerBytes = 256
        let bytesOfFieldsPerItem = 128
        return reduce(headerBytes) { sum, item in
            sum + bytesOfFieldsPerItem + Base64.encodedCount(item.key.count + item.value.count)
        }
    }
}

extension JSONWriter {
    /// The fields of a `RangeResponse`.
    ///
    /// - Parameter all: the whole range, in ascending order.
    mutating func writeRange(_ request: EtcdRangeRequest, _ all: [RangePage.Item], _ level: Level) {
        let (items, hasMore) = request.select(from: all, level)
        protoField("kvs", keyValues: items, level)
        protoField("more", hasMore)
        protoField("count", all.count)
    }
}

extension StoredValue? {
    /// The range that has only this key.
    func items(at key: [UInt8]) -> [RangePage.Item] {
        guard let value = self else { return [] }
        return [RangePage.Item(key: key, value)]
    }
}
