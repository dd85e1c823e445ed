import NIOCore
import VikWire

/// `POST /v3/watch`, with one `create_request`.
struct EtcdWatchHandler: RequestHandler {
    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var (keys, options) = (EtcdKeys?.none, EtcdWatchOptions(isChunked: !context.isHTTP10))
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { name, reader throws(HTTPFailure) in
                switch name {
                case "create_request": keys = try Self.read(&reader, into: &options)
                case "cancel_request", "progress_request": throw .etcdUnsupported(name)
                default: try reader.skip()
                }
            }
        }
        guard var keys else { throw .malformed("\"create_request\" is missing") }
        let status = try context.requireEtcdSupport()
        // The smallest key.
        if keys.key.isEmpty { keys.key = [0] }
        guard !keys.range.isEmpty else { return .respond(Self.emptyRange(status)) }
        var request = WatchRequest()
        (request.filter, request.format) = (WatchFilter(keys.range), .etcd(options))
        var head = Response(.ok, bodyCapacity: 0)
        head.content = .changes(request.format)
        return .watch(request, head: head) { _, _ throws(HTTPFailure) in throw .unexpectedResult }
    }

    private static func read(
        _ reader: inout ProtoJSONReader, into options: inout EtcdWatchOptions
    ) throws(HTTPFailure) -> EtcdKeys {
        var keys = EtcdKeys()
        try reader.object { name, reader throws(HTTPFailure) in
            switch name {
            case "start_revision": options.startRevision = LogIndex(clamping: try reader.integer(name))
            case "watch_id": options.id = try reader.integer(name)
            case "progress_notify": options.reportsProgress = try reader.boolean()
            case "prev_kv": if try reader.boolean() { throw .etcdUnsupported("prev_kv in a watch") }
            case "filters":
                try reader.array { reader throws(HTTPFailure) in
                    let omitsPuts = try reader.enumeration(name, ["NOPUT", "NODELETE"]) == 0
                    if omitsPuts { options.omitsPuts = true } else { options.omitsDeletes = true }
                }
            // `fragment` only permits splitting a message.
            default: try keys.read(name, &reader)
            }
        }
        return keys
    }

    private static func emptyRange(_ status: NodeStatus) -> Response {
        var response = Response(.ok)
        response.write(#"{"result":"#)
        EtcdHeader(status, revision: status.appliedIndex).open(&response.body)
        response.write(#","watch_id":"-1","created":true,"canceled":true,"#)
        response.write(#""cancel_reason":"mvcc: watcher range is empty"}}\#n"#)
        return response
    }
}
