import NIOCore
import VikService
import VikWire

/// Decides what one request may do, and decides again whenever the tokens change while it runs (invariant 44). Most
/// requests in a cluster without tokens have none. Bound to its connection's loop.
final class RequestAccess {
    enum Verdict {
        case allowed
        /// The request would be denied, but a token or right that this node lacks may be new.
        case needsCatchUp
    }

    /// For an operator's request: why it is rejected by the rule that applies without tokens, and why even with an
    /// admin token.
    @Boxed var operatorRejections: (byAddress: HTTPFailure?, byToken: HTTPFailure?)?
    private(set) var requester = Requester.anonymous
    /// Who acted. A request may outlast its token, which must not make it anonymous afterwards.
    private(set) var actor = Requester.anonymous
    /// The last step that was allowed. A write is kept as it was sealed, so that its values are held only once.
    private(set) var step: RequestStep?
    /// How often the node has caught up for this request.
    var catchUps = 0
    /// Set once the request has failed because of its token.
    @Boxed private(set) var denial: HTTPFailure?

    private let endpoint: Endpoint
    private let context: RequestContext
    private let authenticator: Authenticator
    private let address: SocketAddress?
    private var policy = TokenPolicy()
    private var generation: Authenticator.Generation?
    /// The tokens that last allowed the route. It is checked with the head and again with the body.
    private var routeAllowedIn: Authenticator.Generation?
    /// The denial that stands unless the node turns out to be behind.
    @Boxed private var openDenial: HTTPFailure?
    /// How far back the last step may read, if it reads the past.
    private var sealedLimit: (keys: KeyRange, oldest: LogIndex)?
    private var isUseNoted = false
    private var isObserved = false

    init(_ endpoint: Endpoint, _ context: RequestContext, from address: SocketAddress?) {
        self.endpoint = endpoint
        self.context = context
        authenticator = context.host.authenticator
        self.address = address
    }

    var stamp: AuthorizationStamp { AuthorizationStamp(token: requester.token?.id ?? 0, version: policy.version) }

    private var principal: Principal? {
        guard policy.version > 0, let token = requester.token else { return nil }
        return Principal(token: token.id, isEnforced: policy.mode == .enforce, isAdmin: token.rights.isAdmin)
    }

    /// Checks the request's route and, if given, its next step.
    ///
    /// - Parameter handler: the request's handler, if it has read the body.
    /// - Throws: the denial.
    func check(_ step: RequestStep? = nil, of handler: (any RequestHandler)? = nil) throws(HTTPFailure) -> Verdict {
        if case nil = step, routeAllowedIn == authenticator.refresh() { return .allowed }
        let verdict = try check(step, handler, mayWait: catchUps == 0)
        if verdict == .allowed { routeAllowedIn = generation }
        return verdict
    }

    private func check(_ step: RequestStep?, _ handler: (any RequestHandler)?, mayWait: Bool) throws(HTTPFailure)
        -> Verdict
    {
        if case .open = endpoint.access { return .allowed }
        refresh()
        openDenial = nil
        func verdict(on denial: HTTPFailure) throws(HTTPFailure) -> Verdict {
            guard mayWait, requester.kind == .invalid || requester.kind == .valid else { throw denial }
            openDenial = denial
            return .needsCatchUp
        }
        if policy.mode != .off, let denial = denialByRights(step, handler) {
            if policy.mode == .enforce { return try verdict(on: denial) }
            if !isObserved {
                isObserved = true
                note(denial, isRejected: false)
            }
        }
        // An admin token counts in every mode, or a remote admin who ends enforcement could not begin it again.
        let needsToken = policy.mode == .enforce || operatorRejections?.byAddress != nil
        let isJudgedByToken = policy.mode == .enforce || (needsToken && hasOperatorToken)
        if isJudgedByToken {
            if let rejection = operatorRejections?.byToken { throw rejection }
        } else if let rejection = operatorRejections?.byAddress {
            guard operatorRejections?.byToken == nil else { throw rejection }
            return try verdict(on: rejection)
        }
        if endpoint.traits.contains(.concernsTokens) {
            if mayWait, requester.kind == .invalid { return .needsCatchUp }
            if let denial = denialOfTokenChange(in: step, needsToken: needsToken) {
                return try verdict(on: denial)
            }
        }
        if let step { self.step = step }
        return .allowed
    }

    /// Whether the request's token may send this operator's request.
    private var hasOperatorToken: Bool {
        guard let token = requester.token else { return false }
        return token.rights.isAdmin || mayBackUp(token)
    }

