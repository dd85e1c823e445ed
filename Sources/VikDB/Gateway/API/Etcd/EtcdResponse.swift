import NIOCore
import VikWire

extension Response {
    /// A successful response.
    ///
    /// - Parameter fields: writes the fields after the header, each with a leading comma.
    static func etcd(
        at revision: LogIndex, _ context: RequestContext, bodyCapacity: Int = 256,
        _ fields: (inout ByteBuffer) throws(HTTPFailure) -> Void = { _ in }
    ) throws(HTTPFailure) -> Response {
        var response = Response(.ok, bodyCapacity: bodyCapacity)
        EtcdHeader(context.host.service.status, revision: revision).open(&response.body)
        try fields(&response.body)
        response.write("}")
        return response
    }
}
