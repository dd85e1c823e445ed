import NIOCore
import VikNetwork
import VikPlatform
import VikService
import VikWire

/// The logic of one request. A handler is created from the target. Given the body, it returns a ``RequestStep``.
///
/// Handlers do no I/O and no access control: ``Endpoint`` defines the rules, and ``ClientRequest`` enforces them.
protocol RequestHandler {
    /// The request's subject in the audit log.
    var subject: AuditRecord.Subject? { get }
    /// Identifies the node that holds the pinned state to read; nil if any node can serve the request.
    var pin: PinHandle? { get }
    /// Everything that the request could do, if its steps show only a part. Set once the body has been read.
    var allBranches: (transaction: Transaction, reads: TransactionReads)? { get }
    /// Whether its later writes are made even if the client has left.
    var finishesWithoutClient: Bool { get }

    /// Returns an error if the request exceeds this node's limits. Not called before a redirect, because the leader may
    /// have different limits.
    func rejection(_ limits: GatewayLimits) -> HTTPFailure?

    /// - Throws: an error response if the body is invalid for the endpoint.
    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep

    /// The response to a query that the node has rejected; nil for the usual one.
    func failure(ofRead rejection: Rejection) -> HTTPFailure?

    /// Returns, once, a transaction that removes what the request has stored for its own duration. Like ``takeUndo()``,
    /// it is called only if the route's dialect ``Dialect/needsCleanup``.
    func takeCleanup() -> Transaction?
    /// Returns, once, the transactions that take back what the client has gained, in case it will not learn of it.
    func takeUndo() -> [Transaction]
}

extension RequestHandler {
    var subject: AuditRecord.Subject? { nil }
    var pin: PinHandle? { nil }
    var allBranches: (transaction: Transaction, reads: TransactionReads)? { nil }
    var finishesWithoutClient: Bool { false }

    func rejection(_ limits: GatewayLimits) -> HTTPFailure? { nil }
    func failure(ofRead rejection: Rejection) -> HTTPFailure? { nil }
    func takeCleanup() -> Transaction? { nil }
    func takeUndo() -> [Transaction] { [] }
}

/// What a request does next: respond, or ask the node and continue with a result of the matching type.
/// Indirect, because a step is large and passes through many functions.
indirect enum RequestStep {
    typealias Continuation<Result> = (Result, RequestContext) throws(HTTPFailure) -> RequestStep

    /// - Parameter withoutValues: a shorter response, in case a write has taken effect but there is no room for the
    ///   values that it read.
    case respond(Response, withoutValues: (() -> Response)? = nil)
    /// Continues only if the write was applied.
    case write(Write, then: Continuation<Written>)
    /// A write once it is allowed and sealed. Handlers never return it.
    case propose(Proposal, then: Continuation<Written>)
    /// Continues only if the read was served.
    case query(Query, ReadOptions, isLarge: Bool, then: Continuation<Served<QueryResult>>)
    case readFolder(FolderQuery, then: Continuation<FolderObject>)
    case administer(AdminRequest, forwards: Bool, stamp: AuthorizationStamp = .none, then: Continuation<AdminOutcome>)
    case report(PeerRequest.Subject, of: String, then: Continuation<ReportOutcome>)
    /// Streams changes after `head`, or continues once a long poll has ended.
    case watch(WatchRequest, head: Response?, then: Continuation<WatchResult>)
    /// Streams a backup after the head for its index.
    case backUp(ReadOptions, head: (LogIndex) -> Response)
    /// Serves each of these requests, and responds with a line for each.
    case serveEach([GroupedRequest])
    /// Waits until the node has applied everything that was acknowledged before, while the request holds this much
    /// memory. Handlers never return it.
    case catchUp(heldBytes: Int)

    static func read<Value>(
        _ query: TypedQuery<Value>, _ options: ReadOptions, then: @escaping Continuation<Served<Value>>
    ) -> RequestStep {
        .query(query.query, options, isLarge: query.isLarge) {
            [extract = query.value] served, context throws(HTTPFailure) in
            guard let value = extract(served.value) else { throw .unexpectedResult }
            return try then(Served(value: value, index: served.index), context)
        }
    }
}

/// Handles requests that need only the node's published status.
struct StatusHandler: RequestHandler {
    private let response: @Sendable (any RequestHost) -> Response

    init(_ response: @escaping @Sendable (any RequestHost) -> Response) {
        self.response = response
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) -> RequestStep { .respond(response(context.host)) }
}

/// What a request can know about the event loop that serves it.
protocol RequestHost: AnyObject {
    var service: any KeyValueService { get }
    /// The node's status as it may be reported to clients (invariant 36).
    var status: NodeStatus { get }
    var options: GatewayOptions { get }
    var browserRules: BrowserRules { get }
    var redirect: LeaderRedirect { get }
    var auditLog: AuditLog? { get }
    var authenticator: Authenticator { get }
    var accessLog: AccessLog { get }
    /// Those that the node has loaded. It dials with the first.
    var clusterSecrets: [ClusterSecret] { get }
    var now: GatewayInstant { get }

    func warn(ofLeaderAt address: String)
}

