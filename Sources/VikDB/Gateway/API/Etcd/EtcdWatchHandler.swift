import NIOCore
import VikService
import VikWire

/// `POST /v3/watch`. Its messages are read before the stream begins, since HTTP/1.1 clients cannot send more later.
struct EtcdWatchHandler: RequestHandler {
    /// In the order of etcd's numbers.
    private enum EventFilter: String, CaseIterable {
        case noPut = "NOPUT"
        case noDelete = "NODELETE"
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var options = EtcdWatchOptions(isChunked: !context.isHTTP10)
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            repeat { try Self.readMessage(&reader, into: &options) } while reader.hasMessage()
        }
        guard !options.watches.isEmpty else {
            let status = try context.require(.counters)
            var encoder = EtcdWatchEncoder(options, EtcdHeader(status, revision: status.appliedIndex), isChunked: false)
            encoder.begin(at: status.appliedIndex)
            var response = Response(.ok)
            response.body.writeImmutableBuffer(encoder.bytes)
            return .respond(response)
        }
        // The stream begins even if no watch is left, since clients expect each message in a chunk of its own.
        options.cancel { _ in context.host.service.cutoffs.compacted }
        var request = WatchRequest()
        request.filter = WatchFilter(options.watches.map(\.range))
        request.dialect = EtcdWatchStream(options, needsMajority: context.requiresLeader)
        var head = Response(.ok, bodyCapacity: 0)
        // etcd labels its stream as plain JSON.
        head.content = .changes(.elements)
        return .watch(request, head: head) { _, _ throws(HTTPFailure) in throw .unexpectedResult }
    }

    private static func readMessage(_ reader: inout ProtoJSONReader, into options: inout EtcdWatchOptions)
        throws(HTTPFailure)
    {
        let before = options.replies.count
        try reader.object { name, reader throws(HTTPFailure) in
            guard options.replies.count < EtcdWatchOptions.maxMessages else {
                throw .etcd(.resourceExhausted, "a request may have \(EtcdWatchOptions.maxMessages) messages")
            }
            switch name {
            case "create_request": options.create(try watch(&reader))
            case "cancel_request":
                var id: Int64 = 0
                try reader.object { name, reader throws(HTTPFailure) in
                    if name == "watch_id" { id = try reader.integer(name) } else { try reader.skip() }
                }
                guard options.cancel(id) else { throw .etcdUnsupported("canceling another request's watch") }
            case "progress_request": throw .etcdUnsupported(name)
            default: try reader.skip()
            }
        }
        guard options.replies.count > before else { throw .malformed("\"create_request\" is missing") }
    }

    private static func watch(_ reader: inout ProtoJSONReader) throws(HTTPFailure) -> EtcdWatchOptions.Watch {
        var keys = EtcdKeys()
        var watch = EtcdWatchOptions.Watch()
        try reader.object { name, reader throws(HTTPFailure) in
            switch name {
            case "start_revision": watch.startRevision = LogIndex(rawValue: UInt64(clamping: try reader.integer(name)))
            case "watch_id": watch.id = try reader.integer(name)
            case "progress_notify": watch.reportsProgress = try reader.boolean()
            case "prev_kv": watch.wantsPrevious = try reader.boolean()
            case "filters":
                try reader.array { reader throws(HTTPFailure) in
                    switch try reader.enumeration(name, of: EventFilter.self) {
                    case .noPut: watch.omitsPuts = true
                    case .noDelete: watch.omitsDeletes = true
                    }
                }
            // `fragment` only permits splitting a message.
            default: try keys.read(name, &reader)
            }
        }
        // etcd treats a missing key as the smallest possible one.
        if keys.key.isEmpty { keys.key = [0] }
        watch.range = keys.range
        return watch
    }
}
