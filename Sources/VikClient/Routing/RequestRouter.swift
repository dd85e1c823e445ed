import Logging
import NIOCore
import NIOHTTP1

/// Sends one request at a time to whichever node of a cluster can serve it. Copies share a connection, so only one copy
/// may be in use.
///
/// It follows redirects, and moves to the next endpoint when a node is silent or busy. A ``RequestCall`` decides what
/// may be retried, and what the caller is told. docs/client-rules.md has the rules that all clients share.
struct RequestRouter: Sendable {
    /// What a client has learned about where to send requests.
    struct Route: Equatable {
        /// The endpoint to try first.
        var position = 0
        /// Counts the failures that led here. A proxy takes another node for each turn.
        var turn: Int = 0 {
            didSet { generation = turn }
        }
        /// The last turn that gave up the client's connections. Behind a load balancer, they may all lead to the node
        /// that has failed.
        private(set) var generation: Int = 0
        /// The node that this endpoint last redirected to.
        var shortcut: APITarget?
        /// Whether followers forward writes instead of redirecting them.
        var forwards: Bool
        /// When to try redirects again, if forwarding was only a fallback.
        var forwardsUntil: Instant?

        mutating func moveOn(endpointCount: Int, keepsConnections: Bool = false) {
            let before: Int = generation
            position = (position + 1) % endpointCount
            turn += 1
            if keepsConnections { generation = before }
            shortcut = nil
        }
    }

    static let defaultMaxAttempt = Duration.seconds(3)
    /// The connect timeout after a redirect. It is short because advertised addresses, such as those of containers, may
    /// be unreachable from here; the follower can then forward the write.
    private static let maxDetour = Duration.milliseconds(400)
    /// How long a connection may be idle before a write needs another probe.
    static let maxIdle = Duration.seconds(1)
    /// How long callers may give up on a node, without any response in between, before the client leaves it.
    private static let suspiciousSilence = Duration.milliseconds(100)
    /// How long writes are forwarded after a redirect has failed.
    private static let fallbackTime = Duration.seconds(60)
    /// However short the timeout, a node is not given up for another sooner than this.
    private static let minAttempt = Duration.milliseconds(500)
    /// Nodes redirect at most twice: to the leader, and from a node that has just lost leadership.
    private static let maxRedirects = 5

    let endpoints: [APITarget]
    let dialer: Dialer
    var route: Route
    /// How long one node may be silent while there are others to try.
    var maxAttempt = defaultMaxAttempt
    var choosesIdempotencyKeys = true
    /// The routers of a pool share theirs.
    var abandoned = AbandonedAttempts()
    /// Set while it serves a call that may travel in a group. It then has no connection of its own.
    var pool: RouterPool?

