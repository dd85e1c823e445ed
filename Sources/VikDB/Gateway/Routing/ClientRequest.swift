import NIOCore
import VikService
import VikWire

/// A client request, from its head to its response: the state machine that takes the steps of its ``RequestHandler``
/// as far as its token allows, and translates the node's rejections. Bound to its connection's loop.
///
///     receiving ──body──► waiting for the node ──last reply──► responding
///         │                    │      ▲
///         │                    ▼      │
///         └───────────────► catching up
///
/// Each reply leads to the next step, so a request may wait several times, or not at all. A thrown failure ends it in
/// any state. A write that is retried stays in `writing`, and a replay is an ordinary reply to a write.
///
/// A class, like its context, because copying either would retain a dozen references at every step.
final class ClientRequest {
    /// What the request waits for, and how it then continues.
    private enum State {
        case receiving
        case writing(then: RequestStep.Continuation<Written>)
        /// - isStale: whether the read allows a stale state.
        case reading(isStale: Bool, then: RequestStep.Continuation<Served<QueryResult>>)
        case readingFolder(then: RequestStep.Continuation<FolderObject>)
        case administering(then: RequestStep.Continuation<AdminOutcome>)
        case awaitingReport(then: RequestStep.Continuation<ReportOutcome>)
        indirect case watching(head: Response?, then: RequestStep.Continuation<WatchResult>)
        case backingUp(head: (LogIndex) -> Response)
        /// The node is applying what it lacks, after which the token is checked again.
        indirect case catchingUp(then: Resumption)
        case responding
    }

    /// How the request continues once the node has caught up.
    private enum Resumption {
        /// The route was in doubt, so the handler has not seen the body yet.
        case serve(ByteBuffer)
        /// The step was in doubt, or the tokens changed while the node had it.
        case retake(RequestStep)
        /// The tokens changed during a step that was never checked, and so was not kept. The client must try again.
        case reject

        /// The memory that the request holds meanwhile.
        var heldBytes: Int {
            switch self {
            case .serve(let body): body.readableBytes
            case .retake(.write(let write, _)): write.bytes
            case .retake(.propose(let proposal, _)): proposal.bytes
            case .retake(.serveEach(let requests)): requests.heldBytes
            case .retake, .reject: 0
            }
        }
    }

    /// How often a request may wait for the node to catch up: once before a denial, and then for each write that the
    /// leader rejects because its token has changed.
    private static let maxCatchUps = 4

    let endpoint: Endpoint
    let method: RequestMethod
    let dialect: Dialect
    private(set) var handler: any RequestHandler
    let context: RequestContext
    private var state = State.receiving
    /// Set once a write is proposed that may be sent again.
    private var retries: WriteRetries?
    /// The body is chunked, as it is when a client streams its input.
    private let isStream: Bool
    private let authenticator: Authenticator
    /// Nil while nothing needs checking: the cluster has no tokens, and the request has none and is no operator's.
    private(set) var access: RequestAccess?
    /// Whether the node was asked for a write, a change of the cluster or a backup.
    private(set) var hasActed = false

