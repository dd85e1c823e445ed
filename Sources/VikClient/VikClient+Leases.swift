import Synchronization

extension VikClient {
    /// A lease expires unless it is renewed in time, and its keys are deleted with it.
    public struct Lease: Hashable, Sendable {
        public let id: UInt64

        public init(id: UInt64) { self.id = id }
    }

    /// Creates a lease that you renew yourself. ``withLease(ttl:_:)`` does that for you.
    public func grantLease(ttl: Duration) async throws -> Lease {
        struct Grant: Decodable {
            let id: UInt64
        }
        var request = APIRequest(.post, "/lease", json: OperationBody().expiring(.after(ttl)))
        // A duplicate has no keys, and expires.
        request.mayRepeat = true
        return Lease(id: try await send(request, for: Grant.self).id)
    }

    /// Restarts a lease's time to live. Throws ``VikError/Code/leaseNotFound`` if it has already ended.
    public func renew(_ lease: Lease) async throws {
        guard try await send(.renew(lease), for: RenewalResponse.self).gone.isEmpty else {
            throw VikError(.leaseNotFound, "lease \(lease.id) has expired or was revoked")
        }
    }

    /// Ends a lease and deletes its keys. Revoking a lease that has already ended succeeds.
    public func revoke(_ lease: Lease) async throws {
        struct Revocation: Decodable {
            let deleted: Int
        }
        do {
            _ = try await send(.revoke(lease), for: Revocation.self)
        } catch let error as VikError where error.code == .leaseNotFound {}
    }

    /// Runs `body` with a lease that is renewed in the background, and revokes it afterwards.
    ///
    /// If renewals fail, `body` is cancelled a fifth of `ttl` before the lease can expire. A revocation by someone else
    /// is noticed at the next renewal. Either way the call throws ``VikError/Code/leaseLost`` once `body` has returned.
    public func withLease<Value: Sendable>(
        ttl: Duration = .seconds(30), @_inheritActorContext _ body: @escaping @Sendable (Lease) async throws -> Value
    ) async throws -> Value {
        let keeper = try await LeaseKeeper(self, ttl: ttl)
        return try await keeper.hold(orThrow: .leaseLost) { try await body(keeper.lease) }
    }
}

/// Keeps one lease alive, over a connection of its own so that a busy client does not lose it. Thread-safe.
final class LeaseKeeper: Sendable {
    /// How long to try to revoke the lease, which otherwise expires. Enough to get past a hung node.
    private static let revocationTime = Duration.seconds(3)

    let lease: VikClient.Lease
    private let ttl: Duration
    private let pool: RouterPool
    /// When the last acknowledged renewal was *sent*. The cluster cannot have started counting earlier.
    private let renewedAt: Mutex<Instant>

    init(_ client: VikClient, ttl: Duration) async throws {
        let deadline = Instant.now + client.timeout
        var (lease, sent): (VikClient.Lease, Instant)
        // A grant that had to wait for an election may have used up most of its time.
        repeat {
            sent = .now
            lease = try await client.withTimeout(deadline - sent).grantLease(ttl: ttl)
        } while .now - sent > ttl / 2
        pool = try client.pool.get()
        self.lease = lease
        self.ttl = ttl
        renewedAt = Mutex(sent)
    }

    /// The moment when this fraction of the time to live will have passed.
    private func time(at fraction: Double) -> Instant { renewedAt.withLock { $0 } + ttl * fraction }

    /// Whether enough time is left to start work that depends on the lease.
    var isFresh: Bool { .now < time(at: 2 / 3) }

    /// Renews the lease while `body` runs, and then revokes it.
    func hold<Value: Sendable>(
        orThrow code: VikError.Code, _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let result = await supervise(body, orThrow: code) { await self.renewUntilLost() }
        // In a task of its own, which the caller's cancellation does not reach.
        await Task {
            var router = pool.dedicatedRouter()
            _ = try? await router.send(.revoke(lease), until: .now + Self.revocationTime)
        }.value
        return try result.get()
    }

    /// - Returns: why the lease is lost; nil if it was still valid when the task was cancelled.
    private func renewUntilLost() async -> String? {
        var router = pool.dedicatedRouter()
        // One hung node must not cost the lease.
        router.maxAttempt = min(router.maxAttempt, ttl / 10)
        let request = APIRequest.renew(lease)
        var backoff = Backoff(router.dialer)
        while true {
            await router.dialer.sleep(until: time(at: 1 / 3))
            // Clocks may differ by a hundredth. A body that is still running also needs time to stop.
            let (sent, deadline) = (Instant.now, time(at: Task.isCancelled ? 0.99 : 0.79))
            guard sent < deadline else { return "the lease could not be renewed in time" }
            if Task.isCancelled { return nil }
            let response = try? await router.send(request, until: deadline)
            guard let renewal = try? response?.decoded(RenewalResponse.self, answering: request) else {
                router.moveOn()
                await backoff.pause(notBeyond: deadline)
                continue
            }
            guard renewal.gone.isEmpty else { return "the lease was revoked" }
            renewedAt.withLock { $0 = sent }
            backoff = Backoff(router.dialer)
        }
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
        return await monitoring.value.map { .failure(VikError(code, $0, outcome: .unknown)) } ?? result
    }
}

private struct RenewalResponse: Decodable {
    let gone: [UInt64]
}

extension APIRequest {
    fileprivate static func renew(_ lease: VikClient.Lease) -> APIRequest {
        var request = APIRequest(.post, "/lease/renew", json: ["ids": [lease.id]])
        request.mayRepeat = true
        return request
    }

    fileprivate static func revoke(_ lease: VikClient.Lease) -> APIRequest {
        var request = APIRequest(.delete, "/lease/\(lease.id)")
        request.mayRepeat = true
        return request
    }
}
