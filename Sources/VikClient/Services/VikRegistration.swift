import Logging

/// Keeps a key for as long as it runs, as `vikdb register` does.
public struct VikRegistration: Sendable {
    fileprivate let db: VikClient
    fileprivate let key: VikBytes
    fileprivate let value: VikBytes
    fileprivate let ttl: Duration

    /// Stores the key, and removes it on cancellation or a graceful shutdown.
    ///
    /// The first write replaces an earlier registration, but fails with ``VikError/Code/conflict`` on a permanent key.
    /// After that, the key is stored again only if it is missing. An outage neither ends this call nor removes the key.
    /// A rejection is thrown before the first write, and logged after it.
    public func run() async throws {
        guard ttl >= .seconds(1) else { throw VikError(.badRequest, "the ttl must be at least one second") }
        let pool = try db.pool.get()
        let registration = try Registration(key: key, value: value, ttl: ttl, db: db) {
            log($0, to: pool.backgroundDialer.logger)
        }
        try await GracefulShutdown.cancelling {
            do {
                try await withTaskExecutorPreference(pool.executor) { try await registration.maintain() }
            } catch {
                // In a task of its own, which the cancellation does not reach.
                if let cause = await Task(operation: registration.stop).value {
                    log(.warning("the key is left to expire: \(cause.message)"), to: pool.dialer.logger)
                }
                throw error
            }
        }
    }

    private func log(_ event: Registration.Event, to logger: Logger?) {
        let metadata: Logger.Metadata = ["registration": "\(key.quoted)"]
        switch event {
        case .registered: logger?.debug("registered", metadata: metadata)
        case .failed(let error): logger?.warning("\(error.message); retrying", metadata: metadata)
        case .recovered: logger?.info("requests succeed again", metadata: metadata)
        case .warning(let sentence): logger?.warning("\(sentence)", metadata: metadata)
        }
    }
}

extension VikClient {
    /// A key that exists during ``VikRegistration/run()``, and for at most `ttl` after this process dies. The token
    /// must allow reading and writing it.
    public func registration(
        _ key: some VikBytesConvertible, _ value: some VikBytesConvertible, ttl: Duration = .seconds(30)
    ) -> VikRegistration {
        VikRegistration(db: self, key: key.vikBytes, value: value.vikBytes, ttl: ttl)
    }
}
