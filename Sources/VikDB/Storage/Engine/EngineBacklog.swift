import Synchronization
import VikWire

/// How much more can be written before some work that is under way must have finished.
package struct Headroom: Equatable, Sendable {
    package var bytes: Int
    /// The value of `bytes` when the work has just become due.
    package var capacity: Int
    /// Changes when the work finishes and further work takes its place.
    package var generation: UInt64

    package init(bytes: Int, capacity: Int, generation: UInt64) {
        self.bytes = bytes
        self.capacity = capacity
        self.generation = generation
    }
}

/// The background work that the engine owes, which writes must be paced by.
package struct EngineBacklog: Sendable {
    /// What can be written until sealed memtables cause a write stall; nil if no flush is due.
    package var flush: Headroom?
    /// What can be written until the tables of level 0 cause a write stall; nil if no merge of that level is due.
    package var merge: Headroom?
    package var isSweeping: Bool
    /// The size of the active memtable.
    package var activeBytes: UInt64
}

extension Engine {
    /// Safe on any thread.
    package var backlog: EngineBacklog {
        let memtableBytes = min(options.memtableMaxBytes, options.maxUnflushedLogBytes)
        return published.withLock { published in
            let sealed = published.state.sealed
            let level0 = published.state.version.metadata.levels[0]
            let activeBytes = published.state.active.bytes
            /// `left` and `capacity` are numbers of memtables. The active one has already used a part of what is left.
            func headroom(left: Int, of capacity: Int, bytesEach: Int, generation: UInt64) -> Headroom {
                Headroom(
                    bytes: max(0, left * bytesEach - activeBytes), capacity: capacity * bytesEach,
                    generation: generation)
            }
            var backlog = EngineBacklog(
                isSweeping: published.maintenance.isSweeping || published.requestedSweep != nil,
                activeBytes: UInt64(activeBytes))
            if let oldest = sealed.first {
                let limit = options.maxSealedMemtables
                backlog.flush = headroom(
                    left: limit - sealed.count, of: limit - 1, bytesEach: memtableBytes,
                    generation: oldest.last.index.rawValue)
            }
            if level0.count >= options.level0MergeTables, let oldest = level0.last {
                let limit = options.level0StallTables
                backlog.merge = headroom(
                    left: limit - level0.count - sealed.count, of: limit - options.level0MergeTables,
                    bytesEach: flushThreshold(of: memtableBytes),
                    generation: oldest.number)
            }
            return backlog
        }
    }
}
