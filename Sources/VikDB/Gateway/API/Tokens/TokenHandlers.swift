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

    /// A secret never leaves this node except in the response.
    private func command(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> (
        TokenCommand, TokenSecret?
    ) {
        switch action {
        case .create:
            let (name, rights) = try TokenBody.token(body, hasName: true)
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

/// `GET /auth/tokens`.
struct TokenListHandler: RequestHandler {
    private static let maxLimit = 1_000

    private var first = ""
    private var limit = Self.maxLimit

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(["from", "limit"])
        while let parameter = try names.next(in: query) {
            guard parameter.name == "limit" else {
                first = try TokenBody.name(parameter.value.span)
                continue
            }
            guard let number = Int(String(decoding: parameter.value, as: UTF8.self)), 1...Self.maxLimit ~= number else {
                throw .malformed("parameter \"limit\" is not a number from 1 to \(Self.maxLimit)")
            }
            limit = number
        }
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) -> RequestStep {
        .read(.tokens(from: first, limit: limit), .linearizable) { [limit] read, context in
            var response = Response.withMode(context)
            response.write(#","tokens":["#)
            for (position, token) in read.value.tokens.enumerated() {
                response.write(position == 0 ? "{" : ",{")
                response.writeFields(of: token)
                response.body.writeString(#","created":\#(token.id),"rotating":\#(token.isRotating)}"#)
            }
            response.write(#"],"index":"#)
            response.write(read.index)
            if let next = read.value.next {
                response.body.writeString(#","next_path":"/auth/tokens?from=\#(next)&limit=\#(limit)""#)
            }
            response.write("}")
            return .respond(response)
        }
    }
}

extension Response {
    /// An object that is still open.
    fileprivate static func withMode(_ context: RequestContext) -> Response {
        var response = Response(.ok, bodyCapacity: 512)
        response.write(#"{"success":true,"mode":"#)
        response.writeQuoted(context.host.service.tokens.policy.mode.name)
        return response
    }

    fileprivate mutating func writeFields(of token: Token?) {
        write(#""name":"#)
        writeQuoted(token?.name)
        write(#","allow":"#)
        writeStrings(token?.rights.all.map(\.description) ?? [])
    }
}
