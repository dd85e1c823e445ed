import Logging
import Synchronization

/// Runs a closure in one process at a time.
public struct VikElection: Sendable {
    /// Tells the closure's errors, such as the loss of another lock, from those of the election's own.
    private struct LeaderFailure: Error {
        let cause: any Error
    }

    /// The state of one call of ``run()``. Thread-safe.
    private final class Candidate: Sendable {
        let hasBeenAdmitted: Atomic<Bool> = Atomic(false)
        /// Whether the closure is running.
        let isLeading: Atomic<Bool> = Atomic(false)
        let hasLoggedLoss: Atomic<Bool> = Atomic(false)
    }

    fileprivate let db: VikClient
    fileprivate let name: VikBytes
    fileprivate let options: VikClient.LockOptions
    fileprivate var shutdownGrace: Duration = .zero
    fileprivate let lead: @Sendable (VikClient.Lock) async throws -> Void

    /// Competes for the lock, and again after each loss, until the closure returns or throws while it holds the lock.
    ///
    /// Cancellation cancels the closure, and so does a graceful shutdown after any grace period. The lock is released
    /// once the closure has returned. A rejected token is thrown at the start, and later logged and retried. Other
    /// errors are those of `withLock`.
    public func run() async throws {
        let candidate = Candidate()
        try await GracefulShutdown.cancelling({ try await compete(as: candidate) }, after: shutdownGrace) {
            candidate.isLeading.load(ordering: .sequentiallyConsistent)
        }
    }

    private var metadata: Logger.Metadata { ["election": "\(name.quoted)"] }

    /// The caller's options, with handlers that log.
    private func lockOptions(for candidate: Candidate, _ pool: RouterPool) -> VikClient.LockOptions {
        var options = options
        options.whenHeld = { holder in
            let wasAdmitted = candidate.hasBeenAdmitted.exchange(true, ordering: .relaxed)
            if !wasAdmitted {
                pool.dialer.logger?.info("standing by for \(holder.value.quoted.prefix(100))", metadata: metadata)
            }
            self.options.whenHeld?(holder)
        }
        // The closure may take long to notice its cancellation, or never return.
        options.whenLost = { reason in
            guard candidate.isLeading.load(ordering: .relaxed) else { return }
            if candidate.hasLoggedLoss.exchange(true, ordering: .relaxed) { return }
            pool.backgroundDialer.logger?.warning(
                "the lock was lost because \(reason); cancelling the leader", metadata: metadata)
        }
        return options
    }

    private func compete(as candidate: Candidate) async throws {
        let pool = try db.pool.get()
        let dialer = pool.dialer
        let denialWarning = RepeatedWarning()
        let options = lockOptions(for: candidate, pool)
        while !GracefulShutdown.isRequested {
            do {
                return try await db.withLock(name, options: options) { lock in
                    try await serveTerm(lock, as: candidate)
                }
            } catch let failure as LeaderFailure {
                guard Task.isCancelled, !(failure.cause is CancellationError) else { throw failure.cause }
                // Many libraries report a cancellation with an error of their own.
                dialer.logger?.notice("the cancelled leader threw: \(failure.cause)", metadata: metadata)
                throw CancellationError()
            } catch let error as VikError where error.code == .lockLost {
                try Task.checkCancellation()
                let isLogged = candidate.hasLoggedLoss.exchange(false, ordering: .relaxed)
                if !isLogged { dialer.logger?.warning("\(error.message)", metadata: metadata) }
                if !GracefulShutdown.isRequested { dialer.logger?.info("competing again", metadata: metadata) }
            } catch let error as VikError where error.isDenial {
                guard candidate.hasBeenAdmitted.load(ordering: .relaxed) else { throw error }
                if denialWarning.isDue() {
                    dialer.logger?.warning("\(error.message); retrying", metadata: metadata)
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func serveTerm(_ lock: VikClient.Lock, as candidate: Candidate) async throws {
        candidate.hasBeenAdmitted.store(true, ordering: .relaxed)
        // This comes before the test for a shutdown, so a closure that begins always gets its grace period.
        candidate.isLeading.store(true, ordering: .sequentiallyConsistent)
        var failure: LeaderFailure?
        do {
            if !GracefulShutdown.isRequested { try await lead(lock) }
        } catch {
            failure = LeaderFailure(cause: error)
        }
        candidate.isLeading.store(false, ordering: .sequentiallyConsistent)
        // A fenced write can show the closure a loss that the client has yet to notice.
        let mayCompeteAgain = !Task.isCancelled && !GracefulShutdown.isRequested
        if mayCompeteAgain, (try? await isHeld(lock)) == false {
            throw VikError(.lockLost, "the lock was lost because \(HeldKey.lossReason)", outcome: .unknown)
        }
        if let failure { throw failure }
    }

    private func isHeld(_ lock: VikClient.Lock) async throws -> Bool {
        guard let entry = try await db.get(name) else { return false }
        let held = HeldKey(key: name, fence: lock.fence, lease: lock.keeper.lease, allowsUpdates: options.allowsUpdates)
        return held.isHeld(version: entry.version, lease: entry.lease?.id)
    }
}

extension VikClient {
    /// An election for the lock `name`, which begins with ``VikElection/run()``.
    ///
    /// `lead` is cancelled if the lock is lost. Guard its writes with ``Lock/fence``.
    public func election(
        _ name: some VikBytesConvertible, options: LockOptions = .init(),
        lead: @escaping @Sendable (Lock) async throws -> Void
    ) -> VikElection {
        VikElection(db: self, name: name.vikBytes, options: options, lead: lead)
    }

    #if Services
        /// Like ``election(_:options:lead:)``, but a graceful shutdown does not cancel `lead` at once.
        ///
        /// For up to `shutdownGrace`, the lock is kept and `lead` may finish its work. It should return once
        /// `Task.isShuttingDownGracefully` is true. Losing the lock, or cancelling the task, still cancels it at once.
        public func election(
            _ name: some VikBytesConvertible, options: LockOptions = .init(), shutdownGrace: Duration,
            lead: @escaping @Sendable (Lock) async throws -> Void
        ) -> VikElection {
            VikElection(db: self, name: name.vikBytes, options: options, shutdownGrace: shutdownGrace, lead: lead)
        }
    #endif
}
