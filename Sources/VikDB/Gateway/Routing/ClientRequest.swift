import NIOCore
import VikWire

/// A client request, from its head to its response. Decides whether this node serves it and translates the node's
/// rejections; its ``RequestHandler`` does the rest. Bound to its connection's loop.
///
/// A class, like its context, because copying either would retain a dozen references at every step.
final class ClientRequest {
    /// How the request continues once the node has replied to its last ``RequestStep``.
    private enum Pending {
        case write(RequestStep.Continuation<Written>)
        case read(RequestStep.Continuation<Served<QueryResult>>)
        case change(RequestStep.Continuation<AdminOutcome>)
        case report(RequestStep.Continuation<ReportOutcome>)
        indirect case watch(head: Response?, RequestStep.Continuation<WatchResult>)
        case backup(head: (LogIndex) -> Response)
        /// The node is catching up, after which the request is checked again and continues with its body or a step.
        indirect case catchUp(body: ByteBuffer?, RequestStep?)
    }

    /// How often a request may wait for the node to catch up: once before a denial, and then for each write that the
    /// leader rejects because its token has changed.
    private static let maxCatchUps = 4

    let endpoint: Endpoint
    let method: RequestMethod
    private let dialect: Dialect
    private var handler: any RequestHandler
    private let context: RequestContext
    private var pending: Pending?
    /// Whether the last read allowed a stale state.
    private var isStaleRead: Bool = false
    /// Set once a write is proposed that may be sent again.
    private var retries: WriteRetries?
    /// The body is chunked, as it is when a client streams its input.
    private let isStream: Bool
    private let authenticator: Authenticator
    /// Nil while nothing needs checking: the cluster has no tokens, and the request has none and is no operator's.
    private var access: RequestAccess?
    /// Whether the node was asked for a write, a change of the cluster or a backup.
    private var hasActed = false

    /// - Throws: an error response if the path is unknown or does not support the method.
    init(
        _ method: RequestMethod, _ target: String, in dialect: Dialect, _ fields: RequestFields,
        from address: @autoclosure () -> SocketAddress?, _ host: any RequestHost
    ) throws(HTTPFailure) {
        let (target, authority) = try RequestTarget.originForm(target)
        let endpoint: Endpoint
        if method == .other, fields.source.isPreflight, fields.source.origin != nil {
            endpoint = EndpointTable.preflight
            handler = try endpoint.parse(Span(), Span(), host.options.limits)
        } else {
            (endpoint, handler) = try dialect.route(method, target, fields, host)
        }
        self.endpoint = endpoint
        self.method = method
        self.dialect = dialect
        isStream = fields.isChunked
        authenticator = host.authenticator
        let hasToken = fields.authorization != nil && host.authenticator.isInUse
        // Clients drop their credentials at a redirect, and may be unable to send a raw value again.
        let hasRawBody = endpoint.body?(host.options.limits).isJSON == false
        let isNeverRedirected = hasToken || hasRawBody || endpoint.traits.contains(.isNeverRedirected)
        let forwardsByDefault = hasToken || host.options.forwardsWrites
        context = RequestContext(
            LeaderRedirect.Request(target: target, host: authority ?? fields.host), fields,
            acceptsSessions: dialect.acceptsSessions,
            mayBeForwarded: try Self.mayBeForwarded(endpoint, target, byDefault: forwardsByDefault),
            isNeverRedirected: isNeverRedirected, host: host)
        if fields.authorization != nil || authenticator.isInUse || endpoint.rejectionOfOthers != nil {
            access = RequestAccess(endpoint, context, from: address())
        }
    }

    private static func mayBeForwarded(
        _ endpoint: Endpoint, _ target: String, byDefault: Bool
    ) throws(HTTPFailure) -> Bool {
        guard endpoint.mayBeForwarded else { return false }
        if endpoint.traits.contains(.isNeverRedirected) { return true }
        do throws(HTTPFailure) {
            if let isAsked = try RequestTarget.asksToForward(target) { return isAsked }
            return byDefault || endpoint.traits.contains(.isForwarded)
        } catch {
            throw endpoint.isWrite ? error.markedAsNotApplied() : error
        }
    }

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
        context.host.browserRules.objection(to: source, at: context.origin.host, for: purpose).map {
            HTTPFailure(.forbidden, $0.rawValue)
        }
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