/// A request's details other than target and body. Bound to the connection's loop.
final class RequestContext {
    let host: any RequestHost
    let origin: LeaderRedirect.Request
    let preconditions: Preconditions
    /// Whether the client can retry the write without it being applied twice.
    var isIdempotent: Bool { !idempotency.isEmpty }
    let idempotency: IdempotencyFields
    /// See ``RequestFields``.
    let isHTTP10: Bool
    let acceptsEvents: Bool
    let acceptsJSON: Bool
    let requiresLeader: Bool
    let lastEventID: String?
    let maxReadBytes: Int?
    let authorization: String?
    /// See ``Dialect/acceptsSessions``.
    let acceptsSessions: Bool
    /// The node may forward the request to the leader instead of redirecting the client.
    let mayBeForwarded: Bool
    /// Set if the body is a raw value, which the client may be unable to resend, if the request has credentials, which
    /// clients drop at a redirect, or if the endpoint never redirects.
    private let isNeverRedirected: Bool
    /// Whether it is an element of `/kv/multi`.
    let isGrouped: Bool

    init(
        _ origin: LeaderRedirect.Request, _ fields: RequestFields, acceptsSessions: Bool, mayBeForwarded: Bool,
        isNeverRedirected: Bool, isGrouped: Bool, host: any RequestHost
    ) {
        self.host = host
        self.isNeverRedirected = isNeverRedirected
        self.isGrouped = isGrouped
        self.origin = origin
        preconditions = fields.preconditions
        idempotency = fields.idempotency
        isHTTP10 = fields.isHTTP10
        acceptsEvents = fields.acceptsEvents
        acceptsJSON = fields.acceptsJSON
        requiresLeader = fields.requiresLeader
        lastEventID = fields.lastEventID
        maxReadBytes = fields.maxReadBytes
        authorization = fields.authorization
        self.acceptsSessions = acceptsSessions
        self.mayBeForwarded = mayBeForwarded
    }

    var limits: GatewayLimits { host.options.limits }
    var level: Level { host.service.status.level }

    /// Who sent the request, by this node's newest tokens.
    var requester: Requester {
        host.authenticator.refresh()
        return host.authenticator.requester(of: authorization, acceptsSessions: acceptsSessions)
    }

    /// The node's status, for a request that needs a feature of `level`.
    ///
    /// - Throws: the response if the cluster has not reached that level.
    @discardableResult
    func require(_ level: Level) throws(HTTPFailure) -> NodeStatus {
        let status = host.service.status
        guard status.level < level else { return status }
        // Until it has caught up with a leader, a node does not know the level.
        let knowsLevel = status.leaderID != nil && !status.isCatchingUp
        throw .read(rejected: knowsLevel ? .notEnabled : .noQuorum, mayBeStale: false).explained(by: host.service)
    }

    /// The options that the client gave, with the node's default consistency if it gave none.
    func readOptions(_ parameters: ReadParameters) -> ReadOptions {
        ReadOptions(parameters.consistency ?? host.options.readConsistency, minIndex: parameters.minIndex)
    }

    /// A write with the request's idempotency key and its permission to forward.
    ///
    /// - Throws: an error response if the idempotency key is malformed.
    func prepare(_ body: consuming Write.Body) throws(HTTPFailure) -> Write {
        var write = Write(body)
        write.mayBeForwarded = mayBeForwarded
        write.mayBeResent = isIdempotent || write.renewsLeases
        // Every renewal must take effect, so it ignores an idempotency key. Twice is harmless.
        if isIdempotent, !write.renewsLeases { write.idempotencyKey = try idempotency.parsed(limits) }
        return write
    }

    /// Like ``prepare(_:)``, for a write that is never redirected and takes no idempotency key.
    func forwarding(_ body: Write.Body) -> Write {
        var write = Write(body)
        write.mayBeForwarded = true
        write.mayBeResent = write.renewsLeases
        return write
    }

    // MARK: Redirecting the client

    /// - Throws: the response to a write if this node hangs, or if another node is the leader and the write cannot be
    ///   forwarded.
    func redirectIfFollower(mayOnlyRead: Bool = false) throws(HTTPFailure) {
        guard !host.service.isLeading else { return }
        let status = host.status
        let isForwarded = mayBeForwarded || mayOnlyRead
        guard let failure = host.redirect.failure(status: status, isForwarded: isForwarded, origin) else { return }
        warn(of: failure, leader: status.leaderAPIAddress)
        throw failure
    }

    /// - Throws: a redirect if another node holds the pinned state, or an error response if none does.
    func redirect(to pin: PinHandle) throws(HTTPFailure) {
        let status = host.service.status
        guard pin.member != status.memberID else { return }
        guard let node = status.members.first(where: { $0.id == pin.member })?.apiAddress,
            let location = host.redirect.location(at: node, origin)
        else { throw .gone }
        var failure = HTTPFailure(.otherNode, "another node holds the snapshot for this range, redirecting to it")
        failure.location = location
        throw failure
    }

    /// The response to a write that must go to `leader`.
    func redirection(to leader: APIAddress?) -> HTTPFailure {
        if isNeverRedirected, mayBeForwarded, leader != nil {
            return .tryAgain(
                .noLeader,
                "this node could not forward the request, because the leader changed; "
                    + "try again, or send a value with forward=false to be redirected")
        }
        let failure = host.redirect.failure(leader: leader, named: host.service.status.leaderID, origin)
        warn(of: failure, leader: leader)
        return failure
    }

    private func warn(of failure: HTTPFailure, leader: APIAddress?) {
        if let leader, failure.location == nil { host.warn(ofLeaderAt: leader.authority) }
    }
}
