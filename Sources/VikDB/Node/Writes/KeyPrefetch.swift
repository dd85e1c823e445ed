import Synchronization
import VikWire

/// Prefetches the keys that transactions will read into the block cache, while their entries are still being written to
/// the log. Otherwise a series of cold keys would stall the apply lane, and with it all writes.
///
/// Confined to the node's loop, except for the job count.
final class KeyPrefetch {
    private let jobs = JobCount()
    private var misses: UInt64 = 0
    /// Whether lookups have missed the cache recently. Without misses, warming would only cost time.
    private var isWorthwhile = false

    /// Call once per tick.
    ///
    /// - Parameter misses: lookups since the start that did not find their block in the cache.
    func note(misses: UInt64) {
        isWorthwhile = misses > self.misses
        self.misses = misses
    }

    func begin(_ entries: [Entry], on lanes: NodeLanes) {
        guard isWorthwhile, entries.contains(where: \.kind.readsState), jobs.take(below: Lane.maxPrefetchJobs) else {
            return
        }
        lanes.run(.disk) { [jobs, engine = lanes.engine] () throws(StorageError) in
            defer { jobs.release() }
            try engine.warm(entries)
            return nil
        }
    }
}

/// Thread-safe.
private final class JobCount: Sendable {
    private let count = Atomic<Int>(0)

    func take(below limit: Int) -> Bool {
        guard count.load(ordering: .relaxed) < limit else { return false }
        count.wrappingAdd(1, ordering: .relaxed)
        return true
    }

    func release() {
        count.wrappingSubtract(1, ordering: .relaxed)
    }
}
