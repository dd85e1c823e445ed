import NIOCore
import VikService
import VikWire

/// The API that a request speaks. The connection chooses it from the target, before anything can fail, and leaves to it
/// whatever the APIs do differently: routes, credentials, errors and the framing of streams.
///
/// An enum rather than a protocol, so that a native request pays only for a comparison.
enum Dialect: CaseIterable {
    case native
    /// etcd's JSON gateway.
    case etcd

    @inline(__always)
    init(of target: String, _ options: borrowing GatewayOptions) {
        self = options.servesEtcdRoutes && EtcdRoutes.contains(target) ? .etcd : .native
    }

    // MARK: Requests

    fileprivate var endpoints: [Endpoint] {
        switch self {
        case .native: EndpointTable.all
        case .etcd: EtcdRoutes.all
        }
    }

    /// Finds the endpoint for a request and has it parse the target.
    ///
    /// - Parameter target: in origin form.
    /// - Throws: an error response if the path is unknown, does not support the method, or has invalid parameters.
    @inline(__always)
    func route(
        _ method: RequestMethod, _ target: String, _ fields: RequestFields, _ limits: GatewayLimits,
        _ host: any RequestHost
    ) throws(HTTPFailure) -> (endpoint: Endpoint, handler: any RequestHandler) {
        switch self {
        case .native:
            if fields.acceptsHTML, EndpointTable.isRoot(method, target) {
                return try EndpointTable.find(method, Document.pagePath, hasBody: false, limits)
            }
            return try EndpointTable.find(method, target, hasBody: fields.hasBody, limits)
        case .etcd:
            host.service.gatewayMetrics.observeEtcdRequest()
            let endpoint = try EtcdRoutes.find(method, target)
            return (endpoint, try endpoint.parse(Span(), Span(), limits))
        }
    }

    /// Whether a client may send a session instead of its token's secret, and may leave out the scheme.
    var acceptsSessions: Bool { self == .etcd }

    /// Whether a request may store something that must be removed when it ends or its client leaves, as one that waits
    /// for a lock does. See ``RequestHandler/takeCleanup()`` and ``RequestHandler/takeUndo()``.
    var needsCleanup: Bool { self == .etcd }

    // MARK: Responses

    /// - Parameter endpoint: the route that has failed, if it is known.
    func response(to failure: HTTPFailure, of endpoint: Endpoint?) -> Response {
        switch self {
        case .native: .failed(failure)
        case .etcd: EtcdRoutes.response(to: failure, of: endpoint)
        }
    }

    /// Whether a whole JSON response ends with a newline, so that a shell's prompt does not overwrite it.
    var endsJSONWithNewline: Bool { self == .native }

    /// What the head of a stream says about the connection, which closes after the stream in any case.
    func streamFraming(isHTTP10: Bool) -> ResponseFraming {
        switch self {
        case .native: ResponseFraming(.close)
        // After "Connection: close", Python's http.client detaches the socket from its connection. Patroni then cannot
        // interrupt a watch at a hung node, and demotes its primary.
        case .etcd: ResponseFraming(isHTTP10 ? .close : .keep)
        }
    }

    /// A part of a stream, as it is sent.
    func framed(_ part: ByteBuffer, isLast: Bool, isHTTP10: Bool) -> ByteBuffer {
        switch self {
        case .native: isHTTP10 ? part : part.asChunk(isLast: isLast)
        // Each message must be one chunk, so their encoder frames them.
        case .etcd: part
        }
    }
}

/// A method and path that the gateway serves, as written in docs/http-api.md.
package struct ServedRoute: Hashable, Sendable {
    package let method: RequestMethod
    package let path: String

    package static var all: [ServedRoute] {
        Dialect.allCases.flatMap(\.endpoints).flatMap { endpoint in
            endpoint.methods.map { ServedRoute(method: $0, path: endpoint.path) }
        }
    }
}
