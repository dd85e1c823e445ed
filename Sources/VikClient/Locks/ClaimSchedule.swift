/// Decides which claims to confirm when, and in which batches. It has no clock or connection.
///
/// A claim is what a holder must have the cluster confirm again and again: that its lease lives, or that its lock's key
/// is unchanged. docs/lock-protocol.md has the rules, which `Schedule` of the Python client follows too.
package struct ClaimSchedule<ID: Hashable & Sendable>: Sendable {
    /// The claims of one request.
    package struct Batch: Sendable {
        package let number: Int
        package let claims: [ID]
        package let sent: ContinuousClock.Instant
        /// How long its node may be silent before another is tried too.
        let silence: Duration
        /// When its request is abandoned.
        let deadline: Instant
        fileprivate var isStalled: Bool = false
    }

    /// The work that ``advance(to:)`` has found.
    package struct Step {
        package var losses: [ID: String] = [:]
        /// Their requests continue beside new ones, because all nodes may be slow.
        package var stalled: [Batch] = []
        /// Exactly these requests must now be in flight.
        package var batches: [Batch] = []
        /// When to advance again, unless a request ends or a claim falls due sooner.
        package var wakeAt: ContinuousClock.Instant?
    }

    private struct State {
        let ttl: Duration
        let confirmedAt: Instant
        var dueAt: Instant
        var maxBatchSize: Int
        var failures: Int = 0
        var denial: String?
    }

    private let policy: ClaimPolicy
    private var claims: [ID: State] = [:]
    private var batches: [Batch] = []
    private var nextNumber: Int = 0

    package init(_ policy: ClaimPolicy) {
        self.policy = policy
    }

    /// - Parameter confirmedAt: when the last successful request was sent. The cluster cannot have acted on it earlier.
    /// - Returns: when the claim falls due.
    @discardableResult
    package mutating func add(_ id: ID, ttl: Duration, confirmedAt: ContinuousClock.Instant) -> ContinuousClock.Instant
    {
        let dueAt = confirmedAt + ttl * policy.interval
        claims[id] = State(ttl: ttl, confirmedAt: confirmedAt, dueAt: dueAt, maxBatchSize: policy.maxBatchSize)
        return dueAt
    }

    package mutating func remove(_ id: ID) { claims[id] = nil }

    package mutating func advance(to now: ContinuousClock.Instant) -> Step {
        var step = Step()
        for (id, claim) in claims where isOverdue(claim, at: now) {
            step.losses[id] = policy.failure + (claim.denial.map { ": " + $0 } ?? " in time")
            remove(id)
        }
        batches = batches.filter { !unsettled(in: $0).isEmpty }
        step.stalled = markStalledBatches(at: now)
        let freeSlots = ClaimPolicy.maxBatches - activeBatches.count
        for group in dueGroups(at: now).prefix(freeSlots) { start(group, at: now) }
        step.batches = batches
        let dueTimes = idleClaims.values.map(\.dueAt).filter { $0 > now }
        let stallTimes = activeBatches.map { $0.sent + $0.silence }
        step.wakeAt = (claims.values.compactMap(deadline) + dueTimes + stallTimes).min()
        return step
    }

    /// - Returns: whether this confirmation is the claim's newest, and has come in time.
    @discardableResult
    package mutating func confirm(_ id: ID, by batch: Batch, at now: ContinuousClock.Instant) -> Bool {
        guard let claim = claims[id], claim.confirmedAt < batch.sent, !isOverdue(claim, at: now) else { return false }
        add(id, ttl: claim.ttl, confirmedAt: batch.sent)
        return true
    }

    /// Ends a request. The claims that it has not confirmed are retried after a pause.
    ///
    /// - Parameter splits: whether a single claim, or their number, may be the cause.
    package mutating func finish(_ batch: Batch, at now: ContinuousClock.Instant, splits: Bool, denial: String?) {
        batches.removeAll { $0.number == batch.number }
        for (id, var claim) in unsettled(in: batch) {
            claim.failures += 1
            claim.dueAt = now + min(Backoff.pause(number: claim.failures), claim.ttl / 10)
            claim.denial = denial ?? claim.denial
            if splits { Self.split(&claim, from: batch) }
            claims[id] = claim
        }
    }

    /// Nil if it may stay unconfirmed.
    private func deadline(of claim: State) -> Instant? {
        policy.toleratesSilence && claim.denial == nil ? nil : claim.confirmedAt + claim.ttl * ClaimPolicy.giveUp
    }

    private func isOverdue(_ claim: State, at now: Instant) -> Bool { deadline(of: claim).map { $0 <= now } ?? false }

    private var activeBatches: [Batch] { batches.filter { !$0.isStalled } }

    private var idleClaims: [ID: State] {
        let busy = Set(activeBatches.flatMap(unsettled).map(\.id))
        return claims.filter { !busy.contains($0.key) }
    }

    private func unsettled(in batch: Batch) -> [(id: ID, claim: State)] {
        batch.claims.compactMap { id in
            guard let claim = claims[id], claim.confirmedAt < batch.sent else { return nil }
            return (id, claim)
        }
    }

    private static func split(_ claim: inout State, from batch: Batch) {
        let share = (batch.claims.count + ClaimPolicy.maxBatches - 1) / ClaimPolicy.maxBatches
        claim.maxBatchSize = min(claim.maxBatchSize, share)
    }

    private mutating func markStalledBatches(at now: Instant) -> [Batch] {
        var marked: [Batch] = []
        for (index, batch) in batches.enumerated() where !batch.isStalled && batch.sent + batch.silence <= now {
            batches[index].isStalled = true
            marked.append(batch)
            for (id, var claim) in unsettled(in: batch) {
                // One silent node may be frozen. At two, the cause may be a gone lease, which waits for the engine.
                if claim.failures > 0 { Self.split(&claim, from: batch) }
                claim.failures += 1
                claim.dueAt = now
                claims[id] = claim
            }
        }
        // If all nodes are slow, the large and the old ones achieve the most.
        let ranked = batches.filter(\.isStalled).sorted { unsettled(in: $0).count > unsettled(in: $1).count }
        let dropped = ranked.dropFirst(ClaimPolicy.maxBatches).map(\.number)
        batches.removeAll { dropped.contains($0.number) }
        return marked
    }

    /// Larger groups come first, so that claims which keep failing do not hold up the others.
    private func dueGroups(at now: Instant) -> [[ID]] {
        // Those that are half due come along, and so fall into step with the others.
        let candidates = idleClaims.filter { _, claim in
            let halfDueAt: Instant = claim.confirmedAt + claim.ttl * (policy.interval / 2)
            return claim.dueAt <= now || (claim.failures == 0 && halfDueAt <= now)
        }
        let byUrgency = candidates.sorted { $0.value.dueAt < $1.value.dueAt }
        let bySize = Dictionary(grouping: byUrgency, by: \.value.maxBatchSize)
        var groups: [[ID]] = []
        for (size, members) in bySize.sorted(by: { $0.key > $1.key }) {
            for first in stride(from: 0, to: members.count, by: size) where members[first].value.dueAt <= now {
                groups.append(members[first...].prefix(size).map(\.key))
            }
        }
        return groups
    }

    private mutating func start(_ group: [ID], at now: Instant) {
        let members = group.compactMap { claims[$0] }
        let silence = members.map { $0.ttl * policy.silence }.reduce(RequestRouter.defaultMaxAttempt, min)
        let deadline = members.map { self.deadline(of: $0) ?? now + ClaimPolicy.maxRequestTime }.reduce(now, max)
        batches.append(Batch(number: nextNumber, claims: group, sent: now, silence: silence, deadline: deadline))
        nextNumber += 1
    }
}

