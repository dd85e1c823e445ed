import Logging
import NIOCore
import NIOHTTP1

/// Sends one request at a time to whichever node of a cluster can serve it. Copies share a connection, so only one copy
/// may be in use.
///
/// It follows redirects, and moves to the next endpoint when a node is silent or busy. A write that must not be applied
/// twice gets an idempotency key, so it can be retried until its outcome is known. Without a key, a write is retried
/// only if the node says that it was not applied, or under the rule of ``RoutedRequest``.
struct RequestRouter: Sendable {
    /// What a client has learned about where to send requests.
    struct Route: Equatable {
        /// The endpoint to try first.
        var position = 0
        /// Counts the failures that led here. A proxy takes another node for each turn.
        var turn: Int = 0
        /// The node that this endpoint last redirected to.
        var shortcut: APITarget?
        /// Whether followers forward writes instead of redirecting them.
        var forwards: Bool
        /// When to try redirects again, if forwarding was only a fallback.
        var forwardsUntil: Instant?

        mutating func moveOn(endpointCount: Int) {
            position = (position + 1) % endpointCount
            turn += 1
            shortcut = nil
        }
    }

    static let defaultMaxAttempt = Duration.seconds(3)
    /// The connect timeout after a redirect. It is short because advertised addresses, such as those of containers, may
    /// be unreachable from here; the follower can then forward the write.
    private static let maxDetour = Duration.milliseconds(400)
    /// How long a connection may be idle before a write needs another probe.
    private static let maxIdle = Duration.seconds(1)
    /// A node that was silent this long before a cancellation is not tried first next time. Otherwise a caller with a
    /// short timeout of its own would never get past a hung node.
    private static let suspiciousSilence = Duration.milliseconds(100)
    /// How long a fallback lasts: to forwarding, or to writes without idempotency keys.
    private static let fallbackTime = Duration.seconds(60)
    /// However short the timeout, a node is not given up for another sooner than this.
    private static let minAttempt = Duration.milliseconds(500)
    /// Nodes redirect at most twice: to the leader, and from a node that has just lost leadership.
    private static let maxRedirects = 5
    /// The lowest `Vik-Level` with idempotency keys.
    private static let idempotencyLevel = 4

    let endpoints: [APITarget]
    let dialer: Dialer
    var route: Route
    /// How long one node may be silent while there are others to try.
    var maxAttempt = defaultMaxAttempt
    var choosesIdempotencyKeys = true

    /// Whether any node has ever accepted a connection.
    private var hasConnected = false
    private var connection: NodeConnection?
    private var lastResponse = Instant.now
    /// Nil until a node has responded to a probe.
    private var clusterHasIdempotencyKeys: Bool?
    private var keylessUntil = Instant.now

    /// The state of the request in progress.
    private struct Call {
        /// Nil: none is sent.
        var idempotencyKey: String?
        /// Nil if attempts may run beyond the timeout.
        let deadline: Instant?
        /// How long a node may be silent if the request can be retried elsewhere.
        var silence: Duration
        /// Whether an earlier attempt may have been applied.
        var isLost = false
        /// How long a node may be silent if the request cannot be retried elsewhere.
        var remaining = Duration.zero
        /// Whether this attempt may use all of `remaining`, even if the request could be retried elsewhere.
        var isLast = false
        /// Whether more time has passed than an election takes.
        var isLate = false
        /// Whether a node has got the request, and has then been silent for as long as it may.
        var hasMetSilence: Bool = false
        /// False while the call looks behind its endpoints for a node that a redirect has failed to reach.
        var followsRedirects: Bool = true

        var isStrict: Bool { deadline != nil }
        var isOver: Bool {
            if Task.isCancelled { return true }
            guard let deadline else { return false }
            return deadline <= .now
        }

        func limit(_ silence: Duration) -> WaitLimit { WaitLimit(silence: silence, deadline: deadline) }
    }

    private enum Attempt {
        case responded(APIResponse)
        /// The same request may succeed in a moment, or elsewhere.
        case busy(APIResponse)
        /// Nothing was sent, or the request can safely be retried.
        case failed(String)
        /// The same, after a redirect.
        case misdirected(String)
    }

    /// - Parameter endpoints: at least one, in the order in which to try them.
    init(_ endpoints: [APITarget], _ dialer: Dialer) {
        self.endpoints = endpoints
        self.dialer = dialer
        // A single endpoint may be a proxy, and a token must not follow redirects to unknown hosts.
        route = Route(forwards: endpoints.count == 1 || dialer.token != nil)
    }

