import NIOCore
import VikService
import VikWire

/// `GET /kv/range` and `POST /kv/range`.
struct RangeHandler: RequestHandler {
    /// If the bounds are in the body, they are unset until it has been read.
    private(set) var range: RangeRequest
    private let isInBody: Bool
    /// Whether the node has the state of a later page, but the access token may be unable to reach it.
    private var lacksRightToHistory: Bool = false

    /// - Parameter range: the range parsed from the target.
    init(_ range: RangeRequest) {
        self.range = range
        isInBody = false
    }

    /// - Parameter parameters: the parameters parsed from the target. The range is in the body.
    init(inBody parameters: ReadParameters) {
        range = RangeRequest()
        range.parameters = parameters
        isInBody = true
    }

    var pin: PinHandle? { range.pin }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        if isInBody { range = try RequestBody.range(body, context.limits, range.parameters) }
        guard range.at == nil || range.pin == nil else {
            throw .malformed("\"at\" and \"pin\" name two states, expected one of them")
        }
        guard range.pages == nil || !range.hasFixedState else {
            throw .malformed("\"at\" and \"snapshot\" choose the state of all pages, expected no \"pages\" with them")
        }
        if case .version(let index) = range.pages {
            let options = try context.readOptions(range.parameters, at: .index(index))
            let keys = KeyRange(start: range.start, end: range.end)
            let isKept: Bool = context.host.service.status.history.map { $0.oldest <= index } ?? false
            lacksRightToHistory =
                isKept && context.host.authenticator.isEnforcing
                && context.requester.token?.rights.historical.covers(keys) == false
            return Self.read(range, options, context)
        }
        guard range.at != nil else {
            // Reading a pinned state does not need a majority.
            return Self.read(range, range.pin == nil ? context.readOptions(range.parameters) : .stale, context)
        }
        let keys = KeyRange(start: range.start, end: range.end)
        return try .resolvingFraction(of: range.at, for: keys, range.parameters, context) {
            [range] point, context throws(HTTPFailure) in
            var range = range
            range.at = point
            return Self.read(range, try context.readOptions(range.parameters, at: point), context)
        }
    }

    private static func read(_ range: RangeRequest, _ options: ReadOptions, _ context: RequestContext) -> RequestStep {
        .read(range.query(context.limits), options) { read, context in
            var range = range
            if read.value.next != nil { range.prepareNextPage(after: read, at: context.host.service.status) }
            return .respond(.page(read.value, of: range, index: read.index))
        }
    }

    func failure(ofRead rejection: Rejection) -> HTTPFailure? {
        guard case .version(let index) = range.pages, case .beforeHistory = rejection else { return nil }
        let cause =
            lacksRightToHistory
            ? "but without the right \"history\", an access token can read a state only for -watch-history (10 minutes "
                + "by default), and only until it gains a right; give the token that right for these keys"
            : "which this node's history does not have; start again"
        var failure = HTTPFailure(
            .gone,
            "this scan shows the state at version \(index), \(cause), or let each page show the latest state with "
                + "pages=latest")
        var rest: RangeRequest = range
        rest.pages = .latest
        var path = ByteBuffer()
        rest.writeNextPath(range.isDescending ? range.end : range.start, into: &path)
        failure.nextPath = String(buffer: path)
        return failure
    }
}

extension RangeRequest {
    /// Whether the client has chosen one state for all pages.
    fileprivate var hasFixedState: Bool { at != nil || isSnapshot || pin != nil }

    /// Names the state that the page after `read` must show.
    fileprivate mutating func prepareNextPage(after read: Served<RangePage>, at status: NodeStatus) {
        if at != nil { at = .index(read.index) }
        pin = read.value.pin.map { PinHandle(member: status.memberID, id: $0) }
        // Without history, any write would end the scan.
        if pages == nil, !hasFixedState { pages = status.history == nil ? .latest : .version(read.index) }
    }
}

/// `DELETE /kv/range`.
struct RangeDeletionHandler: RequestHandler {
    private let range: RangeRequest

    init(_ range: RangeRequest) {
        self.range = range
    }

    var subject: AuditRecord.Subject? { .range(KeyRange(start: range.start, end: range.end)) }

    /// The proposal may cover only the beginning of the range.
    var allBranches: (transaction: Transaction, reads: TransactionReads)? {
        (
            Transaction(then: [.deleteRange(start: range.start, end: range.end, limit: nil)]),
            TransactionReads(maxBytes: 0)
        )
    }

    /// This node first finds where the keys to delete end, so that no node has to scan further when it applies the
    /// entry. The scan may be stale, because the entry limits the number of keys to delete.
    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let keys = RangeQuery(
            start: range.start, end: range.end, limit: range.deletionLimit, maxBytes: .max, content: .keys)
        return .read(.page(keys), .stale, then: delete)
    }

    private func delete(after scan: Served<RangePage>, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        func deletion(before end: [UInt8]) -> Transaction {
            Transaction(then: [.deleteRange(start: range.start, end: end, limit: range.deletionLimit)])
        }
        let found = FoundKeys(scan.value, limit: range.deletionLimit)
        let part = deletion(before: found.rest ?? range.end)
        var write: Write = try context.prepare(.transaction(part))
        write.idempotencyKey?.whole = deletion(before: range.end)
        write.idempotencyKey?.continuation = found.rest ?? []
        return .write(write) { [range] written, _ throws(HTTPFailure) in
            let decision = try written.transaction().decision
            guard let deletion = decision.deletions.first else { throw .tooManyDeletedKeys }
            let next = deletion.next ?? found.continuation(after: deletion, of: decision)
            return .respond(.rangeDeleted(count: deletion.count, next: next, of: range, version: written.version))
        }
    }
}

/// What the scan before a range delete has found.
private struct FoundKeys {
    /// The start of the keys left for a later request.
    let rest: [UInt8]?
    /// The first key currently in the range.
    private let first: [UInt8]?
    private let limit: Int
    /// Whether the scan ended early, among too many deleted keys.
    private let isScanCut: Bool
    private let oldestVersion: LogIndex

    init(_ page: RangePage, limit: Int) {
        rest = page.next
        first = page.items.first?.key ?? page.next
        self.limit = limit
        isScanCut = page.next != nil && page.count < limit
        oldestVersion = page.items.lazy.map(\.version).min() ?? .max
    }

    /// Where the range continues if the entry deleted every key that it covered.
    func continuation(after deletion: Decision.Deletion, of decision: Decision) -> [UInt8]? {
        let isReplay = decision.firstRun != 0
        guard isReplay else { return rest }
        // Below level 5 the cluster does not record where the original request's part ended. If that may have been
        // before the end of the range, the client resumes at the first key that is left.
        let mayHaveStopped = deletion.count == limit || isScanCut || oldestVersion < decision.firstRun
        return mayHaveStopped && !decision.isExactReplay ? first : nil
    }
}
