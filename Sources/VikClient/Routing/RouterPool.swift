import NIOCore
import NIOPosix
import Synchronization

/// The steps of waiting for a node, for a progress display.
package enum WaitEvent: Sendable {
    case began
    /// All endpoints have failed, and will be tried again.
    case retrying(VikError)
    case ended
}

/// How long a request waits for each node.
package struct AttemptTimeouts: Sendable {
    /// If false, every endpoint gets a full attempt even after the deadline.
    var isStrict: Bool
    /// How long one node may be silent while there are others to try.
    package var maxAttempt = RequestRouter.defaultMaxAttempt
}

/// Shares a limited number of routers, each with one connection, among tasks. Thread-safe.
final class RouterPool: Sendable {
    private struct State {
        /// Has no connection, and the most recently learned route.
        var template: RequestRouter
        var idle: [RequestRouter] = []
    }

    let dialer: Dialer
    let observer: @Sendable (WaitEvent) -> Void
    private let state: Mutex<State>
    private let turnstile: Turnstile

    init(_ endpoints: [APITarget], _ configuration: VikClient.Configuration) {
        dialer = Dialer(
            group: configuration.eventLoopGroup ?? MultiThreadedEventLoopGroup.singleton,
            trust: configuration.tls?.trust, token: SharedToken(configuration.token, configuration.tokenProvider),
            resolver: configuration.resolver ?? HostResolver(), logger: configuration.logger)
        observer = configuration.observer
        var template = RequestRouter(endpoints, dialer)
        template.choosesIdempotencyKeys = configuration.usesIdempotencyKeys
        state = Mutex(State(template: template))
        turnstile = Turnstile(places: configuration.maxConnections, dialer)
    }

    /// A router outside the pool, for work that must neither wait for other requests nor hold them up.
    func dedicatedRouter() -> RequestRouter { state.withLock { $0.template } }

    func moveOn() { state.withLock { $0.template.moveOn() } }

    func send(
        _ request: APIRequest, until deadline: Instant, _ attemptTimeouts: AttemptTimeouts
    ) async throws(VikError) -> APIResponse {
        guard try await turnstile.enter(until: deadline) else {
            throw VikError(.unavailable, "timed out waiting for one of the client's maxConnections")
        }
        var (router, route) = state.withLock { ($0.idle.popLast() ?? $0.template, $0.template.route) }
        router.route = route
        router.maxAttempt = attemptTimeouts.maxAttempt
        if request.isPatient { observer(.began) }
        defer {
            if request.isPatient { observer(.ended) }
            state.withLock { state in
                if router.route != route { state.template.route = router.route }
                state.idle.append(router)
            }
            turnstile.leave()
        }
        return try await router.send(request, until: deadline, isStrict: attemptTimeouts.isStrict) {
            observer(.retrying($0))
        }
    }
}
