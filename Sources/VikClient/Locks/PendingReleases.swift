import Synchronization

/// Revokes leases whose release has failed in an outage. Others would have to wait for their expiry, which begins anew
/// when the cluster has a leader again. It gives up when it is released itself. Thread-safe.
final class PendingReleases: Sendable {
    /// Leases take turns, so that an outage costs one request at a time.
    private final class Queue: Sendable {
        let state = Mutex<(leases: [VikClient.Lease], worker: Task<Void, Never>?)>(([], nil))

        func next() -> VikClient.Lease? {
            state.withLock { state in
                if state.leases.isEmpty { state.worker = nil }
                return state.leases.popLast()
            }
        }
    }

    private let queue = Queue()

    deinit {
        queue.state.withLock { $0.worker }?.cancel()
    }

    func add(_ lease: VikClient.Lease, _ router: RequestRouter) {
        queue.state.withLock { [queue] state in
            state.leases.append(lease)
            if state.worker == nil { state.worker = Task.detached { await Self.revokeAll(in: queue, router) } }
        }
    }

    private static func revokeAll(in queue: Queue, _ router: RequestRouter) async {
        var router = router
        var backoff = Backoff(router.dialer)
        while let lease = queue.next() {
            while !Task.isCancelled {
                let response = try? await router.send(.revoke(lease), until: .now + ClusterFacts.fullRevocationTime)
                if let response, response.status == 200 || !VikError(response, toWrite: true).isTemporary { break }
                await backoff.pause()
            }
        }
    }
}
