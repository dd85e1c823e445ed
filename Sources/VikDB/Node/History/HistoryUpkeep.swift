import VikWire

/// A node's share in keeping history: the times that it logs as a leader, and the age of what it keeps.
struct HistoryUpkeep {
    /// Nil for a node that logs no times.
    let wallClock: (() -> UnixTime)?
    var labels: LabelSchedule = LabelSchedule()
    /// Clock steps up to this entry were logged before the last start.
    var replayedThrough: LogIndex = 0
    /// The result of the last lookup; nil while no history is kept.
    var extent: HistoryExtent?
    var isLookingUp = false
    /// The disk space that history may take.
    var spareBytes = UInt64.max
    private(set) var floor: LogIndex = 0
    private let startedAt: UnixTime
    private var samples = IndexSamples()

    init(wallClock: (() -> UnixTime)?) {
        self.wallClock = wallClock
        startedAt = wallClock?() ?? UnixTime(seconds: 0)
    }

    /// The wall clock as it would be if nobody had set it since the start. A jump must not empty the history.
    func steadyTime(at now: NodeInstant) -> UnixTime {
        min(startedAt.adding(seconds: UInt64((now - .start).seconds)), .latest)
    }

    mutating func age(applied: LogIndex, seconds: UInt64, now: NodeInstant) {
        floor = max(floor, samples.note(applied, at: now, length: .seconds(Int(seconds))))
    }
}
