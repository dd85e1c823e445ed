import VikPlatform
import VikStorage
import VikWire

/// Reads the keys of writes into the block cache, many at a time. The apply lane reads them one after another, and all
/// later writes wait for it.
///
/// A leader does this before it proposes a write that may read much, or whose keys are not in memory. While lookups
/// miss the cache, every node also does it for the entries that it logs, and again for those that are slow to apply: a
/// flush or merge may have moved their keys since. Confined to the node's loop.
struct KeyPrefetch {
    /// The most groups of logged entries that are read at a time, so that jobs do not pile up behind a slow disk.
    private static let maxLoggedGroups: Int = 32
    /// A run of the engine ends after about this many lookups, and reading further ahead would only delay its own.
    private static let maxLookupsOfRun: Int = 1_000
    /// How long after a miss prefetching is worth its time.
    private static let missMemory: NodeDuration = .milliseconds(100)
    /// The lookups of a compare-and-swap. Checking so few costs more than it saves, unless lookups are missing the
    /// cache.
    private static let maxUncheckedKeys: Int = 2

    private let lanes: NodeLanes
    /// The number of logged groups that are being read.
    private var loggedGroups: Int = 0
    private var isReadingRun: Bool = false
    /// The engine's applied index when a run was last read.
    private var runReadAt: LogIndex?
    private var misses: UInt64 = 0
    private var lastMiss: NodeInstant?
    /// Whether a lookup has missed the cache within ``missMemory``.
    private var isWorthwhile = false

    init(lanes: NodeLanes) {
        self.lanes = lanes
    }

    /// Whether the engine's current run may be prefetched now.
    var acceptsRun: Bool { isWorthwhile && !isReadingRun }

    /// Whether a transaction of a few single keys must be read ahead before it is proposed.
    func isNeeded(by transaction: Transaction, _ reads: TransactionReads?) -> Bool {
        let isWorthChecking = isWorthwhile || reads != nil || transaction.maxKeysRead(with: nil) > Self.maxUncheckedKeys
        return isWorthChecking && !lanes.engine.view().isCheap(transaction, reads)
    }

    /// Call once per tick.
    ///
    /// - Parameter misses: lookups since the start that did not find their block in the cache.
    mutating func note(misses: UInt64, now: NodeInstant) {
        if misses > self.misses {
            self.misses = misses
            lastMiss = now
        }
        guard let lastMiss else { return }
        isWorthwhile = now - lastMiss < Self.missMemory
    }

    /// Reads the keys of entries that are being written to the log, if that is worthwhile.
    mutating func begin(logged entries: [Entry]) {
        guard isWorthwhile, loggedGroups < Self.maxLoggedGroups, entries.contains(where: \.kind.readsState) else {
            return
        }
        loggedGroups += 1
        read(entries, maxLookups: .max, readsRanges: true, .logged)
    }

    /// - Parameter entries: those that the engine is applying.
    mutating func begin(run entries: [Entry]) {
        isReadingRun = true
        // A range may exceed the cache. Reading it again and again would only evict what the engine needs next.
        let applied = lanes.engine.appliedIndex
        read(entries, maxLookups: Self.maxLookupsOfRun, readsRanges: applied != runReadAt, .slowRun)
        runReadAt = applied
    }

    mutating func finish(_ cause: PrefetchCause) {
        switch cause {
        case .logged: loggedGroups -= 1
        case .slowRun: isReadingRun = false
        }
    }

    private func read(_ entries: [Entry], maxLookups: Int, readsRanges: Bool, _ cause: PrefetchCause) {
        lanes.runRead(.prefetch) { [lanes] () throws(StorageError) in
            let view = lanes.engine.view()
            var lookups: [KeyLookup] = []
            var weight = 0
            for entry in entries where entry.index > view.index && weight < maxLookups {
                let ofEntry = try view.lookups(of: entry.kind, entry.payload).filter { readsRanges || $0.range == nil }
                lookups += ofEntry
                weight += ofEntry.reduce(0) { $0 + $1.weight }
            }
            return ParallelRead.run(lookups, on: lanes) { _ in .job(.entriesPrefetched(cause)) }
        } onError: { _ in
            .job(.entriesPrefetched(cause))
        }
    }

    /// Reads the keys of a waiting write, then measures it in a trial run. Ends with
    /// ``JobResult/writePrefetched(_:_:)``.
    func begin(_ proposal: Proposal, _ ticket: PrefetchTicket) {
        lanes.runRead(.prefetch) { [lanes] () throws(StorageError) in
            let lookups = try lanes.engine.view().lookups(of: proposal)
            return ParallelRead.run(lookups, on: lanes) { read in
                guard !read.hasFailed else { return .job(.writePrefetched(ticket, .unreadable)) }
                let trial: MeasuredWork? = lanes.attempt { () throws(StorageError) in
                    try lanes.engine.view().trialRun(of: proposal) ?? MeasuredWork(keys: lookups.count)
                }
                var work: MeasuredWork = trial ?? .unreadable
                work.readBytes += read.bytes
                return .job(.writePrefetched(ticket, work))
            }
        } onError: { _ in
            .job(.writePrefetched(ticket, .unreadable))
        }
    }
}
