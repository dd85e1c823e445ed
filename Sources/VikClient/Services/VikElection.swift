import Logging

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
    /// Cancellation and a graceful shutdown cancel the closure, and release the lock once it has returned. The errors
    /// are otherwise those of ``VikClient/withLock(_:options:_:)``.
    public func run() async throws {
        try await GracefulShutdown.cancelling(compete)
    }

    private func compete() async throws {
        let dialer = try db.pool.get().dialer
        while true {
            do {
                return try await db.withLock(name, options: options) { lock in
                    do {
                        try await lead(lock)
                    } catch {
                        throw LeaderFailure(cause: error)
                    }
                }
            } catch let failure as LeaderFailure {
                throw failure.cause
            } catch let error as VikError where error.code == .lockLost {
                try Task.checkCancellation()
                dialer.logger?.warning("\(error.message); competing again", metadata: ["election": "\(name.quoted)"])
            }
        }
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
