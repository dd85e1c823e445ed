import NIOCore
import VikService
import VikWire

/// `GET /raw/PREFIX/`. Bound to its connection's loop.
final class FolderHandler: RequestHandler {
    private let prefix: [UInt8]
    private var parameters = ReadParameters()
    private var wait = LongPoll()
    private var at: HistoryPoint?
    private var format: FolderFormat = .object

    init(prefix: [UInt8], query: Span<UInt8>) throws(HTTPFailure) {
        self.prefix = prefix
        var names = QueryParameters(ReadParameters.names + ["wait", "at", "format"])
        while let parameter = try names.next(in: query) {
            switch parameter.name {
            case "wait": try wait.note(parameter)
            case "at": at = try HistoryPoint(parameter)
            case "format" where parameter.value.span.isEqual(to: "prometheus"): format = .prometheus
            case "format": throw .malformed("parameter \"format\" is unknown, expected \"prometheus\"")
            default: try parameters.note(parameter)
            }
        }
        try wait.check(at: at)
    }

    var subject: AuditRecord.Subject? { .range(KeyRange(prefix: prefix)) }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        guard at != nil else { return read(context.readOptions(parameters)) }
        return try .resolvingFraction(of: at, for: KeyRange(prefix: prefix), parameters, context) {
            [self] point, context throws(HTTPFailure) in
            at = point
            return read(try context.readOptions(parameters, at: point))
        }
    }

    private func read(_ options: ReadOptions) -> RequestStep {
        .readFolder(FolderQuery(prefix: prefix, at: at, options: options, format: format), then: respond)
    }

    private func respond(to folder: FolderObject, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var response = Response(.notModified, bodyCapacity: 0)
        response.version = folder.tag
        response.content = .folder(folder.index)
        switch context.preconditions.answer(for: folder.tag) {
        case .whole:
            response.status = .ok
            response.body = folder.json
            return .respond(response)
        case .notModified: return wait.hasTimeLeft ? awaitChange(after: folder.index, context) : .respond(response)
        case .failed: throw HTTPFailure(.preconditionFailed, "the precondition does not hold: the folder has changed")
        }
    }

    /// A write may leave the object as it was, and the wait then continues.
    private func awaitChange(after index: LogIndex, _ context: RequestContext) -> RequestStep {
        let request = wait.begin(WatchFilter(prefixes: [prefix]), after: index, at: context.host.now)
        return .watch(request, head: nil) { [self] changes, context in
            wait.end(with: changes, at: context.host.now)
            return read(ReadOptions(.stale, minIndex: changes.id))
        }
    }
}
