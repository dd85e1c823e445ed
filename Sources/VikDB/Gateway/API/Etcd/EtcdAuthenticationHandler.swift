import NIOCore
import VikNetwork
import VikService
import VikWire

/// `POST /v3/auth/authenticate`, which exchanges a name and secret for a value that is valid on etcd's routes only.
struct EtcdAuthenticationHandler: RequestHandler {
    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        var name = ""
        var password = ""
        try ProtoJSONReader.read(body) { reader throws(HTTPFailure) in
            try reader.object { field, reader throws(HTTPFailure) in
                switch field {
                case "name": name = try reader.word()
                case "password": password = try reader.word()
                default: try reader.skip()
                }
            }
        }
        guard let credentials = Credentials(name: name.utf8, secret: password.utf8) else { throw Self.failure(context) }
        if let response = try Self.response(to: credentials, context) { return .respond(response) }
        guard context.host.authenticator.isInUse else { throw Self.failure(context) }
        // The token may be new.
        return .read(.nothing, .linearizable) { _, context throws(HTTPFailure) in
            guard let response = try Self.response(to: credentials, context) else { throw Self.failure(context) }
            return .respond(response)
        }
    }

    /// Valid credentials are exchanged in every mode, so that a client is ready when tokens come to be enforced.
    private static func response(to credentials: Credentials, _ context: RequestContext) throws(HTTPFailure)
        -> Response?
    {
        let requester = context.host.authenticator.requester(of: credentials, acceptsSessions: false)
        guard requester.kind == .valid else { return nil }
        context.host.accessLog.noteUse(of: requester, route: "/v3/auth/authenticate", from: nil)
        var response = try Response.etcd(at: context.host.status.appliedIndex, context) { json in
            json.field("token", credentials.secret.session.revealed(for: credentials.name))
        }
        response.content = .secret
        return response
    }

    private static func failure(_ context: RequestContext) -> HTTPFailure {
        guard context.host.service.tokens.policy.mode == .enforce else {
            return .etcd(.failedPrecondition, "etcdserver: authentication is not enabled")
        }
        var failure = HTTPFailure(.unauthorized, "the name or the secret is not valid")
        failure.etcdError = EtcdError(
            .invalidArgument, "etcdserver: authentication failed, invalid user ID or password")
        return failure
    }
}