    /// Returns the denial if `step` changes the tokens in a way that could lock the client out.
    ///
    /// - Parameter needsToken: whether the client would be rejected without its token.
    private func denialOfTokenChange(in step: RequestStep?, needsToken: Bool) -> HTTPFailure? {
        guard let command = step?.tokenCommand else { return nil }
        if let denial = denialOfDependingOnExpiry(by: command) { return denial }
        if command == .setMode(.enforce) { return denialOfEnforcing() }
        return needsToken ? denialOfLockout(by: command) : nil
    }

    /// Keeps a token that expires from becoming the only way to manage the cluster. A permanent admin cannot take away
    /// its own rights, so concurrent requests cannot either.
    private func denialOfDependingOnExpiry(by command: TokenCommand) -> HTTPFailure? {
        let tokens: any TokenDirectory = context.host.service.tokens
        let target: Token? = command.name.flatMap(tokens.token(named:))
        let isRequesterExpiring: Bool = requester.token?.expiry != nil
        let isAtRisk: Bool =
            switch command {
            case .createDated(_, _, let rights, let dating):
                rights.isAdmin && dating.seconds > 0 && !tokens.hasPermanentAdmin
            case .update(_, let rights) where rights.isAdmin: target?.expiry != nil && !tokens.hasPermanentAdmin
            case .update, .delete: isRequesterExpiring && target?.isPermanentAdmin == true
            case .setMode(.enforce): isRequesterExpiring && !tokens.hasPermanentAdmin
            default: false
            }
        guard isAtRisk else { return nil }
        return HTTPFailure(
            .conflict,
            "a token that expires could become the last admin token; create and use an admin token without a ttl")
    }

    /// Keeps an admin who depends on a token from taking away the rights or the secret that it is using.
    private func denialOfLockout(by command: TokenCommand) -> HTTPFailure? {
        guard let token = requester.token, !requester.isRoot, token.name == command.name else { return nil }
        let advice: String
        switch command {
        case .update(_, let rights) where rights.isAdmin: return nil
        case .update, .delete: advice = "cannot delete itself or give up admin; use another admin token"
        // This node may not have applied the rotation yet.
        case .finishRotation where !token.isRotating: advice = "is not being rotated"
        case .finishRotation where requester.secretPosition == 0:
            advice = "cannot finish its own rotation with the old secret; use the new one, or cancel the rotation"
        case .cancelRotation where requester.secretPosition == 1:
            advice = "cannot cancel its own rotation with the new secret; use the old one, or finish the rotation"
        default: return nil
        }
        return HTTPFailure(.conflict, "token \"\(token.name)\" \(advice)")
    }

    private func denialOfEnforcing() -> HTTPFailure? {
        guard let token = requester.token else {
            var failure = HTTPFailure.unauthorized(requester)
            failure.hint = "enforcing needs an admin token, as proof that somebody can still manage the cluster"
            return failure
        }
        return token.rights.isAdmin ? nil : .forbidden(token, to: "enforce tokens")
    }

    /// Checks the last step again, before its result is shown. The tokens are then at least as new as that result.
    ///
    /// - Parameter isRepeatable: whether the step can run again after the node has caught up. A node that is replaying
    ///   its log passes through states in which a valid token does not exist yet.
    func confirm(isRepeatable: Bool = false) throws(HTTPFailure) -> Verdict {
        // The node may have caught up since the step was sealed.
        if isRepeatable, catchUps == 0, let (keys, oldest) = sealedLimit, oldest < oldestState(of: keys) {
            return .needsCatchUp
        }
        guard generation != authenticator.refresh() else { return .allowed }
        let before: (TokenMode, LogIndex?) = (policy.mode, requester.token?.grantedAt)
        let verdict: Verdict = try check(step, nil, mayWait: isRepeatable && catchUps == 0)
        // The step was sealed for tokens that may have let it read further back.
        if isRepeatable, case .query(.history, _, _, _) = step, before != (policy.mode, requester.token?.grantedAt) {
            return .needsCatchUp
        }
        return verdict
    }

    /// The oldest state in which the request may see these keys (invariant 60). Check the request first.
    func oldestState(of keys: KeyRange) -> LogIndex {
        guard policy.mode == .enforce, let token = requester.token, !token.rights.historical.covers(keys) else {
            return 0
        }
        let status: NodeStatus = context.host.service.status
        // The records of lower levels do not tell a gained right from a rotation.
        return max(status.level < .safeDefaults ? token.id.createdAt : token.grantedAt, status.recentIndex)
    }

