import Logging
import Synchronization

/// Keeps one lease alive, over a connection of its own so that a busy client does not lose it. Thread-safe.
final class LeaseKeeper: Sendable {
    /// The least time to try to revoke the lease, which otherwise expires. Enough to get past a hung node.
    private static let minRevocationTime = Duration.seconds(3)

    let lease: VikClient.Lease
    private let ttl: Duration
    private let timeout: Duration
    private let pool: RouterPool
    private let isAbandoned = Atomic(false)
    /// When the last acknowledged renewal was *sent*. The cluster cannot have started counting earlier.
    private let renewedAt: Mutex<Instant>

    init(_ client: VikClient, ttl: Duration) async throws {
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
        self.ttl = ttl
        renewedAt = Mutex(sent)
    }

    /// The moment when this fraction of the time to live will have passed.
    private func time(at fraction: Double) -> Instant { renewedAt.withLock { $0 } + ttl * fraction }

    /// Whether enough time is left to start work that depends on the lease.
    var isFresh: Bool { .now < time(at: 2 / 3) }

    /// The lease is valid until then, even if the cluster's clocks run a hundredth faster.
    var expiry: Instant { time(at: 0.99) }

    /// Lets the lease expire instead of revoking it.
    func abandon() { isAbandoned.store(true, ordering: .relaxed) }

    /// Renews the lease while `body` runs, and then revokes it.
    func hold<Value: Sendable>(
        orThrow code: VikError.Code, _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let result = await supervise(body, orThrow: code) { await self.renewUntilLost() }
        // After a failure the cluster may be down, and the caller has waited long enough.
        let isPatient = (try? result.get()) != nil && !Task.isCancelled
        let end = max(.now + Self.minRevocationTime, isPatient ? min(.now + timeout, expiry) : .now)
        // In a task of its own, which the caller's cancellation does not reach.
        if !isAbandoned.load(ordering: .relaxed) { await Task { await revoke(until: end) }.value }
        return try result.get()
    }

    private func revoke(until deadline: Instant) async {
        var router = pool.dedicatedRouter()
        router.maxAttempt = Self.minRevocationTime / 4
        let status = try? await router.send(.revoke(lease), until: deadline).status
        guard status != 200, status != 404 else { return }
        pool.dialer.logger?.debug("could not revoke a lease, which will expire", metadata: ["lease": "\(lease.id)"])
    }

    /// - Returns: why the lease is lost; nil if it was still valid when the task was cancelled.
    private func renewUntilLost() async -> String? {
        var router = pool.dedicatedRouter()
        // One hung node must not cost the lease.
        router.maxAttempt = min(router.maxAttempt, ttl / 10)
        let request = APIRequest.renew([lease])
        var backoff = Backoff(router.dialer)
        // Denials are retried too, since the application may be about to replace its token.
        var denial: VikError?
        while true {
            await router.dialer.sleep(until: time(at: 1 / 3))
            // A body that is still running needs time to stop.
            let sent = Instant.now
            let deadline = Task.isCancelled ? expiry : expiry - ttl / 5
            guard sent < deadline else {
                return "its lease could not be renewed" + (denial.map { ": " + $0.message } ?? " in time")
            }
            if Task.isCancelled { return nil }
            let response = await send(request, by: &router, until: deadline)
            if let response {
                denial = [401, 403].contains(response.status) ? VikError(response, toWrite: false) : nil
            }
            guard let renewal = try? response?.decoded(RenewalResponse.self, answering: request) else {
                router.moveOn()
                await backoff.pause(notBeyond: deadline)
                continue
            }
            guard renewal.gone.isEmpty else { return "its lease was ended" }
            renewedAt.withLock { $0 = sent }
            backoff = Backoff(router.dialer)
        }
    }

    /// Sends a renewal, and keeps waiting for that node while it tries the others. A node that is silent may hang. But
    /// all disks may be slow instead, and then each new attempt queues behind the earlier ones.
    ///
    /// - Parameter router: becomes the one that finished first.
    private func send(_ request: APIRequest, by router: inout RequestRouter, until deadline: Instant) async
        -> APIResponse?
    {
        let timeout = deadline - .now
        var patient = request
        patient.pollTime = timeout
        var spare = pool.dedicatedRouter()
        spare.maxAttempt = router.maxAttempt
        spare.route = router.route
        spare.moveOn()
        let attempts = [(router, patient, Instant.now), (spare, request, .now + router.firstAttempt(within: timeout))]
        let first = await withTaskGroup(of: (RequestRouter, APIResponse?)?.self) { group in
            for (router, request, start) in attempts {
                group.addTask {
                    var router = router
                    await router.dialer.sleep(until: start)
                    guard !Task.isCancelled else { return nil }
                    let response = try? await router.send(request, until: deadline)
                    return (router, response)
                }
            }
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
        guard let (winner, response) = first else { return nil }
        router = winner
        return response
    }

    /// Runs `body`, and cancels it if `monitor` returns a reason. Both have finished when this returns.
    ///
    /// They are not child tasks, because the monitor must keep running while a cancelled body cleans up.
    func supervise<Value: Sendable>(
        _ body: @escaping @Sendable () async throws -> Value, orThrow code: VikError.Code,
        monitor: @escaping @Sendable () async -> String?
    ) async -> Result<Value, any Error> {
        let work = Task { try await body() }
        let monitoring = Task(executorPreference: EventLoopTaskExecutor(pool.dialer)) {
            defer { work.cancel() }
            return await monitor()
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
