import Dispatch
import Logging
import Synchronization

/// Grants one lease, has it renewed while a body runs, and revokes it. Thread-safe.
final class LeaseKeeper: Sendable {
    /// Gets the reason for a loss as soon as it is known, on the client's event loop.
    typealias LossHandler = @Sendable (String) -> Void

    let lease: VikClient.Lease
    private let timeout: Duration
    private let pool: RouterPool
    private let isAbandoned = Atomic(false)
    private let claim: Claim<VikClient.Lease>
    private let renewals: ClaimConfirmer<VikClient.Lease>

    init(_ client: VikClient, ttl: Duration) async throws {
        let client = client.using(.steps)
        let deadline = Instant.now + client.timeout
        var sent = Instant.now
        var lease = try await client.grantLease(ttl: ttl)
        // A grant that had to wait for an election may have used up most of its time.
        while .now - sent > ttl / 2 {
            sent = .now
            guard sent < deadline else { throw VikError(.unavailable, "granting a lease took half of its ttl") }
            lease = try await client.withTimeout(deadline - sent).grantLease(ttl: ttl)
        }
        timeout = client.timeout
        pool = try client.pool.get()
        self.lease = lease
        claim = Claim(lease, ttl: ttl, confirmedAt: sent, pool.dialer)
        renewals = client.renewals
    }

    /// The moment when this fraction of the time to live will have passed.
    private func time(at fraction: Double) -> Instant { claim.confirmedAt + claim.ttl * fraction }

    /// Whether enough time is left to start work that depends on the lease.
    var isFresh: Bool { .now < time(at: 2 / 3) }

    /// The lease is valid until then, even if the cluster's clocks run a hundredth faster.
    var expiry: Instant { time(at: 0.99) }

    /// Lets the lease expire instead of revoking it.
    func abandon() { isAbandoned.store(true, ordering: .relaxed) }

    /// Renews the lease while `body` runs, and then revokes it.
    func hold<Value: Sendable>(
        orThrow code: VikError.Code, onLoss: LossHandler? = nil, _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let result = await supervise(body, orThrow: code, onLoss: onLoss) { await self.renewUntilLost() }
        // After a failure the cluster may be down, and the caller has waited long enough. A shutdown has little time.
        let isPatient = (try? result.get()) != nil && !Task.isCancelled && !GracefulShutdown.isRequested
        let time = max(pool.facts.revocationTime, isPatient ? min(timeout, expiry - .now) : .zero)
        guard !isAbandoned.load(ordering: .relaxed) else { return try result.get() }
        // A lease that could not be renewed has been reported already, and is about to expire.
        let deservesWarning = isFresh
        // In a task of its own, which the caller's cancellation does not reach.
        let isRevoked = await Task(executorPreference: pool.executor) { await self.revoke(within: time) }.value
        if !isRevoked { pool.revokeEventually(lease) }
        if !isRevoked, deservesWarning {
            pool.dialer.logger?.warning(
                "could not revoke lease \(lease.id), so its keys stay until a retry succeeds or it expires")
        }
        return try result.get()
    }

    /// - Parameter time: starts again whenever another revocation succeeds, because many bodies may end at once.
    private func revoke(within time: Duration) async -> Bool {
        let start = Instant.now
        var deadline: Instant { max(start, pool.facts.lastRevocation) + time }
        do {
            while try await !pool.releases.enter(until: deadline) {
                guard .now < deadline else { return false }
            }
        } catch {
            return false
        }
        defer { pool.releases.leave() }
        let timeouts = AttemptTimeouts(isStrict: true, maxAttempt: ClusterFacts.fullRevocationTime / 4)
        let status = try? await pool.send(.revoke(lease), in: .releases, until: deadline, timeouts).status
        if status.map({ $0 >= 500 }) ?? true { pool.facts.noteFailedRevocation(within: time) }
        guard status == 200 || status == 404 else { return false }
        pool.facts.noteRevocation()
        return true
    }

    /// - Returns: why the lease is lost; nil if it was still valid when the task was cancelled.
    private func renewUntilLost() async -> String? {
        if let loss = await renewals.confirmUntilLost(claim, pool) { return loss }
        // After a pause of the process, the body may end before the schedule has seen the time.
        return .now < expiry ? nil : ClaimPolicy.renewals.failure + " in time"
    }

    /// Runs `body`, and cancels it if `monitor` returns a reason. Both have finished when this returns.
    ///
    /// They are not child tasks, because the monitor must keep running while a cancelled body cleans up.
    func supervise<Value: Sendable>(
        _ body: @escaping @Sendable () async throws -> Value, orThrow code: VikError.Code, onLoss: LossHandler?,
        monitor: @escaping @Sendable () async -> String?
    ) async -> Result<Value, any Error> {
        let work = Task { try await body() }
        let monitoring = Task(executorPreference: pool.executor) {
            let reason = await monitor()
            if let reason { onLoss?(reason) }
            // Cancelling runs the body's handlers, which must hold up neither the event loop nor another lock's notice.
            if reason != nil { DispatchQueue(label: "vikdb.loss").async { work.cancel() } }
            return reason
        }
        let result = await withTaskCancellationHandler {
            await work.result
        } onCancel: {
            work.cancel()
        }
        monitoring.cancel()
        guard let reason = await monitoring.value else { return result }
        let message =
            code == .lockLost ? "the lock was lost because \(reason)" : "the work was stopped because \(reason)"
        return .failure(VikError(code, message, outcome: .unknown))
    }
}
