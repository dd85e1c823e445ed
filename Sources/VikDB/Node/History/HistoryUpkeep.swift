import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// A node's share in keeping history: the times that it logs as a leader, and the age of what it keeps.
struct HistoryUpkeep {
    /// How often the extent is looked up although the oldest index is unchanged, since labels are pruned.
    private static let extentInterval: NodeDuration = .minutes(1)

    /// Nil for a node that logs no times.
    let wallClock: (() -> UnixTime)?
    /// A clock that nobody sets, and that also runs while the machine is suspended.
    let steadyClock: () -> MonotonicInstant
    var labels = LabelSchedule()
    /// Clock steps up to this entry were logged before the last start.
    let replayedThrough: LogIndex
    /// The result of the last lookup; nil if that failed, and while no history is kept.
    private(set) var extent: HistoryExtent?
    private var isLookingUp: Bool = false
    /// The disk space that history may take.
    var spareBytes = UInt64.max
    /// States before this index are older than history's maximum age.
    private(set) var floor: LogIndex = 0
    private let startedAt: UnixTime
    private var samples = IndexSamples()
    /// See ``NodeStatus/recentIndex``.
    private(set) var recentIndex: LogIndex = 0
    private var recentSamples = IndexSamples()
    /// What was applied when the last lookup of that index began, and whether it is still running.
    private var recentLookup: (applied: LogIndex, isRunning: Bool) = (0, false)

    init(wallClock: (() -> UnixTime)?, steadyClock: @escaping () -> MonotonicInstant, replayedThrough: LogIndex) {
        self.wallClock = wallClock
        self.steadyClock = steadyClock
        self.replayedThrough = replayedThrough
        startedAt = wallClock?() ?? UnixTime(seconds: 0)
    }

    /// See ``HistoryLimits/now``. A jump of the wall clock must not empty the history.
    func steadyTime(at now: NodeInstant) -> UnixTime {
        let uptime = now - NodeInstant.start
        return min(startedAt.adding(.seconds(uptime.seconds)), .latest)
    }

    /// Raises the ``floor`` to the index that was applied `maxAge` ago.
    mutating func age(applied: LogIndex, maxAge: Duration, now: NodeInstant) {
        let length = NodeDuration.seconds(Int(maxAge.wholeSeconds))
        let appliedThen = samples.note(applied, at: now, length: length)
        floor = max(floor, appliedThen)
    }

    /// Raises ``recentIndex`` to the index that was applied `length` ago. That is too low after a restart or an outage,
    /// so the time labels are consulted too.
    ///
    /// - Returns: whether to look it up there, and pass the result to ``finishRecentLookup(_:)``.
    mutating func ageRecentIndex(applied: LogIndex, length: NodeDuration, usesTokens: Bool, now: NodeInstant) -> Bool {
        recentIndex = max(recentIndex, recentSamples.note(applied, at: now, length: length))
        guard usesTokens, !recentLookup.isRunning, recentLookup.applied != applied else { return false }
        recentLookup = (applied, true)
        return true
    }

    mutating func raiseRecentIndex(to index: LogIndex) {
        recentIndex = max(recentIndex, index)
    }

    mutating func finishRecentLookup(_ index: LogIndex) {
        raiseRecentIndex(to: index)
        recentLookup.isRunning = false
    }

    /// Whether to look up the extent now, because it may no longer match the engine's history. If so, the caller must
    /// pass the result to ``finishLookup(_:)``.
    mutating func beginLookupIfDue(in engine: Engine, now: NodeInstant) -> Bool {
        guard !isLookingUp else { return false }
        isLookingUp = !isExtentCurrent(in: engine) || now.isMultiple(of: Self.extentInterval)
        return isLookingUp
    }

    private func isExtentCurrent(in engine: Engine) -> Bool {
        guard let extent else { return false }
        let hasTime = extent.time != nil
        return hasTime == engine.hasTimeLabels && extent.oldest == engine.oldestIndex
    }

    mutating func finishLookup(_ extent: HistoryExtent?) {
        self.extent = extent
        isLookingUp = false
    }
}

extension Engine {
    /// An entry that was logged more than `time` before the last one; 0 if none is known, or the cluster has no tokens.
    func recentIndex(within time: NodeDuration) throws(StorageError) -> LogIndex {
        guard stateMachine.tokens.version > 0 else { return 0 }
        var timeline = try HistoryTimeline(view())
        return try timeline.index(olderThanLastLabelBy: .milliseconds(time.milliseconds))
    }
}

extension NodeOptions {
    /// How far back a token without the right to history may read. A watch must be able to follow the read whose
    /// version it starts from.
    var recentTime: NodeDuration { max(watchHistory, .seconds(1)) }
}

/// Decides which time labels a leader logs. It notices that the wall clock was set by comparing it with a steady one.
struct LabelSchedule {
    /// Labels are pruned beyond this many: three days if there is a write in every second.
    private static let maxLabels: UInt32 = 1 << 18

    /// The last label that this node has proposed.
    private var last: (term: Term, time: UnixTime)?
    /// The two clocks at the last call of ``observe(wall:steady:)``.
    private var reading: (wall: UnixTime, steady: MonotonicInstant)?
    /// What the wall clock would have shown had it not been set, until a label records that.
    private var timeBeforeStep: UnixTime?

    func hasLabel(in term: Term) -> Bool { last?.term == term }

    func hasLabel(for time: UnixTime, in term: Term) -> Bool { hasLabel(in: term) && last?.time == time }

    /// Whether a run, which is a series of labels from one undisturbed clock, must begin now. If it waited for a write,
    /// the previous run would seem to last until then.
    func needsNewRun(in term: Term) -> Bool { !hasLabel(in: term) || timeBeforeStep != nil }

    /// Notices whether the wall clock was set since the last call.
    ///
    /// Each reading is compared only with the one before it, so a clock that is slewed never counts as set.
    mutating func observe(wall: UnixTime, steady: MonotonicInstant) {
        defer { reading = (wall, steady) }
        guard let reading, timeBeforeStep == nil else { return }
        let elapsed = steady.duration(since: reading.steady)
        let rounded = Duration.seconds((elapsed + .milliseconds(500)).wholeSeconds)
        let expected = min(reading.wall.adding(rounded), .latest)
        let difference = max(wall, expected).duration(since: min(wall, expected))
        if difference > HistoryTimeline.tolerance { timeBeforeStep = expected }
    }

    /// The labels that bring the log up to `time`.
    func labels(for time: UnixTime, in term: Term) -> [HistoryCommand] {
        let limit = Self.maxLabels
        guard hasLabel(in: term) else { return [.runLabel(time, limit: limit, .newLeader)] }
        guard let timeBeforeStep else { return [.runLabel(time, limit: limit, .sameClock)] }
        // The first of these shows how long the old run has lasted.
        return [.runLabel(timeBeforeStep, limit: limit, .sameClock), .runLabel(time, limit: limit, .clockStep)]
    }

    mutating func noteProposed(_ time: UnixTime, in term: Term) {
        last = (term, time)
        timeBeforeStep = nil
    }
}
