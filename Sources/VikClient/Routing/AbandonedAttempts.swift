import Synchronization

/// What remains of attempts whose callers have stopped waiting: their connections, and the silence that they have met.
/// docs/client-rules.md has the rules. Later calls look at the connections, so it needs no task. Thread-safe.
final class AbandonedAttempts: Sendable {
    private struct Attempt {
        let connection: NodeConnection
        let route: RequestRouter.Route
    }

    private struct State {
        var silence = SilenceTracker()
        var pending: [Attempt] = []
        /// Those whose nodes have responded after all.
        var spare: [NodeConnection] = []

        mutating func makeRoom() -> Bool {
            spare.removeAll { !$0.isOpen }
            return pending.count + spare.count < maxConnections
        }
    }

    private static let maxConnections: Int = min(64, Platform.descriptorLimit / 8)

    private let state = Mutex(State())

    func add(_ connection: NodeConnection, on route: RequestRouter.Route) {
        state.withLock { state in
            guard state.makeRoom() else { return connection.close() }
            connection.closeUnlessAnswered(within: RequestRouter.defaultMaxAttempt)
            state.pending.append(Attempt(connection: connection, route: route))
        }
    }

    /// For a group, which has read its response itself.
    func addSpare(_ connection: NodeConnection) {
        state.withLock { if $0.makeRoom() { $0.spare.append(connection) } else { connection.close() } }
    }

    /// - Returns: whether the node of this route has failed to respond to one of them.
    func review(on route: RequestRouter.Route) -> Bool {
        state.withLock { state in
            var hasFailed = false
            for attempt in exchange(&state.pending, with: []) {
                let isCurrent: Bool = attempt.route.position == route.position && attempt.route.turn == route.turn
                if attempt.connection.dropLateResponse() {
                    state.spare.append(attempt.connection)
                } else if attempt.connection.isOpen {
                    state.pending.append(attempt)
                } else if isCurrent {
                    hasFailed = true
                }
            }
            return hasFailed
        }
    }

    /// Behind a load balancer, a connection of an earlier route may lead to the node that has failed since. It is used
    /// only if its node has just responded.
    func takeConnection(to target: APITarget, route: String?) -> NodeConnection? {
        let connection: NodeConnection? = state.withLock { state in
            state.spare.removeAll { $0.route != route && .now - $0.respondedAt >= RequestRouter.maxIdle }
            return state.spare.lastIndex { $0.target == target && $0.isOpen }.map { state.spare.remove(at: $0) }
        }
        connection?.route = route
        return connection
    }

    func noteResponse(at now: Instant) { state.withLock { $0.silence.noteResponse(at: now) } }

    func noteDial(at now: Instant) { state.withLock { $0.silence.noteDial(at: now) } }

    /// Whether to leave the node, after a caller has waited for it in vain.
    func shouldLeaveNode(silentSince start: Instant, limit: Duration, endpointCount: Int) -> Bool {
        state.withLock { $0.silence.shouldLeave(from: start, to: .now, limit: limit, endpointCount: endpointCount) }
    }
}

/// Adds up the waits of callers whose deadlines are too short to show that a node has failed.
private struct SilenceTracker {
    /// A single endpoint may be a load balancer with this many nodes.
    private static let minRound: Int = 3

    /// Only responses that a caller has received count.
    private var respondedAt: Instant?
    private var dialledAt: Instant?
    private var waitingSince: Instant?
    private var departures: Int = 0
    private var departedAt: Instant?

    mutating func noteResponse(at now: Instant) {
        respondedAt = now
        waitingSince = nil
        departures = 0
    }

    mutating func noteDial(at now: Instant) { dialledAt = now }

    mutating func shouldLeave(from start: Instant, to now: Instant, limit: Duration, endpointCount: Int) -> Bool {
        // The client has left that node already.
        if let departedAt, start < departedAt { return false }
        // A slow handshake says nothing against the connections on which other callers got responses meanwhile.
        if let dialledAt, let respondedAt, start <= min(dialledAt, respondedAt) { return false }
        let start: Instant = max(start, respondedAt ?? start)
        let since: Instant = min(start, waitingSince ?? start)
        waitingSince = since
        // Once all nodes were left, the network is the likelier cause.
        let rounds: Int = departures / max(endpointCount, Self.minRound)
        guard now - since >= (rounds > 0 ? min(.seconds(rounds), RequestRouter.defaultMaxAttempt) : limit) else {
            return false
        }
        waitingSince = nil
        departures += 1
        departedAt = now
        return true
    }
}
