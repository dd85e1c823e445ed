import Synchronization

/// Lets only one task of a client compete for each lock. Otherwise each would need a lease and its own connections.
/// Thread-safe.
final class LocalLocks: Sendable {
    final class Lock: Sendable {
        let turnstile: Turnstile
        private let contact = Atomic(false)

        init(_ dialer: Dialer) {
            turnstile = Turnstile(places: 1, dialer)
        }

        /// Whether a node has responded to any of its tasks. If so they all wait out outages; if not they time out.
        var hasReachedCluster: Bool { contact.load(ordering: .relaxed) }

        func markClusterReached() { contact.store(true, ordering: .relaxed) }
    }

    private let locks = Mutex<[VikBytes: (lock: Lock, tasks: Int)]>([:])

    func join(_ key: VikBytes, _ dialer: Dialer) -> Lock {
        locks.withLock { locks in
            let (lock, tasks) = locks[key] ?? (Lock(dialer), 0)
            locks[key] = (lock, tasks + 1)
            return lock
        }
    }

    func leave(_ key: VikBytes) {
        locks.withLock { locks in
            locks[key]?.tasks -= 1
            if locks[key]?.tasks == 0 { locks[key] = nil }
        }
    }
}
