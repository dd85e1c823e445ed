import NIOCore
import VikService
import VikWire

/// Decides whether this node serves a request, before its handler sees the body.
extension ClientRequest {
    /// What the request needs, decided from its head alone.
    ///
    /// - Parameters:
    ///   - isReserved: whether the connection is in the reserve, which is for operators and probes.
    ///   - isLocal: whether the client is on this machine. Evaluated only for operator requests.
    /// - Throws: a redirect or an error response if this node does not serve the request.
    func requestLimits(
        _ fields: RequestFields, isReserved: Bool, isLocal: @autoclosure () -> Bool
    ) throws(HTTPFailure) -> HTTPExchange.RequestLimits {
        let options = context.host.options
        guard !isReserved || options.adminAccess == .everyone || endpoint.isProbe else {
            throw .tooManyConnections(options.maxConnections)
        }
        if let access, let rejection = endpoint.rejectionOfOthers {
            access.operatorRejections = operatorRejections(rejection, fields.source, isLocal: isLocal())
        } else if let objection = objection(to: fields.source, for: ordinaryPurpose) {
            throw objection
        }
        // This throws a final denial. One that a catch-up could overturn is reported by `needsCatchUp` instead.
        _ = try access?.check()
        if endpoint.isWrite { try context.redirectIfFollower(mayOnlyRead: endpoint.traits.contains(.mayOnlyRead)) }
        if let failure = handler.rejection(options.limits) { throw failure }
        if let pin = handler.pin { try context.redirect(to: pin) }
        try checkPreconditions()
        return try bodyLimits(fields)
    }

    /// - Throws: an error response if the head announces a body that the endpoint does not accept.
    private func bodyLimits(_ fields: RequestFields) throws(HTTPFailure) -> HTTPExchange.RequestLimits {
        let limit = endpoint.body?(context.limits)
        // Pages can send text and forms cross-origin without a preflight. Operator requests must therefore be JSON,
        // even if the body is ignored.
        let mustBeJSON = limit?.isJSON ?? (endpoint.isForOperators && fields.hasBody)
        guard limit == nil || !fields.isEncoded else {
            throw HTTPFailure(
                .unsupportedMediaType, "the header says that the body is compressed, expected no \"Content-Encoding\"")
        }
        // A partial body mistaken for the whole value would overwrite the rest (RFC 9110, 14.4).
        guard limit == nil || !fields.isPartial else {
            throw .malformed("the header says that the body is partial, expected no \"Content-Range\"")
        }
        if limit?.isJSON == false, fields.isMultipartForm {
            throw HTTPFailure(
                .unsupportedMediaType,
                "the body is a multipart form, expected the value itself; with curl, use -T or --data-binary, not -F")
        }
        if mustBeJSON, fields.isNotJSON, !endpoint.traits.contains(.ignoresContentType) {
            throw HTTPFailure(
                .unsupportedMediaType,
                "the header does not say that the body is plain JSON, expected \"Content-Type: application/json\"")
        }
        let length = fields.contentLength ?? 0
        let takesLong = endpoint.traits.contains(.readsEverything)
        guard let limit else {
            guard length <= GatewayOptions.maxDiscardedBytes else { throw .bodyWithoutUse }
            // It is kept for ``UnusedBody``. But on a route that needs no token, anybody could hold memory that way.
            let isSmall = !fields.isChunked && length < GatewayOptions.countedBodyBytes
            let isOpen = if case .open = endpoint.access { true } else { false }
            return HTTPExchange.RequestLimits(
                maxBody: GatewayOptions.maxDiscardedBytes, keepsBody: isSmall || !isOpen, takesLong: takesLong)
        }
        guard length <= limit.bytes else { throw limit.failure }
        return HTTPExchange.RequestLimits(maxBody: limit.bytes, keepsBody: true, takesLong: takesLong)
    }

    /// - Throws: a 400 if the preconditions are malformed, or if the request is not for a single key.
    private func checkPreconditions() throws(HTTPFailure) {
        guard !context.preconditions.isEmpty else { return }
        let preconditions = context.preconditions
        switch endpoint.preconditions {
        case .ofOneKey:
            if let malformation = preconditions.malformation { throw .malformed(malformation) }
            if endpoint.isWrite { _ = try preconditions.conditions(on: []) }
        case .rejected:
            throw .malformed("\"If-Match\" and \"If-None-Match\" are for single keys, expected neither here")
        case .ignored: break
        }
    }

    private var ordinaryPurpose: BrowserRules.Purpose { method == .get || method == .head ? .read : .write }

    private func objection(to source: RequestSource, for purpose: BrowserRules.Purpose) -> HTTPFailure? {
        let host: any RequestHost = context.host
        return host.browserRules
            .objection(to: source, at: context.origin.host, for: purpose, needsToken: host.authenticator.isEnforcing)
            .map { HTTPFailure(.forbidden, $0.rawValue) }
    }

    /// An admin token replaces the loopback rule, but not `-admin-addr`. No browser sends it unasked, so it needs no
    /// more protection from web pages than any other request.
    private func operatorRejections(
        _ rejection: Endpoint.Rejection, _ source: RequestSource, isLocal: Bool
    ) -> (byAddress: HTTPFailure?, byToken: HTTPFailure?) {
        let listener = context.host.options.adminAccess
        let elsewhere = rejection(listener, context.host.status.leaderID != nil)
        let ordinary = objection(to: source, for: ordinaryPurpose)
        return switch listener {
        case .everyone: (objection(to: source, for: .admin), ordinary)
        case .loopback: (isLocal ? objection(to: source, for: .localAdmin) : elsewhere, ordinary)
        case .nobody: (elsewhere, elsewhere)
        }
    }

    /// The response to a body that is larger than ``requestLimits(_:isReserved:isLocal:)`` allows.
    var bodyFailure: HTTPFailure { endpoint.body?(context.limits).failure ?? .bodyWithoutUse }

    /// - Throws: a 400 if the body of a request that takes none says something that would be ignored.
    func checkUnused(_ body: ByteBuffer) throws(HTTPFailure) {
        // A quote indicates a field of JSON, and an equals sign one of a form.
        if rejectsFields, body.readableBytesView.contains(where: "\"=".utf8.contains) {
            throw .malformed("this request takes no fields, expected an empty body, and any parameters in the URL")
        }
        try UnusedBody(of: endpoint, context).check(body)
    }

    /// Whether an unused body with fields is rejected rather than ignored. An operator must not believe that a field,
    /// such as a chosen secret, has had an effect.
    private var rejectsFields: Bool {
        guard case .admin = endpoint.access else { return false }
        return method != .get && method != .head
    }
}
