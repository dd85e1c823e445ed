import NIOCore
import VikService
import VikWire

/// `GET /history` and `GET /history/diff`.
struct HistoryHandler: RequestHandler {
    let request: HistoryRequest

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let keys: KeyRange = request.query.keys
        return try .resolvingFraction(of: request.query.since, for: keys, request.parameters, context) {
            since, context throws(HTTPFailure) in
            try .resolvingFraction(of: request.at, for: keys, request.parameters, context) {
                last, context throws(HTTPFailure) in try read(since: since, at: last, context)
            }
        }
    }

    private func read(since: HistoryPoint?, at last: HistoryPoint?, _ context: RequestContext) throws(HTTPFailure)
        -> RequestStep
    {
        var query: VersionQuery = request.query
        query.since = since
        let options = try context.readOptions(request.parameters, at: last, since)
        return .read(.versions(query, at: last), options) { [request] read, _ in
            .respond(.versions(read.value, of: request, index: read.index))
        }
    }
}

/// `DELETE /history`.
struct ForgetHandler: RequestHandler {
    private let through: LogIndex

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(["through"])
        var point = HistoryPoint?.none
        while let parameter = try names.next(in: query) { point = try? HistoryPoint(parameter) }
        guard case .index(let index) = point else {
            throw .malformed("\"through\" is missing or not an index, expected the oldest state to keep")
        }
        through = index
    }

    var subject: AuditRecord.Subject? { .change("forget the states before \(through)") }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try context.require(.history)
        return .read(.nothing, .linearizable) { [through] read, context throws(HTTPFailure) in
            guard through <= read.index else {
                throw .malformed("\"through\" is in the future, expected at most the current index, \(read.index)")
            }
            var write: Write = context.forwarding(.history(.forget(through: through)))
            write.mayBeResent = true
            return .write(write) { written, _ in .respond(.changed(index: written.version)) }
        }
    }
}
