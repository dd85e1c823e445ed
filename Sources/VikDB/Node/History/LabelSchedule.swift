import NIOCore
import VikPlatform
import VikStorage
import VikWire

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
