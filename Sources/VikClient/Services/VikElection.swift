import Logging
import Synchronization

/// Runs a closure in one process at a time.
public struct VikElection: Sendable {
    /// Tells the closure's errors, such as the loss of another lock, from those of the election's own.
    private struct LeaderFailure: Error {
        let cause: any Error
    }

    fileprivate let db: VikClient
    fileprivate let name: VikBytes
    fileprivate let options: VikClient.LockOptions
    fileprivate let lead: @Sendable (VikClient.Lock) async throws -> Void

    /// Competes for the lock, and again after each loss, until the closure returns or throws while it holds the lock.
    ///
    /// Cancellation and a graceful shutdown cancel the closure, and release the lock once it has returned. A rejected
    /// token is thrown at the start, and later logged and retried. Other errors are those of `withLock`.
    public func run() async throws {
        try await GracefulShutdown.cancelling(compete)
    }

    private func compete() async throws {
        let dialer = try db.pool.get().dialer
        let metadata: Logger.Metadata = ["election": "\(name.quoted)"]
        let hasBeenAdmitted = Atomic(false)
        let denialWarning = RepeatedWarning()
        var options = options
        options.whenHeld = { holder in
            let wasAdmitted = hasBeenAdmitted.exchange(true, ordering: .relaxed)
            if !wasAdmitted {
                dialer.logger?.info("standing by for \(holder.value.quoted.prefix(100))", metadata: metadata)
            }
            self.options.whenHeld?(holder)
        }
        while true {
            do {
                return try await db.withLock(name, options: options) { lock in
                    hasBeenAdmitted.store(true, ordering: .relaxed)
                    try await serveTerm(lock)
                }
            } catch let failure as LeaderFailure {
                guard Task.isCancelled, !(failure.cause is CancellationError) else { throw failure.cause }
                // Many libraries report a cancellation with an error of their own.
                dialer.logger?.notice("the cancelled leader threw: \(failure.cause)", metadata: metadata)
                throw CancellationError()
            } catch let error as VikError where error.code == .lockLost {
                try Task.checkCancellation()
                dialer.logger?.warning("\(error.message); competing again", metadata: metadata)
            } catch let error as VikError where error.isDenial {
                guard hasBeenAdmitted.load(ordering: .relaxed) else { throw error }
                if denialWarning.isDue() {
                    dialer.logger?.warning("\(error.message); retrying", metadata: metadata)
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func serveTerm(_ lock: VikClient.Lock) async throws {
        var failure: LeaderFailure?
        do {
            try await lead(lock)
        } catch {
            failure = LeaderFailure(cause: error)
        }
        // A fenced write can show the closure a loss that the client has yet to notice.
        if !Task.isCancelled, (try? await isHeld(lock)) == false {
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
}