    /// Makes the next endpoint the first to try.
    mutating func moveOn() { route.moveOn(endpointCount: endpoints.count) }

    var hasConnection: Bool { connection != nil }

    /// Whether a request on this route would use its connection.
    func isConnected(for route: Route) -> Bool {
        let label = ProxyRoute.label(turn: route.turn, endpointCount: endpoints.count)
        return connection?.target == route.shortcut ?? endpoints[route.position] && connection?.route == label
    }
    var proxyRoute: String? { ProxyRoute.label(turn: route.turn, endpointCount: endpoints.count) }

    /// How long the first node may be silent, so that there is time left for others.
    func firstAttempt(within timeout: Duration) -> Duration { min(maxAttempt, max(timeout / 4, Self.minAttempt)) }

    /// Retries a request until a node gives a final response, the deadline passes or the task is cancelled. A rejected
    /// token is replaced once.
    ///
    /// - Parameters:
    ///   - isStrict: if false, every endpoint gets a full attempt even after the deadline.
    ///   - whenPausing: called after each round of failed attempts.
    mutating func send(
        _ request: APIRequest, until deadline: Instant, isStrict: Bool = true,
        whenPausing: (VikError) -> Void = { _ in }
    ) async throws(VikError) -> APIResponse {
        let start = Instant.now
        var call = Call(
            idempotencyKey: request.idempotencyKey, deadline: isStrict ? deadline : nil,
            silence: isStrict ? firstAttempt(within: deadline - start) : maxAttempt)
        if let end = route.forwardsUntil, end <= start {
            route = Route(position: route.position, turn: route.turn, forwards: false)
        }
        let mayChooseKey = choosesIdempotencyKeys && start >= keylessUntil
        if call.idempotencyKey == nil, request.isRoutedByClient, mayChooseKey {
            call.idempotencyKey = Self.randomIdempotencyKey()
        }
        var schedule = RetrySchedule(
            endpointCount: endpoints.count, first: route.position, deadline: deadline, triesEveryEndpoint: !isStrict)
        // A node's own explanation is more useful than the news that another node is down.
        var busy: APIResponse?
        var gone: APIResponse?
        var reason = "timed out before the request was sent"
        let tokenDeadline = isStrict ? deadline : max(deadline, start + maxAttempt)
        var token = try await dialer.token?.obtain(until: tokenDeadline, on: dialer.group.any())
        attempts: while !call.isOver {
            let now = Instant.now
            call.remaining = max(deadline - now, maxAttempt)
            // A single endpoint may be a proxy with a frozen node. A write finds that out by its probe.
            let mayTryAnotherNode = endpoints.count == 1 && !call.hasMetSilence && request.isPatient && !request.isWrite
            call.isLast = schedule.hasTriedOthers && !isStrict && !mayTryAnotherNode
            let timeForElection = min((deadline - start) / 2, maxAttempt)
            call.isLate = schedule.hasTriedOthers && now - start >= timeForElection
            var isOverloaded = false
            let outcome = try await attempt(request, &call)
            switch outcome {
            case .responded(let response) where response.status == 410 && request.readsHistory: gone = response
            case .responded(let response):
                if response.isDenial, let rejected = token.take(), let shared = dialer.token {
                    let isReplaced = await shared.replace(
                        rejected: rejected, until: tokenDeadline, on: dialer.group.any())
                    if isReplaced { continue }
                }
                if response.status >= 500, isStrict { moveOn() }
                guard !call.isLost || response.settlesEarlierAttempts(of: request) else {
                    throw .lost("a retry was rejected with status \(response.status)")
                }
                return response
            case .busy(let response):
                if !request.isPatient { return response }
                busy = response
                isOverloaded = response.status == 429
                if request.isWrite, response.leavesOutcomeOpen { call.isLost = true }
                reason = "\(endpoint) cannot serve it yet"
            case .failed(let why), .misdirected(let why):
                // An attempt that the deadline cut short says less than the one before it.
                if schedule.failures == 0 || !call.isOver { reason = why }
            }
            if !Task.isCancelled {
                dialer.logger?.debug("request failed", metadata: ["endpoint": "\(endpoint)", "reason": "\(reason)"])
            }
            let attemptTime = Instant.now - now
            // The request itself may be slow, wherever it goes, so the next node gets longer.
            if isStrict, attemptTime >= call.silence { call.silence *= 2 }
            if attemptTime >= Self.suspiciousSilence { dialer.resolver.prefetch(endpoints.map(\.host)) }
            if Task.isCancelled, attemptTime < Self.suspiciousSilence { break }
            let isMisdirectedRead = if case .misdirected = outcome { !request.isWrite } else { false }
            let needsAnotherNode = isMisdirectedRead || (gone != nil && request.searchesBalancer)
            let redials = needsAnotherNode && schedule.redial(at: .now)
            call.followsRedirects = !(redials && isMisdirectedRead)
            if redials {
                moveOn()
                continue
            }
            let step = schedule.fail(at: .now, isTemporary: request.isPatient)
            route.position = schedule.position
            // New connections would only add to an overload.
            if !isOverloaded { route.turn += 1 }
            route.shortcut = nil
            if gone != nil, schedule.hasTriedAll { break }
            switch step {
            case .retry: break
            case .giveUp: break attempts
            case .pause(let duration):
                whenPausing(unavailable(reason))
                await dialer.pause(duration, notBeyond: deadline)
            }
        }
        if call.isLost { throw .lost(reason) }
        guard let response = gone ?? busy else { throw unavailable(reason) }
        return response
    }

