import VikPlatform
import VikWire

/// Feeds committed entries to the engine, one run at a time. This is separate from replication, so that a slow engine
/// delays responses but never heartbeats or appends.
struct ApplyStage {
    /// The last entry that the engine has applied.
    private(set) var applied: LogIndex
    private(set) var isRunning = false
    /// Why the next entry cannot be applied. Only a snapshot or a restart ends that (invariant 33).
    private(set) var damage: StorageError?
    /// The index being timed, and the tick at which it was sampled. Once it is applied, a new sample is taken.
    private var timed: (index: LogIndex, since: NodeInstant) = (0, .start)
    /// How long the previous sample took to be applied.
    private var lastWait: NodeDuration = .zero
    /// The time between an entry becoming applicable and being applied; 0 if none is waiting.
    private(set) var lag: NodeDuration = .zero

    init(applied: LogIndex) {
        self.applied = applied
    }

    mutating func tick(applicable: LogIndex, at now: NodeInstant) {
        let isDone = applied >= applicable || damage != nil
        if isDone || applied >= timed.index {
            lastWait = isDone ? .zero : now - timed.since
            timed = (applicable, now)
        }
        lag = max(lastWait, now - timed.since)
    }

    /// The next run, if one may begin. It ends with ``end(_:)``.
    mutating func begin(applicable: LogIndex, maxEntries: Int) -> ClosedRange<LogIndex>? {
        guard !isRunning, applied < applicable, damage == nil else { return nil }
        isRunning = true
        let first = applied + 1
        let last = min(applicable, applied + maxEntries)
        return first...last
    }

    mutating func end(_ run: AppliedRun) {
        isRunning = false
        applied = run.through
    }

    mutating func pause(because error: StorageError) {
        isRunning = false
        damage = error
    }

    /// A snapshot has replaced the engine's state.
    mutating func jump(to index: LogIndex) {
        applied = index
        damage = nil
    }
}
