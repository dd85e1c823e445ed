import Dispatch
import Logging
import NIOCore
import NIOPosix
import Synchronization

/// How long a request waits for each node.
package struct AttemptTimeouts: Sendable {
    /// If false, every endpoint gets a full attempt even after the deadline.
    var isStrict: Bool
    /// How long one node may be silent while there are others to try.
    package var maxAttempt = RequestRouter.defaultMaxAttempt
}

/// A kind of request with a limit of its own, so that it never waits behind another kind.
enum RequestLane {
    case calls
    /// Calls that may travel in a group. Their routers borrow the connections of ``calls``.
    case grouped
    /// Long polls for missing keys. The caller has a place in ``RouterPool/missingKeyPolls``.
    case polls
    /// The requests that take a lock or a lease.
    case steps
    /// The caller has a place in ``RouterPool/releases``.
    case releases
    /// The caller has a place in ``RouterPool/registrations``.
    case registrations
    /// Renewals and reads of held keys, which their ``ClaimSchedule`` limits.
    case confirmations

    /// Such requests run on an event loop, and share connections that calls never take.
    fileprivate var isBackground: Bool { self != .calls && self != .grouped && self != .polls }
}

/// Shares a limited number of routers, each with one connection, among tasks. Thread-safe.
final class RouterPool: Sendable {
    private struct State {
        /// The most recently learned.
        var route: RequestRouter.Route
        private var foreground: [RequestRouter] = []
        private var background: [RequestRouter] = []
        private var grouped: [RequestRouter] = []

        init(route: RequestRouter.Route) {
            self.route = route
        }

        mutating func withIdleRouters<Value>(of lane: RequestLane, _ body: (inout [RequestRouter]) -> Value) -> Value {
            if lane == .grouped { return body(&grouped) }
            return lane.isBackground ? body(&background) : body(&foreground)
        }
    }

    private static let maxBackgroundRequests: Int = 16
    /// Steps, renewals and reads of held keys may each go to another node.
    private static let backgroundRoutes: Int = 3
    private static let maxPolledKeys: Int = 256
    /// Each write among them uses a slot, of which the cluster stores a limited number.
    private static let maxGroupedCalls: Int = 1_024
    static let noConnectionLeft: String = "timed out waiting for one of the client's maxConnections"

    let endpoints: [APITarget]
    let dialer: Dialer
    /// For work on ``executor``, where the application's log handler must not run.
    let backgroundDialer: Dialer
    let executor: EventLoopTaskExecutor
    let notice: WaitingNotice
    let lockWarning = RepeatedWarning()
    let facts = ClusterFacts()
    let grouper = CallGrouper()
    /// Each place is for one key, whose long polls take up to two connections.
    let holderPolls: Turnstile
    let waiterPolls: Turnstile
    let missingKeyPolls: Turnstile
    let releases: Turnstile
    let registrations: Turnstile
    private let pendingReleases = PendingReleases()
    let abandoned = AbandonedAttempts()
    private let turnstiles: [RequestLane: Turnstile]
    private let usesIdempotencyKeys: Bool
    private let state: Mutex<State>

