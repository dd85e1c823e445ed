import Synchronization

/// Lets only one task of a client compete for each lock. Otherwise each would need a lease and its own connections.
/// Thread-safe.
final class LocalLocks: Sendable {
    private let locks = Mutex<[VikBytes: (lock: Turnstile, tasks: Int)]>([:])

    func join(_ key: VikBytes, _ dialer: Dialer) -> Turnstile {
        locks.withLock { locks in
            let (lock, tasks) = locks[key] ?? (Turnstile(places: 1, dialer), 0)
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
