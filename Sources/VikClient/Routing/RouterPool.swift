import Synchronization

/// Shares a limited number of routers, each with one connection, among tasks. Thread-safe.
final class RouterPool: Sendable {
    private struct State {
        /// Has no connection, and the most recently learned route.
        var template: RequestRouter
        var idle: [RequestRouter] = []
    }

    let dialer: Dialer
    private let state: Mutex<State>
    private let turnstile: Turnstile

    init(_ template: RequestRouter, size: Int) {
        dialer = template.dialer
        state = Mutex(State(template: template))
        turnstile = Turnstile(places: size, dialer)
    }

    /// A router outside the pool, for work that must neither wait for other requests nor hold them up.
    func dedicatedRouter() -> RequestRouter { state.withLock { $0.template } }

    func send(_ request: APIRequest, until deadline: Instant) async throws(VikError) -> APIResponse {
        guard try await turnstile.enter(until: deadline) else {
            throw VikError(.unavailable, "timed out waiting for one of the client's maxConnections")
        }
        var (router, route) = state.withLock { ($0.idle.popLast() ?? $0.template, $0.template.route) }
        router.route = route
        defer {
            state.withLock { state in
                if router.route != route { state.template.route = router.route }
                state.idle.append(router)
            }
            turnstile.leave()
        }
        do throws(RoutingFailure) {
            return try await router.send(request, until: deadline)
        } catch {
            throw VikError(error)
        }
    }
}
