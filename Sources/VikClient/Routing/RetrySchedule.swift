/// Chooses the endpoint and the time of each attempt at one request, watch or backup. It has no clock or connection.
///
/// Endpoints are tried in turn without a pause. After each round there is a pause, which grows.
package struct RetrySchedule: Sendable {
    package enum Step: Equatable, Sendable {
        case retry
        /// Retry after about this long, but not after the deadline.
        case pause(Duration)
        case giveUp
    }

    /// A load balancer that picks at random then misses one of three nodes twice in a million searches, and one of five
    /// once in a thousand.
    private static let maxRedials: Int = 32

    /// The endpoint of the current attempt.
    package private(set) var position: Int
    package private(set) var failures = 0

    private let endpointCount: Int
    private let deadline: ContinuousClock.Instant?
    private let triesEveryEndpoint: Bool
    /// Whether any attempt has failed for a reason that may pass.
    private var hasTemporaryFailure = false
    private var redials: Int = 0

    /// - Parameters:
    ///   - deadline: nil to retry for ever.
    ///   - triesEveryEndpoint: whether the first round is completed even after the deadline.
    package init(endpointCount: Int, first: Int = 0, deadline: ContinuousClock.Instant?, triesEveryEndpoint: Bool) {
        self.endpointCount = endpointCount
        position = first
        self.deadline = deadline
        self.triesEveryEndpoint = triesEveryEndpoint
    }

    /// Whether all other endpoints were tried before the current attempt.
    package var hasTriedOthers: Bool { failures + 1 >= endpointCount }
    /// Whether every endpoint has failed.
    package var hasTriedAll: Bool { failures >= endpointCount }

    /// For a request that only another node can serve. Behind a load balancer, a new connection may reach that one.
    ///
    /// - Returns: whether to open one at once, at the next endpoint. Otherwise the attempt has failed.
    package mutating func redial(at now: ContinuousClock.Instant) -> Bool {
        if let deadline, now >= deadline { return false }
        guard redials < Self.maxRedials else { return false }
        redials += 1
        position = (position + 1) % endpointCount
        return true
    }

    /// Ends the current attempt, and moves to the next endpoint.
    ///
    /// - Parameter isTemporary: whether a retry at the same endpoint could succeed. Unless some failure was temporary,
    ///   there is no second round.
    package mutating func fail(at now: ContinuousClock.Instant, isTemporary: Bool = true) -> Step {
        failures += 1
        position = (position + 1) % endpointCount
        hasTemporaryFailure = hasTemporaryFailure || isTemporary
        let isLate = if let deadline { now >= deadline } else { false }
        if hasTriedAll {
            if isLate || !hasTemporaryFailure { return .giveUp }
        } else if isLate, !triesEveryEndpoint {
            return .giveUp
        }
        guard failures.isMultiple(of: endpointCount) else { return .retry }
        let completedRounds = failures / endpointCount
        return .pause(Backoff.pause(number: completedRounds))
    }
}
