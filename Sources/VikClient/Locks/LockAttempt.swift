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

    let client: VikClient
    let key: VikBytes
    let options: VikClient.LockOptions
    let deadline: Instant?
    private let isStarted = Atomic(false)
    private let hasReportedHolder = Atomic(false)
    private let hasReportedError = Atomic(false)

    init(_ client: VikClient, _ key: VikBytes, _ options: VikClient.LockOptions) throws(VikError) {
        _ = try VikClient.path(of: key)
        var strict = client.withoutIdempotencyKey()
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
        return VikError(.lockHeld, "someone else holds or is taking the lock \(key.description.debugDescription)")
    }

    func start() { isStarted.store(true, ordering: .releasing) }

    /// - Returns: the fence, a number that grows from each holder to the next.
    func acquire(with lease: VikClient.Lease) async throws -> UInt64 {
        var queue = LockQueue(client, lock: key, value: value, lease: lease)
        var backoff = Backoff(try client.pool.get().dialer)
        // Set once the key may already be this lease's, in which case those ahead are waiting for this client.
        var skipsQueue = false
        // A waiter usually leaves the queue by taking the lock, and a read is cheaper than a write that fails.
        var expectsHolder = false
        while true {
            do {
                let keepsOrder = !skipsQueue && !isLate
                if keepsOrder, let ahead = try await queue.waitersAhead() {
                    await reportHolder()
                    try await queue.wait(behind: ahead, until: deadline)
                    expectsHolder = true
                    continue
                }
                var holder = exchange(&expectsHolder, with: false) ? try await client.get(key) : nil
                if holder == nil { holder = try await queue.takeLock(isFirst: keepsOrder) }
                guard let holder else { continue }
                if holder.lease == lease { return holder.version }
                await reportHolder()
                guard !isLate else { throw endOfWait }
                // Others may have arrived at the same time.
                expectsHolder = try await queue.join()
                if expectsHolder { continue }
                // At the deadline, a last try tells a held lock from an outage.
                _ = await KeyMonitor(client).change(of: holder, until: deadline)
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
        whenHeld(holder)
    }

    /// Logs the first error that prolongs the wait, unless it is an outage: that needs no action from this client.
    func report(_ error: VikError) {
        guard error.code != .unavailable, !hasReportedError.exchange(true, ordering: .relaxed) else { return }
        (try? client.pool.get())?.dialer.logger?.warning("still waiting for the lock after an error: \(error.message)")
    }

    /// - Returns: true once the key no longer stands for this holder; false on cancellation.
    func waitForLoss(of fence: UInt64, _ lease: VikClient.Lease) async -> Bool {
        var entry = VikClient.Entry(key: key, value: "", version: fence)
        while let change = await KeyMonitor(client).change(of: entry) {
            guard options.allowsUpdates, case .updated(let current) = change, current.lease == lease else {
                return true
            }
            entry = current
        }
        return false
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
    var isTemporary: Bool {
        [.unavailable, .diskFull, .unexpectedResponse, Code(rawValue: "too_many_idempotency_keys")].contains(code)
    }
}
