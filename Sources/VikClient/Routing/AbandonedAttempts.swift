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
    }

    private static let maxConnections: Int = min(64, Platform.descriptorLimit / 8)

    private let state = Mutex(State())

    func add(_ connection: NodeConnection, on route: RequestRouter.Route) {
        state.withLock { state in
            state.spare.removeAll { !$0.isOpen }
            guard state.pending.count + state.spare.count < Self.maxConnections else { return connection.close() }
            connection.closeUnlessAnswered(within: RequestRouter.defaultMaxAttempt)
            state.pending.append(Attempt(connection: connection, route: route))
        }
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

    func takeConnection(to target: APITarget, generation: Int) -> NodeConnection? {
        state.withLock { state in
            state.spare.removeAll { $0.generation < generation }
            let index: Int? = state.spare.lastIndex { $0.target == target && $0.generation == generation && $0.isOpen }
            return index.map { state.spare.remove(at: $0) }
        }
    }

    func noteResponse(at now: Instant) { state.withLock { $0.silence.noteResponse(at: now) } }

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
    private var waitingSince: Instant?
    private var departures: Int = 0
    private var departedAt: Instant?

    mutating func noteResponse(at now: Instant) {
        respondedAt = now
        waitingSince = nil
        departures = 0
    }

    mutating func shouldLeave(from start: Instant, to now: Instant, limit: Duration, endpointCount: Int) -> Bool {
        // The client has left that node already.
        if let departedAt, start < departedAt { return false }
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
