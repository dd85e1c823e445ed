import NIOCore
import VikWire

/// The logic of one request. A handler is created from the target, then given the body, then the node's reply.
///
/// Handlers do no access control: ``Endpoint`` defines the rules, and ``ClientRequest`` enforces them.
protocol RequestHandler {
    /// The request's subject in the audit log.
    var subject: AuditRecord.Subject? { get }
    /// Identifies the node that holds the pinned state to read; nil if any node can serve the request.
    var pin: PinToken? { get }

    /// Returns an error if the request exceeds this node's limits. Not called before a redirect, because the leader may
    /// have different limits.
    func refusal(_ limits: GatewayLimits) -> HTTPFailure?

    /// Responds to the request, or hands it to the node.
    ///
    /// - Returns: the response, or nil if the request was handed to the node.
    /// - Throws: an error response if the body is invalid for the endpoint.
    mutating func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response?

    /// Converts the node's reply into a response. Refusals common to all requests are handled by the caller.
    ///
    /// - Returns: nil if a follow-up request was sent to the node.
    /// - Throws: the response, if it is not a 200.
    mutating func answer(
        to outcome: Reply.Outcome, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response?

    /// The response once a change awaited with ``RequestContext/watch(_:)`` has occurred or the wait has timed out.
    mutating func answer(
        to changes: WatchAnswer, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response?

    /// The head of a streamed response for the state at `index`.
    func head(at index: LogIndex) -> Response

    /// A fallback response that omits the values read. Used if the request has taken effect but there is currently no
    /// room for the values.
    var answerWithoutValues: Response? { get }
}

extension RequestHandler {
    var subject: AuditRecord.Subject? { nil }
    var pin: PinToken? { nil }
    var answerWithoutValues: Response? { nil }

    func refusal(_ limits: GatewayLimits) -> HTTPFailure? { nil }

    func answer(
        to outcome: Reply.Outcome, _ context: inout RequestContext
    ) throws(HTTPFailure) -> Response? {
        preconditionFailure("the node replied to another kind of request")
    }

    func answer(to changes: WatchAnswer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        preconditionFailure("it has not asked for changes")
    }

    func head(at index: LogIndex) -> Response { preconditionFailure("the response is not streamed") }
}

/// The services that a connection's event loop provides to a request.
protocol RequestHost: AnyObject {
    var service: any KeyValueService { get }
    /// The node's status as it may be reported to clients (invariant 36).
    var status: NodeStatus { get }
    var options: GatewayOptions { get }
    var redirect: LeaderRedirect { get }
    var auditLog: AuditLog? { get }

    func write(_ proposal: Proposal, slot: Int)
    /// The current time, in ticks.
    var now: UInt64 { get }
    func repeatWrite(_ proposal: Proposal, slot: Int, in pause: TimeAmount, firstSentAt: UInt64) -> Bool
    func readInTurn(_ query: Query, _ options: ReadOptions, slot: Int)
    func read(_ query: Query, _ options: ReadOptions, slot: Int)
    func administer(_ request: AdminRequest, passesOn: Bool, slot: Int)
    func ask(_ subject: MemberQuestion.Subject, of nodeName: String, slot: Int)
    func watch(_ request: WatchRequest, slot: Int) throws(HTTPFailure)
    func warn(ofLeaderAt address: String)
}

/// Gives a handler the request's details other than target and body, and access to the node. Bound to the connection's
/// loop.
struct RequestContext {
    let host: any RequestHost
    let origin: LeaderRedirect.Request
    let preconditions: Preconditions
    /// Whether the client can retry the write without it being applied twice.
    var isIdempotent: Bool { !idempotency.isEmpty }
    private let idempotency: IdempotencyFields
    /// See ``RequestFields``.
    let acceptsEvents: Bool
    let lastEventID: String?
    /// The node may forward the request to the leader instead of redirecting the client.
    let mayBeForwarded: Bool
    /// Set if the body is a raw value, which the client may be unable to resend, or if the endpoint never redirects.
    private let isNeverRedirected: Bool
    /// Where replies go.
    var slot: Int?
    /// The proposal, if it may be retried, the retries so far, and the tick of the first attempt.
    private var proposed: (proposal: Proposal, repetitions: Int, since: UInt64)?
    /// Why the outcome of an earlier attempt is unknown. That attempt may still take effect, so from then on no
    /// rejection may be reported as `not_applied`.
    private(set) var lost: UnknownReason?

    private static let maxRepetitions = 5
    private static let firstPause = TimeAmount.milliseconds(50)

    init(
        _ origin: LeaderRedirect.Request, _ fields: RequestFields, mayBeForwarded: Bool, isNeverRedirected: Bool,
        host: any RequestHost
    ) {
        self.host = host
        self.isNeverRedirected = isNeverRedirected
        self.origin = origin
        preconditions = fields.preconditions
        idempotency = fields.idempotency
        acceptsEvents = fields.acceptsEvents
        lastEventID = fields.lastEventID
        self.mayBeForwarded = mayBeForwarded
    }

    var limits: GatewayLimits { host.options.limits }

    private var replySlot: Int {
        guard let slot else { preconditionFailure("the node is asked only once the request is complete") }
        return slot
    }

    // MARK: Asking the node

    func read(_ query: Query, _ parameters: ReadParameters) {
        let options = ReadOptions(
            parameters.consistency ?? host.options.readConsistency, minIndex: parameters.minIndex)
        host.read(query, options, slot: replySlot)
    }

    func read(_ query: Query, _ options: ReadOptions) {
        host.read(query, options, slot: replySlot)
    }

    /// Reads a value that many clients may want at the same moment, a few of them at a time.
    func readInTurn(_ query: Query, _ options: ReadOptions) {
        host.readInTurn(query, options, slot: replySlot)
    }

    func administer(_ request: AdminRequest) {
        host.administer(request, passesOn: mayBeForwarded, slot: replySlot)
    }

    func ask(_ subject: MemberQuestion.Subject, of nodeName: String) {
        host.ask(subject, of: nodeName, slot: replySlot)
    }

    /// Waits for changes, or starts streaming them.
    func watch(_ request: WatchRequest) throws(HTTPFailure) {
        try host.watch(request, slot: replySlot)
    }

    /// Proposes the command, wrapped in a transaction if the request has preconditions or sets a lifetime.
    mutating func write(
        _ command: ByteBuffer, to key: [UInt8], _ lifetime: Lifetime = .unlimited
    ) throws(HTTPFailure) {
        guard !preconditions.isEmpty || lifetime != .unlimited else { return try write(Proposal(.command, command)) }
        let conditions = try preconditions.conditions(on: key)
        try write(Proposal(.transaction, Transaction.encoded(if: conditions, command, lifetime)))
    }

    /// - Parameter whole: the client's request and where it continues, if the proposal covers only its beginning.
    /// - Throws: an error response if the idempotency key is malformed or makes the entry too large.
    mutating func write(
        _ proposal: Proposal, partOf whole: (request: Transaction, continuation: [UInt8])? = nil
    ) throws(HTTPFailure) {
        var proposal = proposal
        if proposal.renewsLeases {
            // Every renewal must take effect, so it ignores an idempotency key. Twice is harmless.
            proposal.mayBeResent = true
        } else if isIdempotent {
            proposal = try idempotency.marking(proposal, partOf: whole, limits)
            proposal.mayBeResent = proposal.kind != .lease || host.service.status.level >= .cleanup
        }
        proposal.mayBeForwarded = mayBeForwarded
        if mayBeForwarded || isIdempotent { proposed = (proposal, 0, host.now) }
        host.write(proposal, slot: replySlot)
    }

    /// Checks the result of a write.
    ///
    /// - Throws: a 422 if it is a replay that this request cannot have produced. Without fingerprints, the cluster can
    ///   mistake one request for another.
    mutating func accept(_ decision: Decision) throws(HTTPFailure) {
        guard let proposal = proposed?.proposal else { return }
        if decision.firstRun != 0, let transaction = try? Transaction(from: proposal.payload),
            !decision.fits(transaction)
        {
            throw .idempotencyKeyReused
        }
        // The result is stored now, so an earlier attempt that is still on its way can only replay it.
        if !decision.outcome.rejectsKey { lost = nil }
    }

    /// Forwards a write again after the leader has changed or there was no room to forward a large value. The write was
    /// rejected, so it cannot take effect twice.
    ///
    /// - Returns: false if the write may not be forwarded, has run out of retries, or would only fail again.
    mutating func repeatWrite(after refusal: Refusal) -> Bool {
        guard mayBeForwarded, let proposal = proposed?.proposal else { return false }
        switch refusal {
        case .notLeader: break
        case .overloaded where proposal.bytes >= GatewayOptions.countedBodyBytes:
            if host.service.status.role == .leader { return false }
        default: return false
        }
        return repeatWrite()
    }

    /// Retries a write whose outcome is unknown, if it is a renewal or has an idempotency key.
    mutating func repeatWrite(after reason: UnknownReason) -> Bool {
        guard reason == .leadershipLost || reason == .connectionLost, proposed?.proposal.mayBeResent == true,
            repeatWrite()
        else { return false }
        lost = reason
        return true
    }

    /// Retries with exponential backoff.
    private mutating func repeatWrite() -> Bool {
        guard let (proposal, repetitions, since) = proposed, repetitions < Self.maxRepetitions else { return false }
        proposed = (proposal, repetitions + 1, since)
        return host.repeatWrite(proposal, slot: replySlot, in: Self.firstPause * (1 << repetitions), firstSentAt: since)
    }

    /// The response to a rejected write, allowing for an earlier attempt that may still take effect.
    func failure(of refusal: Refusal) -> HTTPFailure {
        let failure = HTTPFailure.write(refused: refusal, redirect: redirection)
        guard let lost, failure.location == nil else { return failure }
        return .write(unknown: lost)
    }

    // MARK: Redirecting the client

    /// - Throws: the response to a write if this node hangs, or if another node is the leader and the write cannot be
    ///   forwarded.
    func redirectIfFollower(mayOnlyRead: Bool = false) throws(HTTPFailure) {
        let status = host.service.status
        let isForwarded = mayBeForwarded || mayOnlyRead
        guard let failure = host.redirect.failure(status: status, isForwarded: isForwarded, origin) else { return }
        warn(of: failure, leader: status.leaderAPIAddress)
        throw failure
    }

    /// - Throws: a redirect if another node holds the pinned state, or an error response if none does.
    func redirect(to pin: PinToken) throws(HTTPFailure) {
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
                "this node could not forward the request, because the leader changed or a member runs an older vikdb; "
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