    /// Whether any node has ever accepted a connection.
    private var hasConnected = false
    private var connection: NodeConnection?
    /// Whether the last exchange had to make its connection.
    private var hadNewConnection: Bool = false
    private var slot = IdempotencySlot()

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
        connection?.target == route.shortcut ?? endpoints[route.position] && connection?.generation == route.generation
    }
    /// How often every endpoint has failed.
    var round: Int { route.turn / endpoints.count }
    var proxyRoute: String? { ProxyRoute.label(turn: route.turn, endpointCount: endpoints.count) }

    /// How long the first node may be silent, so that there is time left for others.
    func firstAttempt(within timeout: Duration) -> Duration { min(maxAttempt, max(timeout / 4, Self.minAttempt)) }

    /// Retries a request until a node gives a final response, the deadline passes or the task is cancelled. A rejected
    /// token is replaced if there is another.
    ///
    /// - Parameters:
    ///   - isStrict: if false, every endpoint gets a full attempt even after the deadline.
    ///   - whenPausing: called after each round of failed attempts.
    mutating func send(
        _ request: APIRequest, until deadline: Instant, isStrict: Bool = true,
        whenPausing: (VikError) -> Void = { _ in }
    ) async throws(VikError) -> APIResponse {
        let start = Instant.now
        if let end = route.forwardsUntil, end <= start {
            route.shortcut = nil
            route.forwards = false
            route.forwardsUntil = nil
        }
        if abandoned.review(on: route) { moveOn() }
        let choosesKey = choosesIdempotencyKeys && request.isRoutedByClient && request.idempotencyKey == nil
        var call = RequestCall(
            request, spareKey: choosesKey ? slot.nextKey() : nil, endpointCount: endpoints.count,
            first: route.position, during: start...max(start, deadline), isStrict: isStrict,
            silence: isStrict ? firstAttempt(within: deadline - start) : maxAttempt, maxAttempt: maxAttempt)
        let tokenDeadline = isStrict ? deadline : max(deadline, start + maxAttempt)
        try await dialer.token?.obtain(until: tokenDeadline, on: dialer.group.any())
        var tokenChanges = 0
        while !call.isOver {
            call.beginAttempt(at: .now)
            let outcome = try await attempt(&call)
            if case .responded(let response) = outcome {
                if response.isDenial, tokenChanges < SharedToken.maxChanges,
                    await dialer.replaceToken(after: response, until: tokenDeadline)
                {
                    tokenChanges += 1
                    continue
                }
                if response.status == 410, choosesKey { slot = IdempotencySlot() }
                if response.status >= 500, isStrict { moveOn() }
            }
            if let response = try call.accept(outcome, from: "\(endpoint)", isCutShort: call.isOver) { return response }
            let step = leave(after: outcome, &call)
            if step == .giveUp { break }
            if case .pause(let duration) = step {
                whenPausing(unavailable(call.reason))
                await dialer.sleep(until: min(.now + call.retryAfter, deadline))
                await dialer.pause(duration, notBeyond: deadline)
            }
        }
        guard let response = try call.giveUp() else { throw unavailable(call.reason) }
        return response
    }

    /// Changes the route after a failed attempt.
    private mutating func leave(after outcome: RequestCall.Outcome, _ call: inout RequestCall) -> RetrySchedule.Step {
        if !Task.isCancelled {
            dialer.logger?.debug("request failed", metadata: ["endpoint": "\(endpoint)", "reason": "\(call.reason)"])
        }
        if .now - call.attemptStart >= Self.suspiciousSilence { dialer.resolver.prefetch(endpoints.map(\.host)) }
        if call.isAbandoned {
            let limit: Duration = Task.isCancelled ? Self.suspiciousSilence : .zero
            let start: Instant = call.attemptStart + call.request.pollTime
            if abandoned.review(on: route) {
                moveOn()
            } else if abandoned.shouldLeaveNode(silentSince: start, limit: limit, endpointCount: endpoints.count) {
                // A new connection that is slow says nothing against those that others have made.
                route.moveOn(endpointCount: endpoints.count, keepsConnections: hadNewConnection)
            }
            return .giveUp
        }
        switch call.step(after: outcome, at: .now) {
        case .redial:
            moveOn()
            return .retry
        case .stay(let step): return step
        case .moveOn(let step, let keepsConnection):
            route.position = call.position
            if !keepsConnection { route.turn += 1 }
            route.shortcut = nil
            return step
        }
    }

    private var endpoint: APITarget { endpoints[route.position] }

    /// - Parameter reason: why the last attempt failed.
    private func unavailable(_ reason: String) -> VikError {
        let others = endpoints.map(\.description).filter { !reason.contains($0) }
        let tried = others.isEmpty ? "" : "; tried \(others.joined(separator: ", ")) too"
        return VikError(.unavailable, reason + tried, origin: hasConnected ? .client : .noConnection)
    }

    /// Tries the current endpoint and the nodes that it redirects to.
    private mutating func attempt(_ call: inout RequestCall) async throws(VikError) -> RequestCall.Outcome {
        if let shortcut = route.shortcut {
            let outcome = try await follow(from: shortcut, &call)
            switch outcome {
            case .responded, .busy: return outcome
            case _ where call.isOver: return outcome
            case .failed, .misdirected: route.shortcut = nil
            }
        }
        let outcome = try await follow(from: endpoint, &call)
        guard case .misdirected = outcome, !call.isOver else { return outcome }
        guard call.request.isRoutedByClient, !route.forwards else { return outcome }
        route.forwards = true
        if call.isStrict { route.forwardsUntil = .now + Self.fallbackTime }
        return try await follow(from: endpoint, &call)
    }

    private mutating func follow(
        from first: APITarget, _ call: inout RequestCall
    ) async throws(VikError) -> RequestCall.Outcome {
        var target = first
        let canForward = call.request.isRoutedByClient && !route.forwards
        for _ in 0...Self.maxRedirects {
            let response: APIResponse
            switch try await exchange(with: target, &call) {
            case .success(let exchanged): response = exchanged
            case .failure(let error): return target == first ? .failed("\(error)") : .misdirected("\(error)")
            }
            guard let next = response.redirection else {
                if canForward, response.rejection?.code == "leader_unreachable" {
                    return .misdirected("\(target) cannot redirect to the leader")
                }
                if target != first, call.request.isWrite { route.shortcut = target }
                return call.outcome(of: response)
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
        with target: APITarget, _ call: inout RequestCall
    ) async throws(VikError) -> Result<APIResponse, ConnectionError> {
        guard let pool else { return try await exchangeAlone(with: target, &call) }
        let start = Instant.now
        let member = GroupMember(
            call.request, idempotencyKey: try call.idempotencyKey(at: start), deadline: call.deadline,
            needsTimer: call.deadline - start < call.silence * 2)
        let key = CallGrouper.QueueKey(call.request, target: target, route: route, silence: call.silence)
        var lane: CallGrouper.Lane?
        // A rejection or denial may have come since the call began.
        let mayJoin: Bool = pool.grouper.accepts(call.request)
        let outcome: GroupMember.Outcome =
            mayJoin ? await pool.grouper.join(member, key, at: start, pool) : .alone(nil, wasSent: false)
        if case .failed = outcome { hadNewConnection = member.hasNewConnection }
        if outcome.mayHaveArrived {
            let transmission = try call.transmission(forwarded: route.forwards, at: start)
            try call.noteLoss(of: transmission, after: .now - start, "\(target) has sent no result")
        }
        switch outcome {
        case .responded(let response):
            hasConnected = true
            return .success(response)
        case .failed(let error, let wasSent):
            hasConnected = hasConnected || wasSent
            return .failure(error)
        case .alone(let given, _): lane = given
        }
        defer { if let lane { pool.grouper.release(lane, pool) } }
        guard var carrier = await pool.takeCarrier(on: route, until: call.deadline) else {
            return .failure(ConnectionError(RouterPool.noConnectionLeft))
        }
        defer {
            hasConnected = hasConnected || carrier.hasConnected
            hadNewConnection = carrier.hadNewConnection
            pool.giveBack(carrier: carrier)
        }
        let result = try await carrier.exchangeAlone(with: target, &call)
        if case .success(let response) = result, response.status == 403 { pool.grouper.exclude(call.request) }
        return result
    }

    /// Chooses the connection of the next exchange, which must follow.
    ///
    /// - Returns: whether that has yet to be made.
    mutating func prepareConnection(to target: APITarget) -> Bool {
        let isUsable: Bool =
            connection.map { $0.target == target && $0.generation == route.generation && $0.isOpen } ?? false
        if !isUsable { connection = abandoned.takeConnection(to: target, generation: route.generation) }
        return connection == nil
    }

    /// Lends its connection to a group, which sends its request only once a node is known to be there.
    ///
    /// - Parameter exchange: returns whether the connection can carry another request.
    mutating func carry(
        _ call: RequestCall, to target: APITarget,
        _ exchange: (NodeConnection) async throws(ConnectionError) -> Bool
    ) async throws(ConnectionError) {
        let connection: NodeConnection = try await connect(to: target, probes: call.request.isWrite, call)
        if try await exchange(connection) { self.connection = connection }
    }

    private mutating func exchangeAlone(
        with target: APITarget, _ call: inout RequestCall
    ) async throws(VikError) -> Result<APIResponse, ConnectionError> {
        hadNewConnection = prepareConnection(to: target)
        let connection: NodeConnection
        do throws(ConnectionError) {
            connection = try await connect(to: target, probes: call.request.isWrite, call)
        } catch {
            return .failure(error)
        }
        guard !Task.isCancelled else {
            self.connection = connection
            return .failure(ConnectionError("cancelled before the request was sent"))
        }
        let sent = Instant.now
        let transmission = try call.transmission(forwarded: route.forwards, at: sent)
        do throws(ConnectionError) {
            let response = try await exchange(transmission.request, over: connection, transmission.silence, call)
            abandoned.noteResponse(at: connection.respondedAt)
            if !response.endsConnection { self.connection = connection }
            return .success(response)
        } catch {
            if !call.canRetry { moveOn() }
            try call.noteLoss(of: transmission, after: .now - sent, "\(error)")
            return .failure(error)
        }
    }

    private func exchange(
        _ request: APIRequest, over connection: NodeConnection, _ silence: Duration, _ call: RequestCall
    ) async throws(ConnectionError) -> APIResponse {
        // A write that is still waiting for a handshake, or for room in the network, must stay unsent.
        let mayRunOn: Bool = request.pollTime == .zero && (!request.isWrite || connection.sendsAtOnce(request))
        var limit: WaitLimit = call.limit(silence)
        limit.closesConnection = false
        do throws(ConnectionError) {
            return try await connection.exchange(request, limit)
        } catch {
            if mayRunOn, call.isAbandoned, connection.isOpen {
                abandoned.add(connection, on: route)
            } else {
                // At once, because a node does not forward writes whose connection it finds closed.
                connection.close()
            }
            throw error
        }
    }

    /// Takes the prepared connection, or opens one.
    ///
    /// - Parameter probes: whether the node must have responded very recently. A write sent to a hung node may take
    ///   effect later, so its outcome would be unknown.
    private mutating func connect(
        to target: APITarget, probes: Bool, _ call: RequestCall
    ) async throws(ConnectionError) -> NodeConnection {
        let connection: NodeConnection
        if let idle = self.connection.take() {
            idle.route = proxyRoute
            if .now - idle.respondedAt < Self.maxIdle { return idle }
            connection = idle
        } else {
            let timeout = target == endpoint ? call.silence : min(call.silence, Self.maxDetour)
            connection = try await NodeConnection(
                to: target, route: proxyRoute, generation: route.generation, round: round, dialer, call.limit(timeout))
            hasConnected = true
        }
        guard probes else { return connection }
        let response = try await exchange(APIRequest(.get, "/livez"), over: connection, call.silence, call)
        // A server error without a level comes from a proxy whose node is down.
        if response.status >= 500, !response.headers.contains(name: "Vik-Level"), call.isStrict {
            throw ConnectionError("\(target) responds with status \(response.status)")
        }
        // The node is stopping, or a proxy does not keep connections. Another request on this one would be lost.
        return response.endsConnection ? try await connect(to: target, probes: false, call) : connection
    }
}

extension RequestCall {
    fileprivate var isOver: Bool { Task.isCancelled || hasTimedOut(at: .now) }
    /// Whether the caller has stopped waiting before the node has had its time.
    fileprivate var isAbandoned: Bool { Task.isCancelled || (isBrief && hasTimedOut(at: .now)) }
}
