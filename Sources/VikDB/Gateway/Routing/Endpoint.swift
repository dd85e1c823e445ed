import VikWire

/// One kind of request that VikDB serves: a path, its methods, and the rules that apply before the body is read.
/// ``EndpointTable`` lists all endpoints.
final class Endpoint: Sendable {
    enum Kind {
        case read
        /// Writes keys. Only the leader can.
        case write
        /// Changes the members or the leader. Only the leader can.
        case administration
        /// Maintains this node.
        case maintenance
        /// A monitoring request. The node reserves connections for these.
        case probe
    }

    /// Who may send the request while tokens are enforced.
    enum Access {
        case open
        /// Any valid token, as long as it has the rights for the keys and leases involved.
        case token
        case metrics
        /// Until tokens are enforced, the client's address decides instead, and others get this response.
        case admin(Rejection)
    }

    struct Traits: OptionSet {
        let rawValue: Int

        /// The client may specify how fresh the response must be.
        static let takesConsistency = Traits(rawValue: 1 << 0)
        /// The node reads all its data to produce the response.
        static let readsEverything = Traits(rawValue: 1 << 1)
        /// Every such request is recorded in the audit log.
        static let isAudited = Traits(rawValue: 1 << 2)
        /// Only the body tells whether the request writes.
        static let mayOnlyRead = Traits(rawValue: 1 << 3)
        /// A follower forwards the request unless the client opts out. Many clients send a value as a stream that they
        /// cannot replay: after a redirect they would send an empty body, which would then be stored.
        static let isForwarded = Traits(rawValue: 1 << 4)
        /// A follower always forwards the request, so that programs using leases need not follow redirects.
        static let isNeverRedirected = Traits(rawValue: 1 << 6)
        /// A write that has parameters besides `forward`, and reads them itself.
        static let hasParameters = Traits(rawValue: 1 << 5)
        /// The body is JSON whatever `Content-Type` says.
        static let ignoresContentType = Traits(rawValue: 1 << 7)
        /// The request's token is looked up in every mode.
        static let concernsTokens = Traits(rawValue: 1 << 8)
        /// An admin's request that a token with the right `backup` may send too.
        static let isForBackups = Traits(rawValue: 1 << 9)
        /// The body never waits for its turn to be parsed, because a late renewal costs its leases.
        static let renewsLeases = Traits(rawValue: 1 << 10)
        /// The body holds other requests, which are forwarded whatever this one says.
        static let isGroup = Traits(rawValue: 1 << 11)
        /// It may be one of those.
        static let mayBeGrouped = Traits(rawValue: 1 << 12)
    }

    /// How `If-Match` and `If-None-Match` are handled.
    enum PreconditionRule {
        /// The response has no entity tag, but browsers and proxies may send the headers anyway.
        case ignored
        case ofOneKey
        case rejected
    }

    typealias BodyRule = @Sendable (GatewayLimits) -> BodyLimit
    /// The response for clients that are not operators.
    typealias Rejection = @Sendable (AdminAccess, _ knowsLeader: Bool) -> HTTPFailure
    /// Parses the target. `name` is the part of the path that matches `:key` or `:id`.
    ///
    /// - Throws: a 400 or 413 for a name or a parameter that is malformed, unknown or too large.
    typealias Parser =
        @Sendable (_ name: Span<UInt8>, _ query: Span<UInt8>, GatewayLimits) throws(HTTPFailure) -> any RequestHandler

    /// The route as written in docs/http-api.md. `:key` matches the rest of the path, and `:id` one segment.
    let path: String
    let methods: [RequestMethod]
    let access: Access
    let kind: Kind
    let traits: Traits
    let preconditions: PreconditionRule
    /// Nil: the request takes no body.
    let body: BodyRule?
    let parse: Parser

    init(
        _ path: String, _ methods: [RequestMethod], _ access: Access, _ kind: Kind = .read, _ traits: Traits = [],
        preconditions: PreconditionRule = .ignored, body: BodyRule? = nil,
        _ parse: @escaping Parser
    ) {
        self.path = path
        self.methods = methods
        self.kind = kind
        self.traits = traits
        self.preconditions = preconditions
        self.access = access
        self.body = body
        self.parse = parse
    }

    /// Nil unless the request is for admins.
    var rejectionOfOthers: Rejection? { if case .admin(let rejection) = access { rejection } else { nil } }
    var isWrite: Bool { kind == .write }
    var isProbe: Bool { kind == .probe }
    var isForOperators: Bool { kind == .administration || kind == .maintenance }
    /// Whether this node may forward the request to the leader.
    var mayBeForwarded: Bool { isWrite || kind == .administration }
}

/// The largest body that an endpoint accepts, in bytes, and the limit it is derived from.
struct BodyLimit {
    var bytes: Int
    var cause: GatewayLimits.Limit
    var isJSON = true

    /// The response to an oversized body. The rest of the body is not read, so the connection closes.
    var failure: HTTPFailure {
        guard isJSON else {
            var failure = HTTPFailure.tooLarge("the value is too large", cause)
            failure.closes = true
            return failure
        }
        return HTTPFailure(
            .tooLarge,
            "the body has more than \(bytes) bytes, more than is needed for the limit of \(cause.value) "
                + "(\(cause.flag))",
            closes: true)
    }
}
