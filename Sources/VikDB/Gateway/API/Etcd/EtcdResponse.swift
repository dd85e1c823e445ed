import VikService
import VikWire

extension Response {
    /// A successful response.
    ///
    /// - Parameter fields: writes the fields after the header.
    static func etcd(
        at revision: LogIndex, _ context: RequestContext, bodyCapacity: Int = 256,
        _ fields: (inout JSONWriter) throws(HTTPFailure) -> Void = { _ in }
    ) throws(HTTPFailure) -> Response {
        var json = JSONWriter(capacity: bodyCapacity)
        json.beginObject()
        EtcdHeader(context.host.service.status, revision: revision).write(to: &json)
        try fields(&json)
        json.endObject()
        return Response(.ok, json: json)
    }
}