    /// - Throws: an error response if the path is unknown or does not support the method.
    init(
        _ method: RequestMethod, _ target: String, in dialect: Dialect, _ fields: RequestFields,
        from address: @autoclosure () -> SocketAddress?, _ host: any RequestHost, isGrouped: Bool = false
    ) throws(HTTPFailure) {
        let (target, authority) = try RequestTarget.originForm(target)
        let options = host.options
        let endpoint: Endpoint
        if method == .other, fields.source.isPreflight, fields.source.origin != nil {
            endpoint = EndpointTable.preflight
            handler = try endpoint.parse(Span(), Span(), options.limits)
        } else {
            (endpoint, handler) = try dialect.route(method, target, fields, options.limits, host)
        }
        self.endpoint = endpoint
        self.method = method
        self.dialect = dialect
        isStream = fields.isChunked
        authenticator = host.authenticator
        let hasToken = fields.authorization != nil && host.authenticator.isInUse
        // Clients drop their credentials at a redirect, and may be unable to send a raw value again.
        let hasRawBody = endpoint.body?(options.limits).isJSON == false
        let isNeverRedirected = isGrouped || hasToken || hasRawBody || endpoint.traits.contains(.isNeverRedirected)
        let forwardsByDefault = isGrouped || hasToken || options.forwardsWrites
        context = RequestContext(
            LeaderRedirect.Request(target: target, host: authority ?? fields.host), fields,
            acceptsSessions: dialect.acceptsSessions,
            mayBeForwarded: try Self.mayBeForwarded(endpoint, target, byDefault: forwardsByDefault),
            isNeverRedirected: isNeverRedirected, isGrouped: isGrouped, host: host)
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

    /// Whether this node may forward the request to the leader, where it could arrive after later requests that its
    /// client sent elsewhere. Even a leader forwards pending requests if it resumes after another node was elected.
    var isForLeader: Bool { context.mayBeForwarded || endpoint.traits.contains(.isGroup) }

    // MARK: Steps

    /// The first step, once the request is complete.
    ///
    /// - Throws: an error response if the body is invalid for the endpoint.
    func serve(_ body: ByteBuffer) throws(HTTPFailure) -> RequestStep {
        if isStream, body.readableBytes == 0, endpoint.isWrite, endpoint.body?(context.limits).isJSON == true {
            throw .malformed(
                "the body is an empty stream: after a redirect the client may have had nothing left to "
                    + "send; add forward=true, which avoids the redirect")
        }
        if try currentAccess()?.check() == .needsCatchUp { return catchUp(then: .serve(body)) }
        if body.readableBytes > 0, endpoint.body == nil { try checkUnused(body) }
        let step = try handler.serve(body, context)
        return try proceed(to: step)
    }

    /// Returns `step` as the node must get it, or a catch-up if the token does not allow it yet.
    ///
    /// - Throws: the denial.
    private func proceed(to step: RequestStep) throws(HTTPFailure) -> RequestStep {
        guard let access = currentAccess() else {
            guard case .write(let write, let then) = step else { return enterState(for: step) }
            return enterState(for: .propose(try context.seal(write), then: then))
        }
        if case .respond = step { return enterState(for: step) }
        guard try access.check(step, of: handler) == .allowed else { return catchUp(then: .retake(step)) }
        return enterState(for: try access.seal(step))
    }

    /// - Returns: `step`.
    private func enterState(for step: RequestStep) -> RequestStep {
        switch step {
        case .respond, .serveEach: state = .responding
        case .write: preconditionFailure("a write is sealed before it reaches the node")
        case .propose(let proposal, let then):
            state = .writing(then: then)
            hasActed = true
            if context.mayBeForwarded || context.isIdempotent { retries = WriteRetries(proposal, at: context.host.now) }
        case .query(_, let options, _, let then): state = .reading(isStale: options.consistency == .stale, then: then)
        case .readFolder(_, let then): state = .readingFolder(then: then)
        case .administer(_, _, _, let then):
            state = .administering(then: then)
            hasActed = true
        case .report(_, _, let then): state = .awaitingReport(then: then)
        case .watch(_, let head, let then): state = .watching(head: head, then: then)
        case .backUp(_, let head):
            state = .backingUp(head: head)
            hasActed = true
        case .catchUp: break
        }
        return step
    }

    /// The head of a streamed response for the state at `index`.
    func head(at index: LogIndex) -> Response? {
        switch state {
        case .watching(let head, _): head
        case .backingUp(let head): head(index)
        default: nil
        }
    }

    // MARK: The node's replies. Each `step` method returns the next step, or throws a response that is not a 200.

    /// - Parameter schedule: schedules another attempt, if it can.
    /// - Returns: nil if it did.
    func step(
        after outcome: WriteOutcome, retry schedule: (WriteRetries.Retry) -> Bool
    ) throws(HTTPFailure) -> RequestStep? {
        guard case .writing(let then) = state else { throw .unexpectedResult }
        let isRetried = retries?.retry(after: outcome, schedule) ?? false
        if isRetried { return nil }
        switch outcome {
        case .notApplied(.tokensChanged) where mayCatchUp: return catchUpToRetakeLastStep()
        case .notApplied(let rejection): throw failure(ofWrite: rejection)
        case .unknown(let reason): throw .write(unknown: reason)
        case .written(let version, let result):
            if case .decided(let decision, _) = result {
                try retries?.accept(decision)
                if decision.firstRun != 0 {
                    return try replay(Written(version: decision.firstRun, result: result), then)
                }
            }
            return try proceed(to: then(Written(version: version, result: result), context))
        }
    }

    func step(after outcome: ReadOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .reading(_, let then) = state else { throw .unexpectedResult }
        switch outcome {
        case .served(let result, let index):
            if try currentAccess()?.confirm(isRepeatable: true) == .needsCatchUp { return catchUpToRetakeLastStep() }
            let visible = try access?.filter(result) ?? result
            return try proceed(to: then(Served(value: visible, index: index), context))
        case .notServed(let rejection): throw handler.failure(ofRead: rejection) ?? failure(ofRead: rejection)
        }
    }

    func step(after outcome: FolderOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .readingFolder(let then) = state else { throw .unexpectedResult }
        // Also before a failure, which may name a key.
        if try currentAccess()?.confirm(isRepeatable: true) == .needsCatchUp { return catchUpToRetakeLastStep() }
        switch outcome {
        case .served(let folder): return try proceed(to: then(folder, context))
        case .notServed(let rejection): throw failure(ofRead: rejection)
        case .failed(let failure): throw failure
        }
    }

    func step(after outcome: AdminOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .administering(let then) = state else { throw .unexpectedResult }
        return try proceed(to: then(outcome, context))
    }

    func step(after outcome: ReportOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .awaitingReport(let then) = state else { throw .unexpectedResult }
        return try proceed(to: then(outcome, context))
    }

    /// The awaited change has occurred, or the wait has timed out.
    func step(after changes: WatchResult) throws(HTTPFailure) -> RequestStep {
        guard case .watching(_, let then) = state else { throw .unexpectedResult }
        return try proceed(to: then(changes, context))
    }

    func failure(ofRead rejection: Rejection) -> HTTPFailure {
        if case .reading(isStale: true, then: _) = state, rejection == .noQuorum { return .timeNotReached }
        return .read(rejected: rejection, mayBeStale: endpoint.traits.contains(.takesConsistency))
    }

    // MARK: Writes that are sent more than once

    /// Ends the request with a failure, and returns that with the outcome that its client is told.
    func end(with failure: HTTPFailure) -> HTTPFailure {
        var failure: HTTPFailure = failure
        if endpoint.isWrite, failure.outcome == nil { failure.outcome = .notApplied }
        // The write was sent again although an earlier attempt may still take effect.
        if retries?.lost != nil { failure.outcome = .unknown }
        noteEnd(with: failure)
        return failure
    }

    private func failure(ofWrite rejection: Rejection) -> HTTPFailure {
        let failure = HTTPFailure.write(rejected: rejection, redirect: context.redirection)
            .explained(by: context.host.service)
        // An earlier attempt may still take effect, so this rejection does not mean that nothing was applied.
        guard let lost = retries?.lost, failure.location == nil else { return failure }
        return .write(unknown: lost)
    }

    /// Proceeds to a step after a catch-up. A write keeps the deadline of the earlier attempts, and any open outcome.
    private func retake(_ step: RequestStep) throws(HTTPFailure) -> RequestStep {
        let earlier = retries
        let next = try proceed(to: step)
        if let earlier, case .propose(let sealed, _) = next {
            earlier.proposal = sealed
            retries = earlier
        }
        return next
    }

    /// Responds as to the original request with the same idempotency key, and marks the response as a replay.
    private func replay(_ original: Written, _ then: RequestStep.Continuation<Written>) throws(HTTPFailure)
        -> RequestStep
    {
        do throws(HTTPFailure) {
            let step = try proceed(to: then(original, context))
            guard case .respond(var response, let withoutValues) = step else { return step }
            response.markAsReplay()
            return .respond(response, withoutValues: withoutValues)
        } catch {
            var failure = error
            failure.isReplay = true
            throw failure
        }
    }

    // MARK: Tokens

    /// The id of the request's valid token, or 0.
    var tokenID: TokenID { access?.requester.token?.id ?? 0 }

    /// The cluster may get its first token while a request runs.
    private func currentAccess() -> RequestAccess? {
        if access == nil, authenticator.isInUse { access = RequestAccess(endpoint, context, from: nil) }
        return access
    }

    /// - Throws: the response if the token no longer allows the step in progress.
    func confirmAccess() throws(HTTPFailure) { _ = try currentAccess()?.confirm() }

    func noteEnd(with failure: HTTPFailure) { access?.noteEnd(with: failure) }

    // MARK: Catching up, since this node's tokens may be outdated

    /// Whether the route would be denied, unless this node is behind.
    var needsCatchUp: Bool {
        guard let access, let verdict = try? access.check() else { return false }
        return verdict == .needsCatchUp
    }

    private var mayCatchUp: Bool { (access?.catchUps ?? 0) < Self.maxCatchUps }

    private func catchUp(then resumption: Resumption) -> RequestStep {
        state = .catchingUp(then: resumption)
        access?.catchUps += 1
        return .catchUp(heldBytes: resumption.heldBytes)
    }

    private func catchUpToRetakeLastStep() -> RequestStep {
        guard let step = access?.step else { return catchUp(then: .reject) }
        return catchUp(then: .retake(step))
    }

    func step(afterCatchingUp outcome: ReadOutcome) throws(HTTPFailure) -> RequestStep {
        guard case .catchingUp(let resumption) = state else { throw .unexpectedResult }
        try requireCaughtUp(outcome)
        switch resumption {
        case .serve(let body): return try serve(body)
        case .retake(let step): return try retake(step)
        case .reject:
            try confirmAccess()
            throw .tokensChanged
        }
    }

    /// Ends a catch-up that ran while the body was arriving.
    ///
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
}