/// What differs between the kinds of claims.
package struct ClaimPolicy: Sendable {
    /// This part of its TTL after the last confirmation, a claim is lost. A running body needs time to stop.
    fileprivate static let giveUp: Double = 0.79
    /// For claims without a deadline.
    fileprivate static let maxRequestTime: Duration = .seconds(60)
    /// The limit for active batches, and also for stalled ones.
    package static let maxBatches: Int = 8

    package static let renewals = ClaimPolicy(
        interval: 1 / 3, silence: 1 / 10, maxBatchSize: 1_000, failure: "its lease could not be renewed")
    /// A read that is repeated once ends within a fifth of the TTL. Nodes of 0.7 accept no larger batch by default.
    package static let keyChecks = ClaimPolicy(
        interval: 1 / 10, silence: 1 / 20, maxBatchSize: 128, failure: "its key could not be read",
        toleratesSilence: true)

    /// The part of the TTL between confirmations.
    let interval: Double
    /// The part of the TTL for which a node may be silent before another is tried too.
    let silence: Double
    let maxBatchSize: Int
    /// Why a claim is lost if it is not confirmed.
    let failure: String
    /// Whether only a denial ends a claim. Reads wait for a busy engine, which must not cost a lock that is renewed.
    var toleratesSilence: Bool = false
}
