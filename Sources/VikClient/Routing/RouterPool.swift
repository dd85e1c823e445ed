import NIOCore
import Synchronization

/// Shares a limited number of routers, each with one connection, among tasks in order of arrival. Thread-safe.
final class RouterPool: Sendable {
    /// How many requests may wait for a connection.
    private static let maxWaiting = 100_000

    private struct State {
        /// Has no connection, and the most recently learned route.
        var template: RequestRouter
        /// How many more routers may be created.
        var spare: Int
        var idle: [RequestRouter] = []
        /// By ticket. Tasks that gave up leave gaps.
        var waiting: [Int: Wakeup] = [:]
        var firstTicket = 0
        var nextTicket = 0
        /// Routers handed to waiting tasks that have not woken up yet.
        var granted: [Int: RequestRouter] = [:]
    }

    private enum Admission {
        case now(RequestRouter)
        case later(ticket: Int, Wakeup)
        case refused
    }

    private let state: Mutex<State>

    init(_ template: RequestRouter, size: Int) {
        state = Mutex(State(template: template, spare: size))
    }

    /// A router outside the pool, for work that must neither wait for other requests nor hold them up.
    func dedicatedRouter() -> RequestRouter { state.withLock { $0.template } }

    func send(_ request: APIRequest, until deadline: Instant) async throws(RoutingFailure) -> APIResponse {
        var router = try await take(until: deadline)
        let route = state.withLock { $0.template.route }
        router.route = route
        defer { giveBack(router, hasNewRoute: router.route != route) }
        return try await router.send(request, until: deadline)
    }

    private func take(until deadline: Instant) async throws(RoutingFailure) -> RequestRouter {
        switch admit() {
        case .now(let router): return router
        case .refused: throw .unavailable("\(Self.maxWaiting) requests are already waiting for a connection")
        case .later(let ticket, let wakeup):
            while state.withLock({ $0.granted[ticket] == nil }), await wakeup.wait(until: deadline) {}
            let router = state.withLock { state in
                state.waiting[ticket] = nil
                return state.granted.removeValue(forKey: ticket)
            }
            guard let router else {
                throw .unavailable("timed out waiting for a connection: other requests were using all maxConnections")
            }
            return router
        }
    }

    private func admit() -> Admission {
        state.withLock { state in
            if let router = state.idle.popLast() { return .now(router) }
            if state.spare > 0 {
                state.spare -= 1
                return .now(state.template)
            }
            guard state.waiting.count < Self.maxWaiting else { return .refused }
            let wakeup = Wakeup(on: state.template.dialer.group.next())
            state.waiting[state.nextTicket] = wakeup
            state.nextTicket += 1
            return .later(ticket: state.nextTicket - 1, wakeup)
        }
    }

    private func giveBack(_ router: RequestRouter, hasNewRoute: Bool) {
        let next: Wakeup? = state.withLock { state in
            if hasNewRoute { state.template.route = router.route }
            while state.firstTicket < state.nextTicket {
                defer { state.firstTicket += 1 }
                guard let wakeup = state.waiting.removeValue(forKey: state.firstTicket) else { continue }
                state.granted[state.firstTicket] = router
                return wakeup
            }
            state.idle.append(router)
            return nil
        }
        next?.signal()
    }
}
