import Logging
import Synchronization

/// One call of `withLock`: takes the lock's key when it is this caller's turn. Thread-safe.
///
/// The key alone decides who holds the lock. The ``LockQueue`` only decides who tries next, so clients that ignore it
/// are still excluded.
final class LockAttempt: Sendable {
    /// The value of a ticket, and by default of a lock's key, for anyone who wonders who holds it.
    static let holder = "\(Platform.hostName) \(Platform.processID)"
    /// A hung node delays each step by this much.
    private static let maxAttempt = Duration.seconds(1)
    /// The long polls begin only after this, so that a lock that is held briefly opens no connection.
    private static let pollDelay: Duration = .milliseconds(50)

    let client: VikClient
    let pool: RouterPool
    let key: VikBytes
    let options: VikClient.LockOptions
    let deadline: Instant?
    private let isStarted = Atomic(false)
    private let hasReportedHolder = Atomic(false)
    private let hasReportedPermanence = Atomic(false)

    init(_ client: VikClient, _ key: VikBytes, _ options: VikClient.LockOptions) throws(VikError) {
        _ = try VikClient.path(of: key)
        pool = try client.pool.get()
        var strict = client.withoutIdempotencyKey().using(.steps)
        if !client.attemptTimeouts.isStrict {
            strict = strict.withTimeout(max(client.timeout, RequestRouter.defaultMaxAttempt))
        }
        strict.attemptTimeouts = AttemptTimeouts(isStrict: true, maxAttempt: Self.maxAttempt)
        self.client = strict
        self.key = key
        self.options = options
        deadline = options.wait.map { .now + $0 }
    }

    /// Whether the body has started. It never runs twice.
    var hasStarted: Bool { isStarted.load(ordering: .acquiring) }
    var value: VikBytes { options.value ?? Self.holder.vikBytes }
    var isLate: Bool { deadline.map { $0 <= .now } ?? false }

    var endOfWait: any Error {
        if Task.isCancelled { return CancellationError() }
        return VikError(.lockHeld, "someone else holds or is taking the lock \(key.quoted)")
    }

    func start() { isStarted.store(true, ordering: .releasing) }

    /// - Returns: the fence, a number that grows from each holder to the next.
    func acquire(with lease: VikClient.Lease) async throws -> UInt64 {
        var queue = LockQueue(client, lock: key, value: value, lease: lease, noteHolder: warnIfPermanent)
        var backoff = Backoff(pool.dialer)
        // Set once the key may already be this lease's, in which case those ahead are waiting for this client.
        var skipsQueue = false
        // A waiter usually leaves the queue by taking the lock, and a read is cheaper than a write that fails.
        var expectsHolder = false
        while true {
            do {
                let keepsOrder = !skipsQueue && !isLate
                if keepsOrder, let ahead = try await queue.waitersAhead() {
                    let hasJustJoined = try await queue.join()
                    // Without a ticket, only a write to the lock shows whether this client may ever take it.
                    guard queue.isUsable else { continue }
                    await reportHolder()
                    // Others may have joined in between.
                    if !hasJustJoined { try await queue.wait(behind: ahead, until: deadline) }
                    expectsHolder = true
                    continue
                }
                var holder = exchange(&expectsHolder, with: false) ? try await client.get(key) : nil
                if holder == nil { holder = try await queue.takeLock(isFirst: keepsOrder) }
                guard let holder else { continue }
                if holder.lease == lease { return holder.version }
                // Only a read shows whether the key has a time to live.
                if holder.lease == nil, let entry = try? await client.withTimeout(Self.maxAttempt).get(key) {
                    warnIfPermanent(entry)
                }
                await reportHolder()
                guard !isLate else { throw endOfWait }
                // Others may have arrived at the same time.
                expectsHolder = try await queue.join()
                if expectsHolder { continue }
                // At the deadline, a last try tells a held lock from an outage.
                try await KeyMonitor(client).waitForChange(of: holder, until: deadline)
            } catch let error as VikError where error.isTemporary && !isLate {
                report(error)
                skipsQueue = skipsQueue || error.outcome == .unknown
                await backoff.pause(notBeyond: deadline)
            }
            try Task.checkCancellation()
        }
    }

    private func reportHolder() async {
        guard let whenHeld = options.whenHeld, !hasReportedHolder.load(ordering: .relaxed),
            let holder = try? await client.withTimeout(Self.maxAttempt).get(key)
        else { return }
        hasReportedHolder.store(true, ordering: .relaxed)
        warnIfPermanent(holder)
        whenHeld(holder)
    }

    /// Data may happen to have the lock's name, and that wait would never end.
    @Sendable private func warnIfPermanent(_ holder: VikClient.Entry) {
        guard holder.lease == nil, holder.expiresIn == nil, !hasReportedPermanence.exchange(true, ordering: .relaxed)
        else { return }
        pool.dialer.logger?.warning(
            "the key \(key.quoted) has no lease or time to live, so it stays locked until it is deleted")
    }

    /// Logs an error that prolongs the wait. An outage is logged once for the whole client.
    func report(_ error: VikError) {
        guard error.code != .unavailable else { return pool.notice.noteFailure(error, since: nil, pool.dialer.logger) }
        guard pool.lockWarning.isDue() else { return }
        pool.dialer.logger?.warning("still waiting for the lock after an error: \(error.message)")
    }

    /// Polls are prompt. The reads set a limit if those go to a frozen node, or the client has no connections for them.
    ///
    /// - Returns: why the key no longer stands for this holder; nil on cancellation.
    func waitForLoss(of fence: UInt64, _ lease: VikClient.Lease) async -> String? {
        let held = HeldKey(key: key, fence: fence, lease: lease, allowsUpdates: options.allowsUpdates)
        let claim = Claim(held, ttl: options.ttl, confirmedAt: .now, pool.dialer)
        return await withDiscardingTaskGroup { group in
            group.addTask { try? await self.poll(claim) }
            defer { group.cancelAll() }
            return await client.keyChecks.confirmUntilLost(claim, pool)
        }
    }

    private func poll(_ claim: Claim<HeldKey>) async throws {
        await pool.dialer.sleep(until: .now + Self.pollDelay)
        guard !Task.isCancelled, try await pool.holderPolls.enter(until: nil) else { return }
        defer { pool.holderPolls.leave() }
        var entry = VikClient.Entry(key: key, value: "", version: claim.subject.fence)
        while let change = try await KeyMonitor(client).change(of: entry) {
            if case .forbidden = change {
                // The reads decide when that costs the lock.
                await pool.dialer.sleep(until: .now + Self.maxAttempt)
                continue
            }
            guard case .updated(let current) = change,
                claim.subject.isHeld(version: current.version, lease: current.lease?.id)
            else {
                return claim.lose(because: HeldKey.lossReason)
            }
            entry = current
        }
    }

    /// Gives the key an expiry of its own, so that it outlives the lease.
    func detach(_ version: UInt64, from lease: VikClient.Lease, until end: Instant) async throws {
        let expiry = VikClient.Expiry.after(max(end - Instant.now, .seconds(1)))
        do {
            try await client.put(key, value, expires: expiry, if: .version(version))
        } catch let error as VikError where error.currentLease == lease.id {
            guard let current = error.currentVersion else { throw error }
            try await client.put(key, value, expires: expiry, if: .version(current))
        }
    }
}

extension VikError {
    /// Whether the cause may go away without the caller changing anything. A proxy can say anything while it reloads.
    var isTemporary: Bool { [.unavailable, .diskFull, .unexpectedResponse].contains(code) }
}
