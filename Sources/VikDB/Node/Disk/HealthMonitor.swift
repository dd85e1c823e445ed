import VikWire

/// The node's health, which drives its probes, its log, its metrics and who leads (invariant 46). It is *stalled* if a
/// job of any lane makes no progress, or if the engine does not apply what is committed. Counts in ticks.
struct HealthMonitor {
    private(set) var log: StallWatch
    /// Follows whichever of the other lanes has made no progress for longest, which is ``slowestLane``.
    private(set) var lanes: StallWatch
    private(set) var slowestLane = Lane.apply
    private(set) var apply: StallWatch
    /// The ticks without progress, indexed by the raw value of the lane.
    private(set) var idleTicks = [UInt64](repeating: 0, count: Lane.allCases.count)
    private var applyLag = ApplyLag()
    private var writeStallTicks: UInt64 = 0
    /// Counts up while this node is its cluster's bottleneck and down otherwise, so that a short relief resets nothing.
    private var bottleneckTicks: UInt64 = 0

    init(_ options: NodeOptions) {
        log = StallWatch(limit: options.writeStallTicks, calm: options.stallCalmTicks)
        lanes = StallWatch(limit: options.laneStallTicks, calm: options.stallCalmTicks)
        apply = StallWatch(
            limit: max(UInt64(options.requestWaitTicks), options.writeStallTicks), calm: options.stallCalmTicks)
    }

    var isStalled: Bool { log.isStalled || lanes.isStalled || apply.isStalled }

    /// A disk that stalls again and again does not look healthy in between.
    var wasRecentlyStalled: Bool { log.isInEpisode || lanes.isInEpisode || apply.isInEpisode }

    /// Whether the node has been the bottleneck for half as long again as a write to the log may take.
    var isSlowLeader: Bool { bottleneckTicks >= log.limit * 3 / 2 }

    /// Call once per tick.
    mutating func observe(isBottleneck: Bool) {
        bottleneckTicks = isBottleneck ? min(bottleneckTicks + 1, log.limit * 3 / 2) : max(bottleneckTicks, 1) - 1
    }

    /// Call once per tick.
    ///
    /// - Parameters:
    ///   - groupTicks: the age of the group that is being written to the log.
    ///   - isWriteStalled: whether the engine applies nothing until a flush or merge has finished.
    mutating func tick(
        _ monitor: LaneMonitor, groupTicks: UInt64, isWriteStalled: Bool, committed: LogIndex, applied: LogIndex,
        now: UInt64
    ) -> (log: StallWatch.Turn?, lanes: StallWatch.Turn?, apply: StallWatch.Turn?) {
        monitor.tick(updating: &idleTicks)
        var longest: UInt64 = 0
        for lane in idleTicks.indices where lane != Lane.log.rawValue && idleTicks[lane] > longest {
            (slowestLane, longest) = (Lane(rawValue: lane)!, idleTicks[lane])
        }
        // During a write stall hardly anything is admitted, so there may be no lag to show it.
        writeStallTicks = isWriteStalled ? writeStallTicks + 1 : 0
        let lag = max(applyLag.observe(committed: committed, applied: applied, at: now), writeStallTicks)
        return (
            log.observe(max(groupTicks, idleTicks[Lane.log.rawValue]), at: now), lanes.observe(longest, at: now),
            apply.observe(lag, at: now)
        )
    }
}

/// Measures how long committed entries have waited for the engine. It follows one commit index until that is applied,
/// so the result is a lower bound. Counts in ticks.
private struct ApplyLag {
    private var committed: LogIndex = 0
    private var since: UInt64 = 0

    /// - Returns: in ticks.
    mutating func observe(committed newest: LogIndex, applied: LogIndex, at now: UInt64) -> UInt64 {
        if applied >= committed {
            committed = newest
            since = now
        }
        return applied >= committed ? 0 : now - since
    }
}
