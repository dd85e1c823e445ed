import Logging

extension VikClient {
    /// How to take a lock with ``withLock(_:options:_:)``.
    public struct LockOptions: Sendable {
        /// How long the lock stays held if this process dies.
        public var ttl: Duration
        /// How long to wait for another holder before throwing ``VikError/Code/lockHeld``; nil for no limit.
        public var wait: Duration?
        /// The value of the lock's key while this client holds it, such as a leader's address. By default it names the
        /// host and the process.
        public var value: VikBytes?
        /// If the body returns sooner than this, the lock stays held for the rest, even after this process exits.
        public var minimumHold = Duration.zero
        /// Whether the lock survives writes to its key that keep the key's lease, as ``Expiry/unchanged`` does.
        public var allowsUpdates = false
        /// Called at most once, with the lock's key, if another client holds it. The value names the holder.
        public var whenHeld: (@Sendable (Entry) -> Void)?
        var whenLost: LeaseKeeper.LossHandler?

        public init(ttl: Duration = .seconds(30), wait: Duration? = nil) {
            self.ttl = ttl
            self.wait = wait
        }
    }

    /// A lock that this client holds.
    public struct Lock: Sendable {
        /// The fencing token, which grows from each holder to the next.
        public let fence: UInt64
        let keeper: LeaseKeeper

        /// The lock cannot expire before this. Each renewal moves it forward.
        public var expiry: ContinuousClock.Instant { keeper.expiry }
    }

    /// Runs `body` while holding a cluster-wide lock, the same one that `vikdb lock` takes.
    ///
    /// If the lock's lease cannot be renewed, or its key is changed or may not be read, `body` is cancelled, and the
    /// call throws ``VikError/Code/lockLost`` once `body` has returned. The lock is not reentrant. Waiters get it in
    /// order of arrival; the tasks of one client join that queue one at a time. Once a node has responded to this
    /// client, waiting outlasts outages of any length.
    ///
    /// In a paused process or on a blocked actor, `body` can outlive its lock without noticing. So guard writes with
    /// the fencing token: by the condition `.version(of: name, .equal, fence)` in a transaction, or by a resource that
    /// rejects older tokens.
    ///
    /// - Parameters:
    ///   - name: The key that represents the lock.
    ///   - ttl: How long the lock stays held if this process dies.
    ///   - wait: How long to wait for another holder before throwing ``VikError/Code/lockHeld``; by default forever.
    ///   - body: Receives the fencing token, which grows from each holder to the next. It inherits the caller's
    ///     actor by the same rules as the closure of a `Task`.
    /// - Returns: The result of `body`.
    public func withLock<Value: Sendable>(
        _ name: some VikBytesConvertible, ttl: Duration = .seconds(30), wait: Duration? = nil,
        @_inheritActorContext _ body: @escaping @Sendable (_ fence: UInt64) async throws -> Value
    ) async throws -> Value {
        try await withLock(name, options: LockOptions(ttl: ttl, wait: wait)) { try await body($0.fence) }
    }

    /// Like ``withLock(_:ttl:wait:_:)``, with more options.
    public func withLock<Value: Sendable>(
        _ name: some VikBytesConvertible, options: LockOptions,
        @_inheritActorContext _ body: @escaping @Sendable (Lock) async throws -> Value
    ) async throws -> Value {
        let attempt = try LockAttempt(self, name.vikBytes, options)
        let dialer = attempt.pool.dialer
        let facts = attempt.pool.facts
        let local = localLocks.join(attempt.key, dialer)
        defer { localLocks.leave(attempt.key) }
        let contactDeadline = Instant.now + timeout
        guard try await local.enter(until: attempt.deadline) else { throw attempt.endOfWait }
        defer { local.leave() }
        var backoff = Backoff(dialer)
        while true {
            do {
                var client = attempt.client
                if !facts.hasBeenReached {
                    client = client.withTimeout(contactDeadline - Instant.now)
                    client.attemptTimeouts.isStrict = attemptTimeouts.isStrict
                }
                let keeper = try await LeaseKeeper(client, ttl: options.ttl)
                facts.markReached()
                return try await keeper.hold(orThrow: .lockLost, onLoss: options.whenLost) {
                    try await attempt.run(body, keeper)
                }
            } catch let error as VikError where !attempt.hasStarted {
                // An outage while waiting may cost the lease, but does not end the wait.
                let hasLostLease = [.lockLost, .leaseNotFound].contains(error.code)
                guard hasLostLease || error.isTemporary else { throw error }
                if error.origin == .node { facts.markReached() }
                guard facts.hasBeenReached, !attempt.isLate else {
                    throw hasLostLease ? VikError(.unavailable, "lost contact with the cluster while waiting") : error
                }
                if !hasLostLease { attempt.report(error) }
                await backoff.pause()
                try Task.checkCancellation()
            }
        }
    }
}

extension LockAttempt {
    /// Acquires the lock, and runs `body` while watching the lock's key.
    fileprivate func run<Value: Sendable>(
        _ body: @escaping @Sendable (VikClient.Lock) async throws -> Value, _ keeper: LeaseKeeper
    ) async throws -> Value {
        let fence = try await acquire(with: keeper.lease)
        try Task.checkCancellation()
        guard keeper.isFresh else { throw VikError(.unavailable, "the lock's lease could not be renewed") }
        start()
        let end = Instant.now + options.minimumHold
        let lock = VikClient.Lock(fence: fence, keeper: keeper)
        let work: @Sendable () async throws -> Value = { try await body(lock) }
        let value = try await keeper.supervise(work, orThrow: .lockLost, onLoss: options.whenLost) { [self] in
            await waitForLoss(of: fence, keeper.lease)
        }.get()
        guard .now < end else { return value }
        do {
            try await detach(fence, from: keeper.lease, until: end)
        } catch {
            keeper.abandon()
            let seconds = options.ttl.components.seconds
            pool.dialer.logger?.warning("the lock is kept for only \(seconds) s at most: \(error)")
        }
        return value
    }
}
