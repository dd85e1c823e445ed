import VikPlatform
import VikStorage

/// Derives the rate of writes that this node can sustain from its background work, so that writes slow down before
/// they would have to stop.
///
/// Work that has been under way for some time is expected to take as long again, so the pace spreads the remaining
/// headroom over that time. This needs no estimate of the disk's speed, and no backlog ever uses up its headroom.
struct WritePace {
    /// A flush, merge or sweep that is due, and since when. A new generation means that the previous one has finished.
    private struct Pending {
        let generation: UInt64
        let since: NodeInstant
    }

    /// The bounds of the time that pending work is expected to take.
    private static let durations: ClosedRange<NodeDuration> = .milliseconds(250) ... .minutes(1)
    /// The pace of a follower whose engine lags, and the least that followers can impose, in bytes per tick.
    private static let minFollowerPace = 10 << 10
    /// A follower with this much apply lag reports a pace of 0.
    private static let followerLag: NodeDuration = .milliseconds(100)
    /// A follower's pace is ample if it is at least this many times a very low one.
    private static let ampleFactor: Int = 8

    private var flush: Pending?
    private var merge: Pending?
    private var sweep: Pending?
    /// The pace that this node's own work allows, in bytes per tick; nil for no limit.
    private(set) var own: Int?

    /// - Parameter space: for a full disk, what may be written before a sweep must have reclaimed space.
    mutating func update(_ backlog: EngineBacklog, space: Headroom?, now: NodeInstant) {
        own = nil
        guard backlog.flush != nil || backlog.merge != nil || space != nil else {
            flush = nil
            merge = nil
            sweep = nil
            return
        }
        let flushPace = Self.pace(backlog.flush, &flush, now: now)
        let sweepPace = Self.pace(space, &sweep, now: now)
        // On a full disk level 0 is consolidated instead of merged, and holds up nothing.
        let isDiskFull = space != nil
        let mergePace = Self.pace(isDiskFull ? nil : backlog.merge, &merge, now: now)
        own = [flushPace, sweepPace, mergePace].compactMap(\.self).min()
    }

    /// The bytes per tick that spread `headroom` over the time that its work is expected to take; nil without work.
    ///
    /// - Parameter pending: remembers when that work became due, and is updated if it is new.
    private static func pace(_ headroom: Headroom?, _ pending: inout Pending?, now: NodeInstant) -> Int? {
        if headroom?.generation != pending?.generation {
            pending = headroom.map { Pending(generation: $0.generation, since: now) }
        }
        guard let headroom, let pending else { return nil }
        // The last quarter is handed out more slowly, so that small writes continue even if the work hangs.
        let spendable = max(headroom.bytes - headroom.capacity / 4, headroom.bytes / 4)
        let age = now - pending.since
        let expectedDuration = min(age + durations.lowerBound, durations.upperBound)
        return spendable / expectedDuration.ticks
    }

    /// What a follower reports to its leader, as in ``HealthReport/pace``: KiB per second, or nil for no limit.
    func report(applyLag: NodeDuration) -> UInt32? {
        if applyLag >= Self.followerLag { return 0 }
        guard let own else { return nil }
        let bytesPerSecond = own * 1_000 / NodeClock.tickMilliseconds
        return UInt32(clamping: bytesPerSecond / 1_024)
    }

    /// A leader's pace in bytes per tick, given what the followers of a majority have reported; nil for no limit.
    func limit(followers: UInt32?) -> Int? {
        guard let followers else { return own }
        let followersPace = max(Self.bytesPerTick(reported: followers), Self.minFollowerPace)
        guard let own else { return followersPace }
        return min(own, followersPace)
    }

    /// Whether this node's own pace is so low that even small writes are delayed.
    func isVeryLow(_ options: NodeOptions) -> Bool {
        guard let own else { return false }
        return own < Self.veryLowPace(options)
    }

    /// Whether a follower's pace is far from being very low.
    static func isAmple(reported pace: UInt32?, _ options: NodeOptions) -> Bool {
        guard let pace else { return true }
        return bytesPerTick(reported: pace) >= ampleFactor * veryLowPace(options)
    }

    /// At this pace the smallest window takes as long as a request may wait.
    private static func veryLowPace(_ options: NodeOptions) -> Int {
        options.windowBytes.lowerBound / options.requestWait.ticks
    }

    private static func bytesPerTick(reported pace: UInt32) -> Int {
        let bytesPerSecond = Int(pace) * 1_024
        return bytesPerSecond * NodeClock.tickMilliseconds / 1_000
    }
}