    /// Whether this node may forward the request to the leader, where it could arrive after later requests that its
    /// client sent elsewhere. Even a leader forwards pending requests if it resumes after another node was elected.
    var isForLeader: Bool { context.mayBeForwarded }

    /// Whether the write was sent again although an earlier attempt may still take effect.
    var hasOpenAttempt: Bool { retries?.lost != nil }

    /// The response to a body that is larger than ``requestLimits(_:isReserved:isLocal:)`` allows.
    var bodyFailure: HTTPFailure { endpoint.body?(context.limits).failure ?? .bodyWithoutUse }

    /// The first step, once the request is complete.
    ///
    /// - Throws: an error response if the body is invalid for the endpoint.
    func serve(_ body: ByteBuffer) throws(HTTPFailure) -> RequestStep {
        if isStream, body.readableBytes == 0, endpoint.isWrite, endpoint.body?(context.limits).isJSON == true {
            throw .malformed(
                "the body is an empty stream: after a redirect the client may have had nothing left to "
                    + "send; add forward=true, which avoids the redirect")
        }
        if try currentAccess()?.check() == .needsCatchUp { return catchUp(body: body, nil) }
        // A quote indicates a field of JSON, and an equals sign one of a form.
        if body.readableBytes > 0, rejectsFields, body.readableBytesView.contains(where: "\"=".utf8.contains) {
            throw .malformed("this request takes no fields, expected an empty body, and any parameters in the URL")
        }
        if body.readableBytes > 0, endpoint.body == nil { try UnusedBody(of: endpoint, context).check(body) }
        let step = try handler.serve(body, context)
        return try begin(step)
    }

    /// Whether a body with fields is rejected rather than ignored. An operator must not believe that a field, such as a
    /// chosen secret, has had an effect.
    private var rejectsFields: Bool {
        guard case .admin = endpoint.access else { return false }
        return endpoint.body == nil && method != .get && method != .head
    }

    /// Starts a step, if the request's token allows it.
    ///
    /// - Parameter isRepeat: whether the step is a write that the leader has rejected, perhaps after other attempts.
    private func begin(_ step: RequestStep, isRepeat: Bool = false) throws(HTTPFailure) -> RequestStep {
        guard let access = currentAccess() else { return start(step) }
        if case .respond = step { return start(step) }
        guard try access.check(step, of: handler) == .allowed else { return catchUp(body: nil, step) }
        switch step {
        case .write(let proposal, let then):
            let earlier = isRepeat ? retries : nil
            let sealed = try access.seal(proposal)
            let step = start(.write(sealed, then: then))
            if let earlier {
                earlier.proposal = sealed
                retries = earlier
            }
            return step
        case .administer(let request, let forwards, _, let then):
            return start(.administer(request, forwards: forwards, stamp: access.stamp, then: then))
        default: return start(step)
        }
    }

    private func start(_ step: RequestStep) -> RequestStep {
        switch step {
        case .respond: pending = nil
        case .write(let proposal, let then):
            pending = .write(then)
            hasActed = true
            if context.mayBeForwarded || context.isIdempotent { retries = WriteRetries(proposal, at: context.host.now) }
        case .query(_, let options, _, let then):
            pending = .read(then)
            isStaleRead = options.consistency == .stale
        case .administer(_, _, _, let then):
            pending = .change(then)
            hasActed = true
        case .report(_, _, let then): pending = .report(then)
        case .watch(_, let head, let then): pending = .watch(head: head, then)
        case .backUp(_, let head):
            pending = .backup(head: head)
            hasActed = true
        case .catchUp: break
        }
        return step
    }

