import NIOCore
import VikWire

/// `GET /kv/watch`: a stream of changes, or the next changes after a log position.
struct WatchHandler: RequestHandler {
    private var request: WatchRequest

    init(_ request: WatchRequest) {
        self.request = request
    }

    mutating func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        request.format = request.wait != nil ? .elements : context.acceptsEvents ? .events : .objects
        // A reconnecting browser resends its original request.
        if let place = context.lastEventID.flatMap({ WatchPlace($0) }) { request.goOn(after: place) }
        try context.watch(request)
        return nil
    }

    func answer(to changes: WatchAnswer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        .changes(changes, cluster: context.host.status.clusterToken)
    }

    func head(at index: LogIndex) -> Response {
        var head = Response(.ok, bodyCapacity: 0)
        head.content = .changes(isEvents: request.format == .events)
        return head
    }
}