    private func refresh() {
        let current = authenticator.refresh()
        guard current != generation else { return }
        generation = current
        policy = authenticator.policy
        // Before the cluster's first token entry only the root token exists, and only these routes look for it.
        let needsIdentity =
            policy.version > 0 || endpoint.rejectionOfOthers != nil || endpoint.traits.contains(.concernsTokens)
        guard needsIdentity else { return }
        requester = authenticator.requester(of: context.authorization, acceptsSessions: context.acceptsSessions)
        if requester.kind == .valid || actor.kind != .valid { actor = requester }
        guard requester.kind == .valid, !isUseNoted else { return }
        isUseNoted = true
        context.host.accessLog.noteUse(of: requester, route: endpoint.path, from: address)
    }

    private func mayBackUp(_ token: Token) -> Bool { token.rights.mayBackUp && endpoint.traits.contains(.isForBackups) }

    private func denialByRights(_ step: RequestStep?, _ handler: (any RequestHandler)?) -> HTTPFailure? {
        guard requester.kind == .valid else { return .unauthorized(requester) }
        guard !requester.isAdmin else { return nil }
        // Only the steps of most routes need rights.
        if case .token = endpoint.access, step == nil, handler == nil { return nil }
        guard let token = requester.token else { return .unauthorized(requester) }
        let rights = token.rights
        let missing: String? =
            switch endpoint.access {
            case .admin where endpoint.traits.contains(.isForBackups): mayBackUp(token) ? nil : "take backups"
            case .admin: Rights.administering
            case .metrics: rights.mayReadMetrics ? nil : "read metrics"
            case .open, .token:
                handler?.allBranches.flatMap { rights.missing(for: $0.transaction, $0.reads) }
                    ?? step.flatMap { rights.missing(for: $0) }
            }
        return missing.map { .forbidden(token, to: $0) }
    }

    /// Adds what the node needs to know about the token.
    func seal(_ step: RequestStep) throws(HTTPFailure) -> RequestStep {
        sealedLimit = nil
        switch step {
        case .write(var write, let then):
            write.principal = principal
            return keep(try context.seal(write), then)
        case .propose(var proposal, let then):
            try context.reseal(&proposal, for: principal)
            return keep(proposal, then)
        case .administer(let request, let forwards, _, let then):
            return .administer(request, forwards: forwards, stamp: stamp, then: then)
        case .query(.history(var query), let options, let isLarge, let then) where policy.mode == .enforce:
            query.oldest = oldestState(of: query.keys)
            sealedLimit = (query.keys, query.oldest)
            return .query(.history(query), options, isLarge: isLarge, then: then)
        default: return step
        }
    }

    private func keep(_ proposal: consuming Proposal, _ then: @escaping RequestStep.Continuation<Written>)
        -> RequestStep
    {
        proposal.stamp = stamp
        let sealed = RequestStep.propose(proposal, then: then)
        step = sealed
        return sealed
    }

    /// Removes the leases and keys that the token may not see.
    func filter(_ result: QueryResult) throws(HTTPFailure) -> QueryResult {
        guard policy.mode == .enforce else { return result }
        switch result {
        case .lease(var lease?):
            guard principal?.controlsLease(of: lease.owner) == true, let readable = requester.token?.rights.readable
            else {
                throw .leaseForbidden(lease.id)
            }
            lease.keys?.removeAll { !readable.contains($0) }
            return .lease(lease)
        // `next` may be another token's lease, so no response may show it; see ``LeaseListing``.
        case .leases(let leases, let next):
            return .leases(leases.filter { [principal] in principal?.controlsLease(of: $0.owner) == true }, next: next)
        default: return result
        }
    }

    /// Counts and logs the request's failure if its token was the cause.
    func noteEnd(with failure: HTTPFailure) {
        // Another fault of the request must not hide that its token would have been denied.
        let isClientError = (400..<500).contains(failure.status.rawValue)
        let cause = isClientError ? (openDenial ?? failure) : failure
        let lacksRight = cause.code == .forbidden && policy.mode == .enforce
        guard cause.code == .unauthorized || lacksRight else { return }
        denial = cause
        note(cause, isRejected: true)
    }

    private func note(_ failure: HTTPFailure, isRejected: Bool) {
        let host = context.host
        host.accessLog.note(
            failure, isRejected: isRejected, of: requester, route: endpoint.path, from: address, at: host.now)
    }
}

extension RequestStep {
    fileprivate var tokenCommand: TokenCommand? {
        if case .write(let write, _) = self, case .token(let command) = write.body { return command }
        if case .propose(let proposal, _) = self, case .token(let command) = proposal.outline { return command }
        return nil
    }
}
