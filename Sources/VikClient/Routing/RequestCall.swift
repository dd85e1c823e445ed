import NIOHTTP1

/// The attempts at one request: what each sends, whether another follows, and what the caller is told. It has no clock
/// or connection; ``RequestRouter`` carries it out.
///
/// A write that may have arrived is never reported as not applied. A write of keys is sent again only with the same
/// idempotency key, because a frozen node may deliver an earlier attempt after others have overwritten its effect.
package struct RequestCall: Sendable {
    /// The request as it is sent to one node.
    package struct Transmission: Sendable {
        package let request: APIRequest
        /// How long the node may be silent.
        let silence: Duration
    }

    /// How an attempt at one endpoint, with its redirects, has ended.
    package enum Outcome: Sendable {
        case responded(APIResponse)
        /// The same request may succeed in a moment, or elsewhere.
        case busy(APIResponse)
        /// Nothing was sent, or the request can safely be retried.
        case failed(String)
        /// The same, after a redirect.
        case misdirected(String)
    }

    /// What follows a failed attempt.
    package enum Step: Equatable, Sendable {
        /// Only another node can serve the request, and a new connection may reach one behind the same endpoint.
        case redial
        /// The node is overloaded, and every other would send the write back to it.
        case stay(RetrySchedule.Step)
        /// Go to ``RequestCall/position``. In an overload, new connections would only add to it.
        case moveOn(RetrySchedule.Step, keepsConnection: Bool)
    }

    /// The cluster remembers an idempotency key for ten minutes at least, which leaves the last attempt one to arrive.
    private static let maxRetryTime: Duration = .seconds(9 * 60)

    package let request: APIRequest
    /// If false, every endpoint gets a full attempt even after the deadline.
    let isStrict: Bool
    /// How long a node may be silent if the request can be retried elsewhere.
    private(set) var silence: Duration
    /// False while the call looks behind its endpoints for a node that a redirect has failed to reach.
    private(set) var followsRedirects: Bool = true
    /// Why the last attempt failed.
    private(set) var reason: String = "timed out before the request was sent"
    private(set) var attemptStart: ContinuousClock.Instant
    /// What to add to a pause, because the last node has asked for it.
    private(set) var retryAfter: Duration = .zero

    private let start: ContinuousClock.Instant
    let deadline: ContinuousClock.Instant
    private let maxAttempt: Duration
    private let hasSingleEndpoint: Bool
    private var schedule: RetrySchedule
    private let idempotencyKey: String?
    /// When the first attempt began that may have been applied. This clock counts the time of a suspend.
    private var openSince: ContinuousClock.Instant?
    /// Whether a node has got the request, and has then been silent for as long as it may.
    private var hasMetSilence: Bool = false
    private var overloads: Int = 0
    /// A node's own explanation is more useful than the news that another node is down.
    private var busy: APIResponse?
    private var gone: APIResponse?

    /// - Parameters:
    ///   - spareKey: the idempotency key to use if the request has none; nil to do without.
    ///   - silence: how long the first node may be silent. Later ones get at most `maxAttempt` beyond the deadline.
    package init(
        _ request: APIRequest, spareKey: String?, endpointCount: Int, first: Int,
        during time: ClosedRange<ContinuousClock.Instant>, isStrict: Bool, silence: Duration, maxAttempt: Duration
    ) {
        self.request = request
        self.isStrict = isStrict
        self.silence = silence
        self.maxAttempt = maxAttempt
        idempotencyKey = request.isRoutedByClient ? request.idempotencyKey ?? spareKey : nil
        start = time.lowerBound
        attemptStart = start
        deadline = time.upperBound
        hasSingleEndpoint = endpointCount == 1
        schedule = RetrySchedule(
            endpointCount: endpointCount, first: first, deadline: deadline, triesEveryEndpoint: !isStrict)
    }

    /// The endpoint of the next attempt.
    var position: Int { schedule.position }

    /// Whether the request may be sent again after an unknown outcome.
    var canRetry: Bool { request.isRoutedByClient ? idempotencyKey != nil : request.mayRepeat }
    private var mayBeApplied: Bool { openSince != nil }

    /// Whether the whole timeout is shorter than a node may be silent, and so is no measure of the node.
    var isBrief: Bool { schedule.failures == 0 && overloads == 0 && deadline - start < silence }

    func hasTimedOut(at now: ContinuousClock.Instant) -> Bool { isStrict && deadline <= now }

    func limit(_ silence: Duration) -> WaitLimit { WaitLimit(silence: silence, deadline: isStrict ? deadline : nil) }

    // MARK: One attempt

    package mutating func beginAttempt(at now: ContinuousClock.Instant) { attemptStart = now }

    /// Whether this attempt may use all the remaining time, even if the request could be retried elsewhere.
    private var isLastAttempt: Bool {
        // A single endpoint may be a proxy with a frozen node. A write finds that out by its probe.
        let mayTryAnotherNode = hasSingleEndpoint && !hasMetSilence && request.isPatient && !request.isWrite
        return schedule.hasTriedOthers && !isStrict && !mayTryAnotherNode
    }

    /// - Throws: if the cluster may have forgotten an earlier attempt by now.
    func idempotencyKey(at now: ContinuousClock.Instant) throws(VikError) -> String? {
        if idempotencyKey != nil, let openSince, now - openSince >= Self.maxRetryTime { throw .lost(reason) }
        return idempotencyKey
    }

    /// - Throws: as ``idempotencyKey(at:)`` does.
    package func transmission(forwarded: Bool, at now: ContinuousClock.Instant) throws(VikError) -> Transmission {
        var sent: APIRequest = request.isRoutedByClient ? request.routed(forwarded: forwarded) : request
        if let key = try idempotencyKey(at: now) { sent.fields.append((name: "Idempotency-Key", value: key)) }
        let canMoveOn = canRetry && !isLastAttempt
        let patience = canMoveOn ? silence + request.pollTime : max(deadline - attemptStart, maxAttempt)
        return Transmission(request: sent, silence: patience)
    }

    /// Records that the request was sent, but got no response.
    ///
    /// - Throws: if it cannot be sent again.
    package mutating func noteLoss(of transmission: Transmission, after waited: Duration, _ reason: String)
        throws(VikError)
    {
        guard canRetry else { throw .lost(reason) }
        if request.isWrite { openSince = openSince ?? attemptStart }
        if waited >= transmission.silence { hasMetSilence = true }
    }

    package func outcome(of response: APIResponse) -> Outcome {
        maySucceedLater(response) ? .busy(response) : .responded(response)
    }

    /// Whether a retry is both safe and likely to help.
    private func maySucceedLater(_ response: APIResponse) -> Bool {
        let isInvited = response.headers.contains(name: "Retry-After")
        if canRetry { return isInvited || response.isTemporaryFailure }
        guard isInvited, let rejection = response.rejection else { return false }
        return rejection.outcome == "not_applied" || request.path.hasPrefix("/cluster/")
    }

    // MARK: Between attempts

    /// - Parameter isCutShort: whether the deadline or a cancellation has ended the attempt.
    /// - Returns: the final response; nil if the attempt has failed.
    package mutating func accept(_ outcome: Outcome, from endpoint: @autoclosure () -> String, isCutShort: Bool)
        throws(VikError) -> APIResponse?
    {
        switch outcome {
        case .responded(let response) where response.status == 410 && request.readsHistory: gone = response
        case .responded(let response):
            guard !mayBeApplied || response.settlesEarlierAttempts(of: request) else {
                throw .lost("a retry was rejected with status \(response.status)")
            }
            return response
        case .busy(let response):
            if !request.isPatient, !mayBeApplied { return response }
            busy = response
            if request.isWrite, response.leavesOutcomeOpen { openSince = openSince ?? attemptStart }
            reason = "\(endpoint()) cannot serve it yet"
        case .failed(let why), .misdirected(let why):
            // An attempt that was cut short says less than the one before it.
            if schedule.failures == 0 || !isCutShort { reason = why }
        }
        return nil
    }

    package mutating func step(after outcome: Outcome, at now: ContinuousClock.Instant) -> Step {
        // The request itself may be slow, wherever it goes, so the next node gets longer.
        if isStrict, now - attemptStart >= silence { silence *= 2 }
        let isMisdirectedRead = if case .misdirected = outcome { !request.isWrite } else { false }
        let needsAnotherNode = isMisdirectedRead || (gone != nil && request.searchesBalancer)
        let redials = needsAnotherNode && schedule.redial(at: now)
        followsRedirects = !(redials && isMisdirectedRead)
        if redials { return .redial }
        let overload: APIResponse? =
            if case .busy(let response) = outcome, response.status == 429 { response } else { nil }
        let isOverloaded: Bool = overload != nil
        retryAfter = min(overload?.retryAfter ?? .zero, silence)
        if isOverloaded, request.isWrite, request.isPatient {
            overloads += 1
            return .stay(now < deadline ? .pause(Backoff.pause(number: overloads)) : .giveUp)
        }
        let step = schedule.fail(at: now, isTemporary: request.isPatient)
        let isGoneEverywhere = gone != nil && schedule.hasTriedAll
        return .moveOn(isGoneEverywhere ? .giveUp : step, keepsConnection: isOverloaded)
    }

    /// Ends the call without a final response.
    ///
    /// - Returns: the most useful rejection; nil if no node has responded.
    package func giveUp() throws(VikError) -> APIResponse? {
        if mayBeApplied { throw .lost(reason) }
        return gone ?? busy
    }
}