    /// 128 random bits, so that no two clients choose the same.
    private static func randomIdempotencyKey() -> String {
        let halves = (0..<2).map { _ in UInt64.random(in: 0 ... .max) }
        return halves.map { String($0, radix: 36) }.joined()
    }

    private var endpoint: APITarget { endpoints[route.position] }

    /// - Parameter reason: why the last attempt failed.
    private func unavailable(_ reason: String) -> VikError {
        let others = endpoints.map(\.description).filter { !reason.contains($0) }
        let tried = others.isEmpty ? "" : "; tried \(others.joined(separator: ", ")) too"
        return VikError(.unavailable, reason + tried, origin: hasConnected ? .client : .noConnection)
    }

    /// Tries the current endpoint and the nodes that it redirects to.
    private mutating func attempt(_ request: APIRequest, _ call: inout Call) async throws(VikError) -> Attempt {
        let routed = RoutedRequest(request, forwarded: route.forwards)
        if let shortcut = route.shortcut {
            let outcome = try await follow(routed, from: shortcut, &call)
            switch outcome {
            case .responded, .busy: return outcome
            case _ where call.isOver: return outcome
            case .failed, .misdirected: route.shortcut = nil
            }
        }
        let outcome = try await follow(routed, from: endpoint, &call)
        guard case .misdirected = outcome, !call.isOver else { return outcome }
        guard request.isRoutedByClient, !route.forwards else { return outcome }
        // During an election a redirect may point to the dead leader. A forwarded write cannot be retried after
        // silence, so writes that otherwise could be wait for the election before they fall back to forwarding.
        if request.mayRepeat, !call.isLate { return outcome }
        route.forwards = true
        if call.isStrict { route.forwardsUntil = .now + Self.fallbackTime }
        return try await follow(RoutedRequest(request, forwarded: true), from: endpoint, &call)
    }

    private mutating func follow(
        _ routed: RoutedRequest, from first: APITarget, _ call: inout Call
    ) async throws(VikError) -> Attempt {
        var target = first
        let canForward = routed.request.isRoutedByClient && !route.forwards
        for _ in 0...Self.maxRedirects {
            let response: APIResponse
            switch try await exchange(routed, with: target, &call) {
            case .success(let received): response = received
            case .failure(let error): return target == first ? .failed("\(error)") : .misdirected("\(error)")
            }
            guard let next = response.redirection else {
                let code = response.rejection?.code
                if canForward, code == "leader_unreachable" {
                    return .misdirected("\(target) cannot redirect to the leader")
                }
                if target != first, routed.request.isWrite { route.shortcut = target }
                if code == "too_many_idempotency_keys", routed.request.idempotencyKey == nil, !call.isLost {
                    call.idempotencyKey = nil
                    keylessUntil = .now + Self.fallbackTime
                    return .busy(response)
                }
                let hasKey = idempotencyKey(routed, call) != nil
                return routed.maySucceedLater(response, hasKey: hasKey) ? .busy(response) : .responded(response)
            }
            guard call.followsRedirects else { return .misdirected("\(target) redirects to \(next), which has failed") }
            guard next.isSecure == target.isSecure else {
                return .misdirected("\(target) redirects to \(next): all nodes must use the same scheme")
            }
            guard dialer.token == nil || endpoints.contains(next) else {
                return .misdirected("\(target) redirects to \(next), which is not an endpoint and gets no token")
            }
            // A remote node's localhost is not this machine, where another cluster may be running.
            if next.isLoopback, !target.isLoopback, canForward || call.isStrict {
                return .misdirected("\(target) redirects to \(next): start each node with its own -advertise-addr")
            }
            target = next
        }
        return .misdirected("nodes redirect in circles: start each with its own -advertise-addr")
    }

