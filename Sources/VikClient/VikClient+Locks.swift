import Glibc
import Synchronization

extension VikClient {
    /// The value of a lock's key, for anyone who wonders who holds it: the host name and the process id.
    package static let lockHolder: String = {
        var name = [CChar](repeating: 0, count: 256)
        gethostname(&name, name.count - 1)
        let bytes = name.prefix { $0 != 0 }.map(UInt8.init(bitPattern:))
        return "\(String(decoding: bytes, as: UTF8.self)) \(getpid())"
    }()

    /// The length of one long poll, in seconds. A hung node is noticed only after that.
    private static let pollSeconds = 5

    /// Runs `body` while holding a cluster-wide lock, the same one that `vikdb lock` takes.
    ///
    /// If the lock's lease cannot be renewed or someone changes its key, `body` is cancelled, and the call throws
    /// ``VikError/Code/lockLost`` once `body` has returned. The lock is not reentrant. Tasks that share a
    /// client get it in order of arrival; among clients there is no order.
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
        let key = name.vikBytes
        let attempt = LockAttempt(key: key, path: try Self.path(of: key), deadline: wait.map { .now + $0 })
        let dialer = try pool.get().dialer
        let queue = lockQueues.join(key, dialer)
        defer { lockQueues.leave(key) }
        let contactDeadline = Instant.now + timeout
        guard try await queue.turnstile.enter(until: attempt.deadline) else { throw attempt.endOfWait }
        defer { queue.turnstile.leave() }
        var backoff = Backoff(dialer)
        while true {
            do {
                let client = queue.hasReachedCluster ? self : withTimeout(contactDeadline - Instant.now)
                let keeper = try await LeaseKeeper(client, ttl: ttl)
                queue.reachedCluster()
                return try await keeper.hold(orThrow: .lockLost) {
                    let fence = try await acquire(attempt, with: keeper.lease)
                    try Task.checkCancellation()
                    guard keeper.isFresh else { throw VikError(.unavailable, "the lock's lease could not be renewed") }
                    attempt.hasRun.store(true, ordering: .releasing)
                    return try await keeper.supervise({ try await body(fence) }, orThrow: .lockLost) {
                        await waitForChange(of: attempt.path, from: fence) ? "the lock's key was changed" : nil
                    }.get()
                }
            } catch let error as VikError where !attempt.hasRun.load(ordering: .acquiring) {
                // An outage while waiting costs the lease, but does not end the wait.
                guard [.unavailable, .lockLost, .leaseNotFound].contains(error.code) else { throw error }
                guard queue.hasReachedCluster, !attempt.isLate else { throw VikError(.unavailable, error.message) }
                await backoff.pause()
            }
        }
    }

    /// - Returns: the fencing token.
    private func acquire(_ attempt: LockAttempt, with lease: Lease) async throws -> UInt64 {
        while true {
            do {
                return try await put(attempt.key, Self.lockHolder, expires: .with(lease), if: .absent)
            } catch let error as VikError where error.code == .preconditionFailed {
                guard let version = error.currentVersion else { throw VikError.unexpectedResponse() }
                // A proxy may have sent the put twice.
                if error.currentLease == lease.id { return version }
                guard await waitForChange(of: attempt.path, from: version, until: attempt.deadline) else {
                    throw attempt.endOfWait
                }
            }
        }
    }

    /// - Returns: true once the key no longer has this version; false at the deadline, or on cancellation.
    private func waitForChange(of path: String, from version: UInt64, until deadline: Instant? = nil) async -> Bool {
        guard var router = try? pool.get().dedicatedRouter() else { return false }
        var request = APIRequest(.get, "\(path)?consistency=linearizable&wait=\(Self.pollSeconds)")
        request.pollTime = .seconds(Self.pollSeconds)
        request.fields = [("If-None-Match", "\"\(version)\"")]
        var backoff = Backoff(router.dialer)
        while !Task.isCancelled, deadline.map({ .now < $0 }) ?? true {
            let end = Instant.now + request.pollTime + router.maxAttempt
            let response = try? await router.send(request, until: min(end, deadline ?? end))
            if response?.status == 304 { continue }
            if response?.refusal?.code == "key_not_found" { return true }
            // A proxy may drop the condition, so a 200 alone proves nothing.
            let current = try? response?.decoded(EntryBody.self, answering: request).version
            if let current, current != version { return true }
            await backoff.pause(notBeyond: deadline)
        }
        return false
    }
}

/// One call of `withLock`.
private final class LockAttempt: Sendable {
    let key: VikBytes
    let path: String
    let deadline: Instant?
    /// Whether the body has started. It never runs twice.
    let hasRun = Atomic(false)

    init(key: VikBytes, path: String, deadline: Instant?) {
        self.key = key
        self.path = path
        self.deadline = deadline
    }

    var isLate: Bool { deadline.map { $0 <= .now } ?? false }

    var endOfWait: any Error {
        if Task.isCancelled { return CancellationError() }
        return VikError(.lockHeld, "someone else holds or is taking the lock \(key.description.debugDescription)")
    }
}

/// Lets only one task of a client compete for each lock. Otherwise every release would cost a write for each waiting
/// task, and each would need a lease and two connections. Thread-safe.
final class LockQueues: Sendable {
    fileprivate final class Queue: Sendable {
        let turnstile: Turnstile
        private let contact = Atomic(false)

        init(_ dialer: Dialer) {
            turnstile = Turnstile(places: 1, dialer)
        }

        /// Once any task in the queue has, they all wait out outages. Until then they fail after the timeout.
        var hasReachedCluster: Bool { contact.load(ordering: .relaxed) }

        func reachedCluster() { contact.store(true, ordering: .relaxed) }
    }

    private let queues = Mutex<[VikBytes: (queue: Queue, tasks: Int)]>([:])

    fileprivate func join(_ key: VikBytes, _ dialer: Dialer) -> Queue {
        queues.withLock { queues in
            let (queue, tasks) = queues[key] ?? (Queue(dialer), 0)
            queues[key] = (queue, tasks + 1)
            return queue
        }
    }

    fileprivate func leave(_ key: VikBytes) {
        queues.withLock { queues in
            queues[key]?.tasks -= 1
            if queues[key]?.tasks == 0 { queues[key] = nil }
        }
    }
}
