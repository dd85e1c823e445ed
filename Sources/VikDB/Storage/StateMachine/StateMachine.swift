import Synchronization
import VikWire

/// Decides what log entries do to the keys and to the cluster's records. It reads views and returns updates, which its
/// engine writes. Each feature has an extension, and `StateMachine+Entries.swift` chooses among them. In memory it
/// keeps copies of some cluster records, and counters. Thread-safe.
package final class StateMachine: Sendable {
    /// The part that only the applying thread uses, under the lock of the engine's writer.
    struct ApplyState {
        /// The level of the newest configuration applied; nil until a transaction needs it.
        var level: Level?
        /// The index of that configuration. Keys from earlier entries may have the form of a slot, and yet be stored as
        /// ordinary ones. It becomes 0 once none of them is left, which only saves a lookup.
        var earlierKeysBefore: LogIndex = 0
        /// As of the last entry applied; nil until first needed.
        var clock: ClusterClock?
        /// The earliest deadline added by the entry being applied.
        var firstNewDeadline = ClusterTime.never
        /// The number of keys that have expired since the engine was opened.
        var endedKeys: UInt64 = 0
        /// Likewise, the number of keys that clients have put or deleted, and of stale records removed.
        var clientWrites: UInt64 = 0
        var staleRecords: UInt64 = 0
        /// As of the last entry applied.
        var memory = IdempotencyMemory()
        var slots: UInt64 = 0
        /// Whether `memory`, `slots` or `clock` has changed since it was last published.
        var hasNews = false
    }

    struct PublishedRecords {
        /// The cluster's idempotency keys and clock, for metrics.
        var memory = IdempotencyMemory()
        var slots: UInt64 = 0
        var time = ClusterTime.start
        var archive: ArchiveRecord?
    }

    /// Of the engine's tables, for errors.
    let directory: String
    package let tokens = TokenRegistry()
    package let cutoffs = HistoryCutoffRegistry()
    let published = Mutex(PublishedRecords())
    /// The counters of ``ApplyState``, as of the last batch of entries.
    let endedKeys = Atomic<UInt64>(0)
    let staleRecords = Atomic<UInt64>(0)
    let clientWrites = Atomic<UInt64>(0)
    /// Signed, because `Atomic.min` treats a large unsigned number as negative (Swift 6.3).
    let firstNewDeadline = Atomic<Int64>(.max)

    init(directory: String) {
        self.directory = directory
    }

    func publishRecords(_ state: inout ApplyState) {
        guard state.hasNews else { return }
        state.hasNews = false
        published.withLock {
            $0.memory = state.memory
            $0.slots = state.slots
            $0.time = state.clock?.time ?? .start
        }
    }
}
