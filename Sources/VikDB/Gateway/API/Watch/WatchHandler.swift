import NIOCore
import VikWire

/// `GET /kv/watch`: a stream of changes, or the next changes after a log position.
struct WatchHandler: RequestHandler {
    private var request: WatchRequest

    init(_ request: WatchRequest) {
        self.request = request
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        request.format = request.wait != nil ? .elements : context.acceptsEvents ? .events : .objects
        // A reconnecting browser resends its original request.
        if let place = context.lastEventID.flatMap({ WatchPosition($0) }) { request.resume(after: place) }
        var head = Response(.ok, bodyCapacity: 0)
        head.content = .changes(request.format)
        return .watch(request, head: head) { changes, context in
            .respond(.changes(changes, cluster: context.host.status.clusterToken))
        }
    }
}

extension Response {
    /// The response to a polling watcher.
    fileprivate static func changes(_ changes: WatchResult, cluster: UInt64) -> Response {
        var response = Response(.ok, bodyCapacity: changes.lines.readableBytes + 128)
        response.write(#"{"success":true,"id":"#)
        response.write(changes.id)
        response.write(#","cluster":""#)
        response.body.writeString(WatchPosition.text(ofCluster: cluster))
        response.write(#"","events":["#)
        response.body.writeImmutableBuffer(changes.lines)
        response.write("]}")
        return response
    }
}
