import VikPlatform
import VikWire

/// The node's health, which drives its probes, its log, its metrics and who leads (invariant 46). It is *stalled* if a
/// job of any lane makes no progress, or if the engine does not apply what is committed.
struct HealthMonitor {
    private(set) var log: StallWatch
    /// Follows whichever of the other lanes has made no progress for longest, which is ``slowestLane``.
    private(set) var lanes: StallWatch
    private(set) var slowestLane = Lane.apply
    private(set) var apply: StallWatch
    /// How long entries have been pending without any being committed. The cause may lie with other members, so this
    /// does not count as a stall of this node.
    private(set) var commit: StallWatch
    private var lastCommit: (index: LogIndex, at: NodeInstant) = (0, .start)
    /// How long no leader has been known. This is no stall of this node either.
    private(set) var election: StallWatch
    private var leaderKnownAt: NodeInstant = .start
    /// The time without progress, indexed by the raw value of the lane.
    private(set) var idleTime = [NodeDuration](repeating: .zero, count: Lane.allCases.count)
    private var applyLag = ApplyLag()
    private var writeStallTime: NodeDuration = .zero

    init(_ options: NodeOptions) {
        log = StallWatch(limit: options.writeStallTime, calm: options.stallCalmTime)
        commit = StallWatch(limit: options.writeStallTime, calm: options.stallCalmTime)
        // A normal failover may include a split vote or two.
        election = StallWatch(limit: 5 * options.raft.electionTimeouts.upperBound, calm: options.stallCalmTime)
        lanes = StallWatch(limit: options.laneStallTime, calm: options.stallCalmTime)
        apply = StallWatch(
            limit: max(options.requestWait, options.writeStallTime), calm: options.stallCalmTime)
    }

    /// Whether a job of some lane hangs.
    var isDiskStalled: Bool { log.isStalled || lanes.isStalled }
    var isStalled: Bool { isDiskStalled || apply.isStalled }

    /// A disk that stalls again and again does not look healthy in between.
    var wasRecentlyStalled: Bool { log.isInEpisode || lanes.isInEpisode || apply.isInEpisode }

    /// Measures how long entries have been pending without a commit. Call once per tick.
    mutating func observe(committed: LogIndex, hasPendingEntries: Bool, now: NodeInstant) {
        if committed > lastCommit.index || !hasPendingEntries { lastCommit = (committed, now) }
        _ = commit.observe(now - lastCommit.at, at: now)
    }

    /// Measures how long no leader has been known. Call once per tick.
    mutating func observe(hasLeader: Bool, now: NodeInstant) {
        if hasLeader { leaderKnownAt = now }
        _ = election.observe(now - leaderKnownAt, at: now)
    }

    /// Measures the delays of the log, the other lanes and the engine. Call once per tick.
    ///
    /// - Parameters:
    ///   - groupAge: the age of the group that is being written to the log.
    ///   - isWriteStalled: whether the engine applies nothing until a flush or merge has finished.
    /// - Returns: for each of the three, whether an episode of stalls has begun or ended.
    mutating func tick(
        _ monitor: LaneMonitor, groupAge: NodeDuration, isWriteStalled: Bool, committed: LogIndex, applied: LogIndex,
        now: NodeInstant
    ) -> (log: StallWatch.Turn?, lanes: StallWatch.Turn?, apply: StallWatch.Turn?) {
        monitor.tick(updating: &idleTime)
        var longest: NodeDuration = .zero
        // Nothing waits for a check, and all members check at once.
        for lane in idleTime.indices
        where lane != Lane.log.rawValue && lane != Lane.check.rawValue && idleTime[lane] > longest {
            slowestLane = Lane(rawValue: lane)!
            longest = idleTime[lane]
        }
        // During a write stall hardly anything is admitted, so there may be no lag to show it.
        writeStallTime = isWriteStalled ? writeStallTime + .tick : .zero
        let lag = max(applyLag.observe(committed: committed, applied: applied, at: now), writeStallTime)
        let logDelay = max(groupAge, idleTime[Lane.log.rawValue])
        let logTurn = log.observe(logDelay, at: now)
        let lanesTurn = lanes.observe(longest, at: now)
        let applyTurn = apply.observe(lag, at: now)
        return (logTurn, lanesTurn, applyTurn)
    }
}

/// Measures how long committed entries have waited for the engine. It follows one commit index until that is applied,
/// so the result is a lower bound.
private struct ApplyLag {
    private var committed: LogIndex = 0
    private var since: NodeInstant = .start

    mutating func observe(committed newest: LogIndex, applied: LogIndex, at now: NodeInstant) -> NodeDuration {
        if applied >= committed {
            committed = newest
            since = now
        }
        return applied >= committed ? .zero : now - since
    }
}