    init(_ endpoints: [APITarget], _ configuration: VikClient.Configuration) {
        let dialer = Dialer(
            group: configuration.eventLoopGroup ?? MultiThreadedEventLoopGroup.singleton,
            trust: configuration.tls?.trust, token: SharedToken(configuration),
            resolver: configuration.resolver ?? HostResolver(), logger: configuration.logger)
        func turnstile(atMost places: Int, descriptorsPerPlace: Int) -> Turnstile {
            Turnstile(places: max(1, min(places, Platform.descriptorLimit / descriptorsPerPlace)), dialer)
        }
        var backgroundDialer = dialer
        backgroundDialer.logger = dialer.logger.map { own in Logger(label: own.label) { _ in DeferringLogHandler(own) }
        }
        self.endpoints = endpoints
        self.dialer = dialer
        self.backgroundDialer = backgroundDialer
        executor = EventLoopTaskExecutor(dialer)
        notice = WaitingNotice(configuration.waitingStyle)
        holderPolls = turnstile(atMost: Self.maxPolledKeys, descriptorsPerPlace: 8)
        waiterPolls = turnstile(atMost: Self.maxPolledKeys, descriptorsPerPlace: 8)
        missingKeyPolls = Turnstile(places: configuration.maxConnections, dialer)
        releases = turnstile(atMost: Self.maxBackgroundRequests, descriptorsPerPlace: 16)
        registrations = turnstile(atMost: Self.maxPolledKeys, descriptorsPerPlace: 16)
        turnstiles = [
            .calls: Turnstile(places: configuration.maxConnections, dialer),
            .grouped: Turnstile(places: Self.maxGroupedCalls, dialer),
            .steps: turnstile(atMost: Self.maxBackgroundRequests, descriptorsPerPlace: 16),
        ]
        usesIdempotencyKeys = configuration.usesIdempotencyKeys
        state = Mutex(State(route: RequestRouter(endpoints, dialer).route))
    }

    /// A router outside the pool, for work that must neither wait for other requests nor hold them up.
    func dedicatedRouter() -> RequestRouter { makeRouter(dialer, route: state.withLock { $0.route }) }

    /// Keeps trying to revoke a lease, for as long as the client exists.
    func revokeEventually(_ lease: VikClient.Lease) {
        pendingReleases.add(lease, makeRouter(backgroundDialer, route: state.withLock { $0.route }))
    }

    func moveOn() { state.withLock { $0.route.moveOn(endpointCount: endpoints.count) } }

    func send(
        _ request: APIRequest, in lane: RequestLane, until deadline: Instant, _ attemptTimeouts: AttemptTimeouts
    ) async throws(VikError) -> APIResponse {
        let hasKey: Bool = usesIdempotencyKeys || request.idempotencyKey != nil
        if lane == .calls, attemptTimeouts.isStrict, hasKey || !request.isWrite, grouper.accepts(request) {
            return try await sendInTurn(request, .grouped, deadline, attemptTimeouts)
        }
        guard lane.isBackground else { return try await sendInTurn(request, lane, deadline, attemptTimeouts) }
        return try await withTaskExecutorPreference(executor) { () async throws(VikError) in
            try await sendInTurn(request, lane, deadline, attemptTimeouts)
        }
    }

    /// It has the client's current route and, if there is an idle one, a connection.
    private func takeRouter(for lane: RequestLane) -> RequestRouter {
        state.withLock { state in
            guard var router = state.withIdleRouters(of: lane, { $0.popLast() }) else {
                return makeRouter(lane.isBackground ? backgroundDialer : dialer, route: state.route)
            }
            router.route = state.route
            return router
        }
    }

    /// A router whose connection a group, or a call that could have joined one, may use. Nil at the deadline.
    func takeCarrier(on route: RequestRouter.Route, until deadline: Instant) async -> RequestRouter? {
        guard (try? await turnstiles[.calls]?.enter(until: deadline)) == true else { return nil }
        var router: RequestRouter = takeRouter(for: .calls)
        router.route = route
        router.abandoned = abandoned
        return router
    }

    func giveBack(carrier: RequestRouter) {
        giveBack(carrier, from: .calls)
        turnstiles[.calls]?.leave()
    }

    /// For a group that has failed, since the callers that would move on may have gone.
    func leave(_ route: RequestRouter.Route) {
        state.withLock { if $0.route == route { $0.route.moveOn(endpointCount: endpoints.count) } }
    }

    /// For confirmations, which have routes of their own, and should not replace each other's connections.
    ///
    /// - Parameter isRetry: replaces one anyway, since the failure may have been for lack of a descriptor.
    func takeRouter(on route: RequestRouter.Route, isRetry: Bool) -> RequestRouter {
        let idle: RequestRouter? = state.withLock { state in
            state.withIdleRouters(of: .confirmations) { idle in
                if let index = idle.lastIndex(where: { $0.isConnected(for: route) }) { return idle.remove(at: index) }
                if isRetry { return idle.popLast() }
                return idle.count >= Self.backgroundRoutes ? idle.removeFirst() : nil
            }
        }
        var router = idle ?? makeRouter(backgroundDialer, route: route)
        router.route = route
        return router
    }

