import VikPlatform
import VikWire

/// A sign that a leader's clock was set, or differs from that of the leader before it.
package struct ClockStep: Equatable, Sendable {
    /// The first label with the new time.
    package let index: LogIndex
    package let from: UnixTime
    package let to: UnixTime
}

/// What an engine knows about its history besides the tables.
struct HistoryState {
    /// Bounds the errors and clock steps that wait to be logged. Further ones are dropped.
    private static let maxUnlogged: Int = 16
    /// A table that keeps failing for this long counts as damaged, since it blocks every list of changes.
    private static let maxFailingTime: Duration = .seconds(60)
    /// An error after this long without one begins a new series.
    private static let maxTimeBetweenFailures: Duration = .seconds(600)

    /// Errors of history tables that have not been logged yet.
    var damage: [StorageError] = []
    /// The times of the first and the latest error in the current series of errors, which a successful query ends.
    private var failing: (since: UnixTime, last: UnixTime)?
    /// The first error of that series, until it is logged.
    var readError: StorageError?
    /// The file that did not fit and caused all history to be dropped, until that is logged.
    var droppedFor: String?
    /// Whether the cluster has reached the level of history. Until then, earlier builds must be able to read the files.
    var isEnabled = false
    /// The index of the newest time label; 0 if there is none.
    var lastLabel: LogIndex = 0
    /// The steps of leaders' clocks that have not been logged yet.
    var clockSteps: [ClockStep] = []
    /// This node's wall clock, up to a second ago; nil if it has none.
    var wallTime: UnixTime?
    /// For the ``HistoryTable/until`` of each table from before the last start, the time of that entry by the labels.
    /// Builds up to 0.6.0 stamped tables with a time that could be days behind.
    var labelledTimes: [LogIndex: UnixTime] = [:]
    /// The last entry that forgot history since the engine was opened.
    var forgottenAt: LogIndex = 0
    var limits = HistoryLimits()
    /// Earlier states need a table that is damaged.
    var intactSince: LogIndex = 0
    /// Whether the tables or any of the above have changed since history was last found within its limits.
    var mayBeOverLimits = true

    init(damage: [StorageError] = []) {
        self.damage = damage
    }

    /// Records an error of a history table that may be transient.
    ///
    /// - Returns: whether such errors have lasted too long.
    mutating func noteFailure(_ error: StorageError) -> Bool {
        let now = limits.now
        guard let series = failing, now <= series.last.adding(Self.maxTimeBetweenFailures) else {
            failing = (since: now, last: now)
            readError = error
            return false
        }
        let hasLasted = now >= series.since.adding(Self.maxFailingTime)
        failing = hasLasted ? nil : (since: series.since, last: now)
        return hasLasted
    }

    mutating func noteSuccess() { failing = nil }

    mutating func note(_ error: StorageError) {
        if damage.count < Self.maxUnlogged, !damage.contains(error) { damage.append(error) }
    }

    mutating func noteLabel(at index: LogIndex, step: ClockStep?) {
        lastLabel = index
        if let step, clockSteps.count < Self.maxUnlogged { clockSteps.append(step) }
    }
}
