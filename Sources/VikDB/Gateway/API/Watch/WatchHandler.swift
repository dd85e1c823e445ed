import NIOCore
import VikService
import VikWire

/// `GET /kv/watch`: a stream of changes, or the next changes after a log position.
struct WatchHandler: RequestHandler {
    private var request: WatchRequest

    init(_ request: WatchRequest) {
        self.request = request
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        if request.wait != nil {
            request.format = .elements
        } else {
            request.format = context.acceptsEvents ? .events : .objects
        }
        // A reconnecting browser resends its original request, so its last event's id overrides `since`.
        if let id = context.lastEventID, let position = WatchPosition(id) { request.resume(after: position) }
        var head = Response(.ok, bodyCapacity: 0)
        head.content = .changes(request.format)
        return .watch(request, head: head) { changes, context in
            .respond(.changes(changes, cluster: context.host.status.clusterFingerprint))
        }
    }
}

extension Response {
    /// The response to a polling watcher.
    fileprivate static func changes(_ changes: WatchResult, cluster: UInt64) -> Response {
        .success(capacity: changes.lines.readableBytes + 128) { json in
            json.field("id", changes.id)
            json.field("cluster", WatchPosition.text(ofCluster: cluster))
            json.beginArray("events")
            json.bytes.writeImmutableBuffer(changes.lines)
            json.endArray()
        }
    }
}
