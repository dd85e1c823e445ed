import NIOCore
import VikNetwork
import VikPlatform
import VikService
import VikWire

/// The requests that change a token or the mode.
struct TokenChangeHandler: RequestHandler {
    enum Action {
        case create
        case update(String)
        case beginRotation(String)
        case setMode
        /// A command that the target fully describes.
        case run(TokenCommand)
    }

    private let action: Action
    private(set) var subject: AuditRecord.Subject?

    init(_ action: Action) {
        self.action = action
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let (command, secret) = try command(body, context)
        subject = .change(command.description)
        if command == .setMode(.enforce) { try Self.checkPeers(context) }
        return .write(context.forwarding(.token(command))) { written, _ throws(HTTPFailure) in
            guard case .token(let outcome) = written.result else { throw .unexpectedResult }
            let name = command.name ?? ""
            if outcome == .exists, secret == nil { return try Self.confirm(command) }
            if let failure = Self.failure(outcome, name: name) { throw failure }
            guard let secret else { return .respond(.changed(index: written.version)) }
            var response = Response.success(capacity: 256) { json in
                json.field("token", secret.revealed(for: name))
                json.field("version", written.version)
            }
            response.content = .secret
            return .respond(response)
        }
    }

    /// Succeeds if the existing token has this secret and these rights, so that a client can retry its creation.
    private static func confirm(_ command: TokenCommand) throws(HTTPFailure) -> RequestStep {
        switch command {
        case .create(let name, let secret, let rights): confirm(name, secret, rights, expires: false)
        case .createDated(let name, let secret, let rights, let dating):
            confirm(name, secret, rights, expires: dating.seconds > 0)
        default: throw .unexpectedResult
        }
    }

    private static func confirm(_ name: String, _ secret: SecretHashes, _ rights: Rights, expires: Bool) -> RequestStep
    {
        .read(.tokens(from: name, limit: 1), .linearizable) { read, _ throws(HTTPFailure) in
            guard let token = read.value.tokens.first, token.name == name, token.secrets.contains(secret) else {
                throw HTTPFailure(.conflict, "token \"\(name)\" exists with another secret; rotate or delete it")
            }
            guard Set(token.rights.all) == Set(rights.all) else {
                throw HTTPFailure(.conflict, "token \"\(name)\" exists with other rights; update it")
            }
            guard expires == (token.expiry != nil) else {
                throw HTTPFailure(
                    .conflict, "token \"\(name)\" exists \(expires ? "without" : "with") a ttl; delete it")
            }
            return .respond(.changed(index: token.id.createdAt))
        }
    }

    /// - Returns: the command, and the secret if this node has made one. It leaves the node only in the response.
    private func command(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> (
        TokenCommand, TokenSecret?
    ) {
        switch action {
        case .create:
            let (name, rights, given, seconds) = try TokenBody.token(body, hasName: true)
            let secret: TokenSecret = given ?? TokenSecret(random: context.host.service.randomSecret())
            // Only the dated command can take over a name, but older levels lack it.
            let command: TokenCommand =
                seconds > 0 || context.host.service.tokens.token(named: name)?.expiry != nil
                ? .createDated(name: name, secret.hashes, rights, TokenCommand.Dating(seconds: seconds))
                : .create(name: name, secret.hashes, rights)
            return (command, given == nil ? secret : nil)
        case .beginRotation(let name):
            let secret = TokenSecret(random: context.host.service.randomSecret())
            return (.beginRotation(name: name, secret.hashes), secret)
        case .update(let name): return (.update(name: name, try TokenBody.token(body, hasName: false).rights), nil)
        case .setMode: return (.setMode(try TokenBody.mode(body)), nil)
        case .run(let command): return (command, nil)
        }
    }

    private static func checkPeers(_ context: RequestContext) throws(HTTPFailure) {
        let status = context.host.service.status
        let authenticatesPeers = status.peerSecurity != .none && !status.acceptsPlainPeers
        guard authenticatesPeers || !status.isReplicated else {
            throw HTTPFailure(
                .conflict,
                "anyone who reaches the replication port could bypass the tokens; first run every node with "
                    + "-cluster-secret-file or -peer-ca-file, and without -accept-plain-peers")
        }
    }

    private static func failure(_ outcome: TokenOutcome, name: String) -> HTTPFailure? {
        switch outcome {
        case .done: nil
        case .exists: HTTPFailure(.conflict, "token \"\(name)\" exists; update, rotate or delete it")
        case .notFound: HTTPFailure(.tokenNotFound, "no token has this name")
        case .tooMany: HTTPFailure(.conflict, "the cluster has \(Token.maxCount) tokens, which is the limit (fixed)")
        case .alreadyRotating:
            HTTPFailure(.conflict, "token \"\(name)\" has two secrets; finish or cancel its rotation first")
        case .notRotating: HTTPFailure(.conflict, "token \"\(name)\" is not being rotated")
        }
    }
}

/// `GET /auth/self`.
struct OwnTokenHandler: RequestHandler {
    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let requester = context.requester
        // In every mode, so that a token can be tried before it is enforced.
        guard requester.kind == .valid || requester.kind == .anonymous else { throw .unauthorized(requester) }
        return .respond(
            .withMode(context) { json in
                json.writeNameAndRights(of: requester.token)
                guard requester.isAdmin else { return }
                json.object("node_credentials") { json in
                    json.field("cluster_secrets", strings: context.host.clusterSecrets.map(\.fingerprint))
                    json.field("root_token", context.host.authenticator.rootToken?.fingerprint)
                }
            })
    }
}

extension Response {
    /// A success that reports the token mode before the fields that `fields` writes.
    static func withMode(_ context: RequestContext, _ fields: (inout JSONWriter) -> Void) -> Response {
        .success(capacity: 512) { json in
            json.field("mode", context.host.service.tokens.policy.mode.name)
            fields(&json)
        }
    }
}

extension JSONWriter {
    /// - Parameter token: nil for an anonymous client.
    mutating func writeNameAndRights(of token: Token?) {
        let rights: [Right] = token?.rights.all ?? []
        field("name", token?.name)
        field("allow", strings: rights.map(\.description))
        if let expiry = token?.expiry { field("expires_in", expiry.seconds - min(expiry, WallClock.now).seconds) }
    }
}
