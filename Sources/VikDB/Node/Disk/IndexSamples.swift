import VikPlatform
import VikWire

/// Remembers roughly which index a node had a while ago. It goes by ticks, so setting the wall clock has no effect.
struct IndexSamples {
    /// The samples taken per `length`, which bounds both the memory and the error of the result.
    private static let resolution: Int = 64

    private var samples: [(tick: NodeInstant, index: LogIndex)] = []

    /// Records the current index, unless the last sample is recent.
    ///
    /// - Returns: the index `length` ago; 0 if the node has not been running that long.
    mutating func note(_ index: LogIndex, at now: NodeInstant, length: NodeDuration) -> LogIndex {
        let lastSampled: NodeInstant = samples.last?.tick ?? .start
        if now >= lastSampled + length / Self.resolution { samples.append((now, index)) }
        // Keep the newest sample that is at least `length` ticks old.
        while samples.count > 1, samples[1].tick + length <= now { samples.removeFirst() }
        guard let oldest = samples.first, oldest.tick + length <= now else { return 0 }
        return oldest.index
    }
}
