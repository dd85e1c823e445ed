import NIOCore
import VikWire

/// `GET /kv/range` and `POST /kv/range`.
struct RangeHandler: RequestHandler {
    /// If the bounds are in the body, they are unset until it has been read.
    private(set) var range: RangeRequest
    private let isInBody: Bool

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

    var pin: PinToken? { range.pin }

    mutating func serve(
        _ body: ByteBuffer, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response? {
        if isInBody { range = try RequestBody.range(body, context.limits, range.parameters) }
        let query = range.query(context.limits)
        // Reading a pinned state does not need a majority.
        if range.pin == nil { context.read(query, range.parameters) } else { context.read(query, .stale) }
        return nil
    }

    mutating func answer(
        to outcome: Reply.Outcome, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response? {
        guard case .answered(.page(let page), let index) = outcome else {
            preconditionFailure("the node replied to another kind of request")
        }
        range.pin = page.pin.map { PinToken(member: context.host.service.status.memberID, id: $0) }
        return .page(page, of: range, index: index)
    }
}

/// `DELETE /kv/range`.
struct RangeDeletionHandler: RequestHandler {
    private let range: RangeRequest
    /// The start of the keys left for a later request.
    private var rest: [UInt8]?
    /// The first key currently in the range.
    private var first: [UInt8]?
    /// Whether the scan ended early, among too many deleted keys.
    private var isScanCut = false
    /// The oldest version among the keys that the scan found.
    private var oldestVersion = LogIndex.max

    init(_ range: RangeRequest) {
        self.range = range
    }

    var subject: AuditRecord.Subject? { .range(KeyRange(start: range.start, end: range.end)) }

    /// This node first finds where the keys to delete end, so that no node has to scan further when it applies the
    /// entry. The scan may be stale, because the entry limits the number of keys to delete.
    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let keys = RangeQuery(
            start: range.start, end: range.end, limit: range.deletionLimit, maxBytes: .max, content: .keys)
        context.read(.range(keys), .stale)
        return nil
    }

    mutating func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        switch outcome {
        case .answered(.page(let page), _):
            rest = page.next
            first = page.items.first?.key ?? page.next
            oldestVersion = page.items.lazy.map(\.version).min() ?? .max
            isScanCut = page.next != nil && page.count < range.deletionLimit
            func deletion(before end: [UInt8]) -> Transaction {
                Transaction(then: [.deleteRange(start: range.start, end: end, limit: range.deletionLimit)])
            }
            try context.write(
                Proposal(deletion(before: rest ?? range.end)), partOf: (deletion(before: range.end), rest ?? []))
            return nil
        case .written(let version, .decided(let decision, _)):
            if let refusal = HTTPFailure.refusal(decision) { throw refusal }
            guard let deletion = decision.deletions.first else { throw .tooManyDeletedKeys }
            let next = deletion.next ?? continuation(after: deletion, of: decision)
            return .rangeDeleted(count: deletion.count, next: next, of: range, version: version)
        default: preconditionFailure("the node replied to another kind of request")
        }
    }

    /// Where the range continues if the entry deleted every key that it covered.
    private func continuation(after deletion: Decision.Deletion, of decision: Decision) -> [UInt8]? {
        guard decision.firstRun != 0 else { return rest }
        // Below level 5 the original's end is not recorded. If it may have stopped early, resume at the first key.
        let mayHaveStopped = deletion.count == range.deletionLimit || isScanCut || oldestVersion < decision.firstRun
        return mayHaveStopped && !decision.isExactReplay ? first : nil
    }
}
