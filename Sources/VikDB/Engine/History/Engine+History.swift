import NIOCore
import Synchronization
import VikWire

/// What an engine knows about its history besides the tables.
struct HistoryState {
    private static let maxUnlogged: Int = 16
    /// A table that keeps failing for this long counts as damaged, since it blocks every list of changes.
    private static let maxFailingSeconds: UInt64 = 60
    /// An error after this long without one begins a new series.
    private static let maxSecondsBetweenFailures: UInt64 = 600

    /// Errors of history tables that have not been logged yet.
    var damage: [StorageError] = []
    /// The current series of errors that are not damage, and its first error until that is logged.
    private var failing: (since: UnixTime, last: UnixTime)?
    var readError: StorageError?
    /// The file that did not fit and caused all history to be dropped, until that is logged.
    var droppedFor: String?
    /// Whether the level has been applied. Until then the files must stay readable by earlier builds.
    var isEnabled = false
    /// The index of the newest time label; 0 if there is none.
    var lastLabel: LogIndex = 0
    /// The steps of leaders' clocks that have not been logged yet.
    var clockSteps: [ClockStep] = []
    /// This node's wall clock, up to a second ago; nil if it has none.
    var wallTime: UnixTime?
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

    /// Notes an error of a history table that may pass.
    ///
    /// - Returns: whether such errors have lasted too long.
    mutating func noteFailure(_ error: StorageError) -> Bool {
        let now = limits.now
        guard let series = failing, now <= series.last.adding(seconds: Self.maxSecondsBetweenFailures) else {
            failing = (now, now)
            readError = error
            return false
        }
        let hasLasted = now >= series.since.adding(seconds: Self.maxFailingSeconds)
        failing = hasLasted ? nil : (series.since, now)
        return hasLasted
    }

    mutating func note(_ error: StorageError) {
        if damage.count < Self.maxUnlogged, !damage.contains(error) { damage.append(error) }
    }

    mutating func noteLabel(at index: LogIndex, step: ClockStep?) {
        lastLabel = index
        if let step, clockSteps.count < Self.maxUnlogged { clockSteps.append(step) }
    }
}

/// How history gets back within its limits.
enum OverdueHistoryWork {
    /// Whole tables are dropped.
    case trim
    /// Tables are written again without the oldest states.
    case prune
}

/// The limits of history. Safe on any thread.
extension Engine {
    package func limitHistory(_ limits: HistoryLimits) {
        published.withLock { published in
            let floor = max(published.history.limits.floor, limits.floor)
            published.history.limits = limits
            published.history.limits.floor = floor
            published.history.mayBeOverLimits = true
        }
    }

    package func setWallTime(_ time: UnixTime?) { published.withLock { $0.history.wallTime = time } }

    /// Whether a time label was logged, and not before a restore.
    var hasTimeLabels: Bool {
        published.withLock { published in
            let lastLabel = published.history.lastLabel
            return lastLabel > 0 && published.state.version.metadata.installed < lastLabel + WireLimits.minRestoreLeap
        }
    }

    var historyBytes: UInt64 { published.withLock { $0.state.version.metadata.historyBytes } }

    /// The errors of the history tables that were found damaged since the last call.
    package func takeHistoryDamage() -> [StorageError] { published.withLock { exchange(&$0.history.damage, with: []) } }

    /// The first of a series of errors in reading history tables, once.
    func takeHistoryReadError() -> StorageError? { published.withLock { $0.history.readError.take() } }

    /// The clock steps in the labels that were applied since the last call.
    func takeClockSteps() -> [ClockStep] { published.withLock { exchange(&$0.history.clockSteps, with: []) } }

    /// The file that did not fit, if all history was dropped for it since the last call.
    func takeHistoryDroppedFor() -> String? { published.withLock { $0.history.droppedFor.take() } }

    /// The first index that can be read through `view`.
    package func oldestIndex(in view: EngineView) -> LogIndex {
        oldestIndex(stored: view.state.version.metadata.oldest, applied: view.index)
    }

    /// The same for the current state. It retains no memtable, which the node's loop could be the last to release.
    var oldestIndex: LogIndex {
        oldestIndex(stored: published.withLock { $0.state.version.metadata.oldest }, applied: appliedIndex)
    }

    private func oldestIndex(stored: LogIndex, applied: LogIndex) -> LogIndex {
        guard options.history != nil else { return applied }
        return min(applied, max(stored, cutoffs.forgotten, published.withLock { $0.history.intactSince }))
    }

    /// Nil while no history is kept.
    func historyPolicy(_ published: Published) -> HistoryPolicy? {
        guard let options = options.history, published.history.isEnabled else { return nil }
        var limits = published.history.limits
        limits.floor = max(limits.floor, cutoffs.forgotten, published.history.intactSince)
        limits.forgotten = cutoffs.forgotten
        return HistoryPolicy(options: options, limits: limits)
    }

    /// Nil if history is within its limits, or nothing can be done about it now.
    func overdueHistoryWork(_ published: inout Published) -> OverdueHistoryWork? {
        guard published.history.mayBeOverLimits else { return nil }
        let metadata = published.state.version.metadata
        if let policy = historyPolicy(published) {
            // A full disk has no room for an edit that frees nothing.
            let mayTrim = policy.limits.spareBytes > 0 || !metadata.history.isEmpty
            if mayTrim, policy.oldest(from: metadata.oldest, metadata.history) > metadata.oldest { return .trim }
            let mayPrune = policy.limits.now >= published.maintenance.historyRetryTime
            if mayPrune, policy.pruning(of: metadata) != nil { return .prune }
        } else if metadata.keptSince != nil {
            return .trim
        }
        published.history.mayBeOverLimits = false
        return nil
    }

    /// The history table of `view` that `error` concerns, if any.
    func historyTable(causing error: StorageError, in view: EngineView) -> HistoryTable? {
        view.state.version.metadata.history.first { storage.path($0.table.number) == error.path }
    }

    /// Gives up the states that need a table.
    func noteDamage(_ error: StorageError, to table: HistoryTable) {
        published.withLock { published in
            guard table.until > published.history.intactSince else { return }
            published.history.note(error)
            published.history.intactSince = table.until
            published.history.mayBeOverLimits = true
        }
    }

    /// Reads the replicated part of the state, after the tables were opened or replaced.
    func loadHistoryState(from view: EngineView) throws(StorageError) {
        var timeline = try HistoryTimeline(view)
        let lastLabel = try timeline.lastLabel()?.index ?? 0
        let configuration = try view.get(.system, ClusterRecord.configuration.key)
        cutoffs.replace(with: try view.historyCutoffs())
        published.withLock { $0.history.lastLabel = lastLabel }
        if let configuration { noteConfiguration(ByteBuffer(bytes: configuration.bytes)) }
    }

    func noteConfiguration(_ payload: ByteBuffer) {
        guard let level = try? Configuration(from: payload).level, level >= .history else { return }
        published.withLock { $0.history.isEnabled = true }
    }
}
