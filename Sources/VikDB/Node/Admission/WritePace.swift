/// Derives the rate of writes that this node can sustain from its background work, so that writes slow down before
/// they would have to stop.
///
/// Work that has been under way for some time is expected to take as long again, so the pace spreads the remaining
/// headroom over that time. This needs no estimate of the disk's speed, and no backlog ever uses up its headroom.
struct WritePace {
    /// Work that is due.
    private struct Pending {
        let generation: UInt64
        let since: NodeInstant
    }

    /// The bounds of the expected duration.
    private static let durations: ClosedRange<NodeDuration> = .milliseconds(250) ... .minutes(1)
    /// The pace of a follower whose engine lags, and the least that followers can impose, in bytes per tick.
    private static let minFollowerPace = 10 << 10
    private static let followerLag: NodeDuration = .milliseconds(100)

    private var (flush, merge, sweep): (Pending?, Pending?, Pending?)
    /// In bytes per tick; nil for no limit.
    private(set) var own: Int?

    /// - Parameter space: for a full disk, what may be written before a sweep must have reclaimed space.
    mutating func update(_ backlog: EngineBacklog, space: Headroom?, now: NodeInstant) {
        own = nil
        guard backlog.flush != nil || backlog.merge != nil || space != nil else {
            (flush, merge, sweep) = (nil, nil, nil)
            return
        }
        own = [
            Self.pace(backlog.flush, &flush, now: now), Self.pace(space, &sweep, now: now),
            // On a full disk level 0 is consolidated instead of merged, and holds up nothing.
            Self.pace(space == nil ? backlog.merge : nil, &merge, now: now),
        ].compactMap(\.self).min()
    }

    private static func pace(_ headroom: Headroom?, _ pending: inout Pending?, now: NodeInstant) -> Int? {
        if headroom?.generation != pending?.generation {
            pending = headroom.map { Pending(generation: $0.generation, since: now) }
        }
        guard let headroom, let pending else { return nil }
        // The last quarter is handed out more slowly, so that small writes continue even if the work hangs.
        let spendable = max(headroom.bytes - headroom.capacity / 4, headroom.bytes / 4)
        return spendable / min(now - pending.since + durations.lowerBound, durations.upperBound).ticks
    }

    /// What a follower reports to its leader, as in ``HealthReport/pace``.
    func report(applyLag: NodeDuration) -> UInt32? {
        if applyLag >= Self.followerLag { return 0 }
        return own.map { UInt32(clamping: $0 * 1_000 / NodeClock.tickMilliseconds / 1_024) }
    }

    /// A leader's pace in bytes per tick, given what the followers of a majority have reported; nil for no limit.
    func limit(followers: UInt32?) -> Int? {
        guard let followers else { return own }
        return min(own ?? .max, max(Self.bytesPerTick(reported: followers), Self.minFollowerPace))
    }

    /// Whether this node's own pace is so low that even small writes are delayed.
    func isVeryLow(_ options: NodeOptions) -> Bool { own ?? .max < Self.veryLowPace(options) }

    /// Whether a follower's pace is far from being very low.
    static func isAmple(reported pace: UInt32?, _ options: NodeOptions) -> Bool {
        pace.map { bytesPerTick(reported: $0) >= 8 * veryLowPace(options) } ?? true
    }

    /// At this pace the smallest window takes as long as a request may wait.
    private static func veryLowPace(_ options: NodeOptions) -> Int {
        options.windowBytes.lowerBound / options.requestWait.ticks
    }

    private static func bytesPerTick(reported pace: UInt32) -> Int {
        Int(pace) * 1_024 * NodeClock.tickMilliseconds / 1_000
    }
}