    /// Call this when the request ends, even if its client has left. Nobody waits for the outcome.
    func cleanUp() {
        if let transaction = handler.takeCleanup() { submitUnattended(transaction) }
    }

    /// Keeps a request of several steps from acting for a client that has left.
    ///
    /// - Throws: a response if `step` is a write, or a success that is taken back instead.
    func checkClient(before step: RequestStep, hasLeft: @autoclosure () -> Bool) throws(HTTPFailure) {
        switch step {
        case .write where isForLeader && !handler.finishesWithoutClient && hasLeft(): throw .givenUp
        case .respond where dialect.needsCleanup:
            let undo = handler.takeUndo()
            guard !undo.isEmpty, hasLeft() else { return }
            for transaction in undo { submitUnattended(transaction) }
            throw .givenUp
        default: break
        }
    }

    private func submitUnattended(_ transaction: Transaction) {
        var proposal = context.forwarding(Proposal(transaction))
        proposal.stamp = access?.stamp ?? .none
        context.host.service.write(proposal, for: Caller(ReplySink { _ in }, requestID: 0))
    }

    // MARK: Tokens

    /// The id of the request's valid token, or 0.
    var tokenID: TokenID { access?.identity.token?.id ?? 0 }

    /// Whether the route would be denied, unless this node is behind.
    var needsCatchUp: Bool {
        guard let access, let verdict = try? access.check() else { return false }
        return verdict == .needsCatchUp
    }

    /// - Throws: the denial, or the response if the node could not catch up.
    func checkRoute(afterCatchingUp outcome: ReadOutcome) throws(HTTPFailure) {
        try requireCaughtUp(outcome)
        access?.catchUps += 1
        _ = try access?.check()
    }

    private func requireCaughtUp(_ outcome: ReadOutcome) throws(HTTPFailure) {
        guard case .notServed(let rejection) = outcome else { return }
        throw rejection == .noQuorum || rejection == .behind ? .tokensUnconfirmed : failure(ofRead: rejection)
    }

    /// The cluster may get its first token while a request runs.
    private func currentAccess() -> RequestAccess? {
        if access == nil, authenticator.isInUse { access = RequestAccess(endpoint, context, from: nil) }
        return access
    }

    private func catchUp(body: ByteBuffer?, _ step: RequestStep?) -> RequestStep {
        pending = .catchUp(body: body, step)
        access?.catchUps += 1
        if case .write(let proposal, _) = step { return .catchUp(heldBytes: proposal.bytes) }
        return .catchUp(heldBytes: body?.readableBytes ?? 0)
    }

    func step(afterCatchingUp outcome: ReadOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .catchUp(let body, let step) = pending else { throw .unexpectedResult }
        try requireCaughtUp(outcome)
        if let body { return try serve(body) }
        if let step { return try begin(step, isRepeat: true) }
        try confirmAccess()
        throw .tokensChanged
    }

    /// - Throws: the response if the token no longer allows the step in progress.
    func confirmAccess() throws(HTTPFailure) { _ = try currentAccess()?.confirm() }

    func noteEnd(with failure: HTTPFailure) { access?.noteEnd(with: failure) }

    // MARK: The node's replies. Each method returns the next step, or throws a response that is not a 200.

    /// - Parameter schedule: schedules another attempt, if it can.
    /// - Returns: nil if it did.
    func step(
        after outcome: WriteOutcome, retry schedule: (WriteRetries.Retry) -> Bool
    ) throws(HTTPFailure) -> RequestStep? {
        guard case .write(let then) = pending else { throw .unexpectedResult }
        let isRetried = retries?.retry(after: outcome, schedule) ?? false
        if isRetried { return nil }
        switch outcome {
        case .notApplied(.tokensChanged) where (access?.catchUps ?? 0) < Self.maxCatchUps:
            return catchUp(body: nil, access?.step)
        case .notApplied(let rejection):
            let failure = HTTPFailure.write(rejected: rejection, redirect: context.redirection)
            // An earlier attempt may still take effect, so this rejection does not mean that nothing was applied.
            guard let lost = retries?.lost, failure.location == nil else { throw failure }
            throw .write(unknown: lost)
        case .unknown(let reason): throw .write(unknown: reason)
        case .written(let version, let result):
            if case .decided(let decision, _) = result {
                try retries?.accept(decision)
                if decision.firstRun != 0 {
                    return try replay(Written(version: decision.firstRun, result: result), then)
                }
            }
            return try begin(then(Written(version: version, result: result), context))
        }
    }