    /// - Returns: a failure if the request can safely be retried.
    private mutating func exchange(
        _ routed: RoutedRequest, with target: APITarget, _ call: inout Call
    ) async throws(VikError) -> Result<APIResponse, ConnectionError> {
        var request = routed.request
        let connection: NodeConnection
        do throws(ConnectionError) {
            connection = try await connect(to: target, probes: request.isWrite, call)
        } catch {
            return .failure(error)
        }
        let key = idempotencyKey(routed, call)
        guard request.idempotencyKey == nil || key != nil else {
            throw VikError(.unavailable, "not every member of the cluster supports idempotency keys yet")
        }
        if let key { request.fields.append((name: "Idempotency-Key", value: key)) }
        let canRetry = routed.mayRepeat || key != nil
        let canMoveOn = canRetry && !call.isLast
        let silence = canMoveOn ? call.silence + request.pollTime : call.remaining
        let sent = Instant.now
        do throws(ConnectionError) {
            let response = try await connection.exchange(request, call.limit(silence))
            lastResponse = .now
            if !response.endsConnection { self.connection = connection }
            return .success(response)
        } catch {
            guard canRetry else {
                moveOn()
                throw .lost("\(error)")
            }
            if request.isWrite { call.isLost = true }
            if .now - sent >= silence { call.hasMetSilence = true }
            return .failure(error)
        }
    }

    /// Nil if the request needs none, or the cluster would not honor it.
    private func idempotencyKey(_ routed: RoutedRequest, _ call: Call) -> String? {
        guard clusterHasIdempotencyKeys == true, routed.request.isRoutedByClient else { return nil }
        let isChosenByCaller = routed.request.idempotencyKey != nil
        guard isChosenByCaller || !routed.mayRepeat else { return nil }
        return call.idempotencyKey
    }

    /// Takes the idle connection, or opens one.
    ///
    /// - Parameter probes: whether the node must have responded very recently. A write sent to a hung node may take
    ///   effect later, so its outcome would be unknown.
    private mutating func connect(
        to target: APITarget, probes: Bool, _ call: Call
    ) async throws(ConnectionError) -> NodeConnection {
        let connection: NodeConnection
        // Behind a load balancer, a connection from before another's failure may lead to the same node.
        if let idle = self.connection.take(), idle.target == target, idle.route == proxyRoute, idle.isOpen {
            if clusterHasIdempotencyKeys != nil, .now - lastResponse < Self.maxIdle { return idle }
            connection = idle
        } else {
            let timeout = target == endpoint ? call.silence : min(call.silence, Self.maxDetour)
            connection = try await NodeConnection(to: target, route: proxyRoute, dialer, call.limit(timeout))
            hasConnected = true
        }
        guard probes else { return connection }
        let response = try await connection.exchange(APIRequest(.get, "/livez"), call.limit(call.silence))
        let level = response.headers.first(name: "Vik-Level").flatMap { Int($0) } ?? 0
        // A server error without a level comes from a proxy whose node is down.
        if level == 0, response.status >= 500, call.isStrict {
            throw ConnectionError("\(target) responds with status \(response.status)")
        }
        clusterHasIdempotencyKeys = clusterHasIdempotencyKeys == true || level >= Self.idempotencyLevel
        // The node is stopping, or a proxy does not keep connections. Another request on this one would be lost.
        return response.endsConnection ? try await connect(to: target, probes: false, call) : connection
    }
}

extension VikError {
    fileprivate static func lost(_ reason: String) -> VikError {
        VikError(.unavailable, "\(reason); the write may have taken effect, or may still do so", outcome: .unknown)
    }
}
