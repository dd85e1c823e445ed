import NIOCore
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
        var proposal = Proposal(command)
        proposal.mayBeForwarded = true
        return .write(proposal) { written, _ throws(HTTPFailure) in
            guard case .token(let outcome) = written.result else { throw .unexpectedResult }
            let name = command.name ?? ""
            if outcome == .exists, secret == nil, case .create(_, let hashes, let rights) = command {
                return Self.confirm(name, hashes, rights)
            }
            if let failure = Self.failure(outcome, name: name) { throw failure }
            guard let secret else { return .respond(.changed(index: written.version)) }
            var response = Response(.ok, bodyCapacity: 256)
            response.content = .secret
            response.write(#"{"success":true,"token":"#)
            response.writeQuoted(secret.revealed(for: name))
            response.write(#","version":"#)
            response.write(written.version)
            response.write("}")
            return .respond(response)
        }
    }

    /// Makes it safe to repeat the creation of a token with a given secret.
    private static func confirm(_ name: String, _ secret: SecretHashes, _ rights: Rights) -> RequestStep {
        .read(.tokens(from: name, limit: 1), .linearizable) { read, _ throws(HTTPFailure) in
            guard let token = read.value.tokens.first, token.name == name, token.secrets.contains(secret) else {
                throw HTTPFailure(.conflict, "token \"\(name)\" exists with another secret; rotate or delete it")
            }
            guard Set(token.rights.all) == Set(rights.all) else {
                throw HTTPFailure(.conflict, "token \"\(name)\" exists with other rights; update it")
            }
            return .respond(.changed(index: token.id))
        }
    }

    /// - Returns: the command, and the secret if this node has made one. It leaves the node only in the response.
    private func command(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> (
        TokenCommand, TokenSecret?
    ) {
        switch action {
        case .create:
            let (name, rights, given) = try TokenBody.token(body, hasName: true)
            if let given { return (.create(name: name, given.hashes, rights), nil) }
            let secret = TokenSecret(random: context.host.service.randomSecret())
            return (.create(name: name, secret.hashes, rights), secret)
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
        guard !status.isReplicated || status.peerSecurity != .none && !status.acceptsPlainPeers else {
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
        let identity = context.identity
        // In every mode, so that a token can be tried before it is enforced.
        guard identity.kind == .valid || identity.kind == .anonymous else { throw .unauthorized(identity) }
        var response = Response.withMode(context)
        response.write(",")
        response.writeFields(of: identity.token)
        response.write("}")
        return .respond(response)
    }
}

extension Response {
    /// An object that is still open.
    static func withMode(_ context: RequestContext) -> Response {
        var response = Response(.ok, bodyCapacity: 512)
        response.write(#"{"success":true,"mode":"#)
        response.writeQuoted(context.host.service.tokens.policy.mode.name)
        return response
    }

    mutating func writeFields(of token: Token?) {
        write(#""name":"#)
        writeQuoted(token?.name)
        write(#","allow":"#)
        writeStrings(token?.rights.all.map(\.description) ?? [])
    }
}