    /// Responds as to the original request with the same idempotency key, and marks the response as a replay.
    private func replay(_ original: Written, _ then: RequestStep.Continuation<Written>) throws(HTTPFailure)
        -> RequestStep
    {
        do throws(HTTPFailure) {
            let step = try begin(then(original, context))
            guard case .respond(var response, let withoutValues) = step else { return step }
            response.markAsReplay()
            return .respond(response, withoutValues: withoutValues)
        } catch {
            var failure = error
            failure.isReplay = true
            throw failure
        }
    }

    func step(after outcome: ReadOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .read(let then) = pending else { throw .unexpectedResult }
        switch outcome {
        case .served(let result, let index):
            if try currentAccess()?.confirm(isRepeatable: true) == .needsCatchUp {
                return catchUp(body: nil, access?.step)
            }
            let visible = try access?.filter(result) ?? result
            return try begin(then(Served(value: visible, index: index), context))
        case .notServed(let rejection): throw failure(ofRead: rejection)
        }
    }

    func step(after outcome: AdminOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .change(let then) = pending else { throw .unexpectedResult }
        return try begin(then(outcome, context))
    }

    func step(after outcome: ReportOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .report(let then) = pending else { throw .unexpectedResult }
        return try begin(then(outcome, context))
    }

    /// The awaited change has occurred, or the wait has timed out.
    func step(after changes: WatchResult) throws(HTTPFailure) -> RequestStep {
        guard case .watch(_, let then) = pending else { throw .unexpectedResult }
        return try begin(then(changes, context))
    }

    func failure(ofRead rejection: Rejection) -> HTTPFailure {
        if isStaleRead, rejection == .noQuorum { return .timeNotReached }
        return .read(rejected: rejection, mayBeStale: endpoint.traits.contains(.takesConsistency))
    }

    /// The head of a streamed response for the state at `index`.
    func head(at index: LogIndex) -> Response? {
        switch pending {
        case .watch(let head, _): head
        case .backup(let head): head(index)
        default: nil
        }
    }

    /// Records the request's outcome in the audit log, if it is subject to auditing.
    func audit(by client: AuditRecord.Client, _ status: HTTPStatus?, because reason: String?) {
        guard let log = context.host.auditLog else { return }
        let isAlwaysAudited = endpoint.isForOperators || endpoint.traits.contains(.isAudited)
        let isDenied = status == .forbidden || access?.denial != nil
        // A transaction that only reads succeeds without acting, and is no write.
        let isAuditedWrite = log.includesWrites && endpoint.isWrite && (hasActed || status != .ok)
        guard isAlwaysAudited || isDenied || isAuditedWrite else { return }
        var record = AuditRecord(
            client: client, identity: access?.actor ?? .anonymous, method: method, path: endpoint.path,
            subject: handler.subject,
            status: status, reason: reason)
        // A stream may be denied after its head was sent.
        if let denial = access?.denial, status == .ok || status == nil {
            record.status = denial.status
            record.reason = denial.message
        }
        // Anybody can send a request that is rejected before it acts, so the lines for those are limited.
        if !hasActed || access?.denial != nil {
            let host = context.host
            guard let omitted = host.accessLog.admitAuditLine(of: record.identity, from: client.address, at: host.now)
            else { return }
            record.omitted = omitted
            record.reason = record.reason.map { String($0.prefix(AccessLog.maxReasonCharacters)) }
        }
        log.write(record)
    }
}