extension VikError {
    fileprivate static func lost(_ reason: String) -> VikError {
        VikError(.unavailable, "\(reason); the write may have taken effect, or may still do so", outcome: .unknown)
    }
}

extension APIRequest {
    /// The client can take writes of keys to the leader itself. Membership changes must be forwarded, because a node
    /// accepts them only from its own machine and from other members.
    var isRoutedByClient: Bool { isWrite && path.hasPrefix("/kv/") }

    /// The same request, which tells a follower whether to forward it or to redirect.
    func routed(forwarded: Bool) -> APIRequest {
        let parts = path.split(separator: "?", maxSplits: 1)
        let parameters = parts.dropFirst().flatMap { $0.split(separator: "&") }.filter { !$0.hasPrefix("forward=") }
        var write = self
        write.path = "\(parts[0])?" + (parameters + ["forward=\(forwarded)"]).joined(separator: "&")
        return write
    }
}

extension APIResponse {
    /// Whether a write that got this error may have been applied. A proxy can give up before the node does.
    var leavesOutcomeOpen: Bool { rejection.map { $0.outcome == "unknown" } ?? (status >= 500) }

    /// Whether this response to a retry also tells what became of earlier attempts. Only a verdict from the log does:
    /// a proxy, or a node with lower limits, can reject a write that another node has applied.
    func settlesEarlierAttempts(of request: APIRequest) -> Bool {
        guard let rejection else { return status == 200 }
        guard request.isRoutedByClient else { return status < 500 && ![401, 403, 413].contains(status) }
        let verdicts = ["precondition_failed", "lease_not_found", "key_not_found", "conflict"]
        return rejection.replayed == true || verdicts.contains(rejection.code)
    }
}
