import VikWire

/// Remembers roughly which index a node had a while ago. It goes by ticks, so setting the wall clock has no effect.
struct IndexSamples {
    private var samples: [(tick: NodeInstant, index: LogIndex)] = []

    /// - Returns: the index `length` ago; 0 if the node has not been running that long.
    mutating func note(_ index: LogIndex, at now: NodeInstant, length: NodeDuration) -> LogIndex {
        if now >= (samples.last?.tick ?? .start) + length / 64 { samples.append((now, index)) }
        // Keep the newest sample that is at least `length` ticks old.
        while samples.count > 1, samples[1].tick + length <= now { samples.removeFirst() }
        guard let oldest = samples.first, oldest.tick + length <= now else { return 0 }
        return oldest.index
    }
}