    /// Whether the only endpoint may be a load balancer with several nodes.
    func mayBeBalanced(until deadline: Instant) async -> Bool {
        guard endpoints.count == 1 else { return false }
        if let known = facts.mayBeBalanced { return known }
        var request = APIRequest(.get, "/cluster/status")
        request.isPatient = false
        let response = try? await send(request, in: .calls, until: deadline, AttemptTimeouts(isStrict: true))
        guard let addresses = try? response?.decoded(MemberAddresses.self, answering: request) else { return true }
        let mayBeBalanced = !addresses.showOneNode(at: endpoints[0])
        facts.mayBeBalanced = mayBeBalanced
        return mayBeBalanced
    }

    func giveBack(_ router: RequestRouter, from lane: RequestLane) {
        let isPreferred: Bool = router.hasConnection || lane == .grouped
        state.withLock { state in
            state.withIdleRouters(of: lane) { $0.insert(router, at: isPreferred ? $0.endIndex : 0) }
        }
    }

    private func makeRouter(_ dialer: Dialer, route: RequestRouter.Route) -> RequestRouter {
        var router = RequestRouter(endpoints, dialer)
        router.route = route
        router.choosesIdempotencyKeys = usesIdempotencyKeys
        return router
    }

    private func sendInTurn(
        _ request: APIRequest, _ lane: RequestLane, _ deadline: Instant, _ attemptTimeouts: AttemptTimeouts
    ) async throws(VikError) -> APIResponse {
        let turnstile = turnstiles[lane]
        if let turnstile, try await !turnstile.enter(until: deadline) {
            guard lane != .calls else { throw VikError(.unavailable, Self.noConnectionLeft) }
            let others: String = lane == .grouped ? "calls" : "locks and leases"
            throw VikError(.unavailable, "timed out waiting for the client's other \(others)")
        }
        var router = takeRouter(for: lane)
        router.maxAttempt = attemptTimeouts.maxAttempt
        router.abandoned = abandoned
        if lane == .grouped { router.pool = self }
        let route = router.route
        let logger = router.dialer.logger
        let start = Instant.now
        // A lease that is not revoked expires, so that wait concerns nobody.
        let notice: WaitingNotice? = request.isPatient && lane != .releases ? notice : nil
        notice?.beginCall()
        defer {
            notice?.endCall()
            if router.route != route { state.withLock { $0.route = router.route } }
            router.pool = nil
            giveBack(router, from: lane)
            turnstile?.leave()
        }
        let response = try await router.send(request, until: deadline, isStrict: attemptTimeouts.isStrict) {
            if !Task.isCancelled { notice?.noteFailure($0, since: start, logger) }
        }
        facts.note(response)
        let isFromNode = response.status < 400 || response.rejection != nil
        if isFromNode, !response.isTemporaryFailure { notice?.noteSuccess(logger) }
        return response
    }
}

/// Passes messages on from another thread. The application's handler may block, and must not hold up an event loop.
struct DeferringLogHandler: LogHandler {
    private final class Backlog: Sendable {
        let queue = DispatchQueue(label: "vikdb.log")
        let count = Atomic(0)
    }

    /// Further messages are dropped.
    private static let maxBacklog: Int = 1_000

    var logLevel: Logger.Level
    var metadata: Logger.Metadata = [:]
    private let destination: Logger
    private let backlog = Backlog()

    init(_ destination: Logger) {
        self.destination = destination
        logLevel = destination.logLevel
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        guard backlog.count.load(ordering: .relaxed) < Self.maxBacklog else { return }
        backlog.count.add(1, ordering: .relaxed)
        backlog.queue.async {
            destination.handler.log(event: event)
            backlog.count.subtract(1, ordering: .relaxed)
        }
    }
}
