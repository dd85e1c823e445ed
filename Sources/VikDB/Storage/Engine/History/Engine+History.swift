import Synchronization
import VikPlatform
import VikWire

/// How history gets back within its limits.
enum OverdueHistoryWork {
    /// Whole tables are dropped.
    case trim
    /// Tables are written again without the oldest states.
    case prune
}

/// The limits of history. Safe on any thread.
extension Engine {
    /// Replaces the limits, except that their floor never falls.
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
    package var hasTimeLabels: Bool {
        published.withLock { published in
            let lastLabel = published.history.lastLabel
            guard lastLabel > 0 else { return false }
            // A restore continues at least `minRestoreLeap` entries after the last one of its backup.
            let installed = published.state.version.metadata.installed
            return installed < lastLabel + WireLimits.minRestoreLeap
        }
    }

    package var historyBytes: UInt64 { published.withLock { $0.state.version.metadata.historyBytes } }

    /// The errors of the history tables that were found damaged since the last call.
    package func takeHistoryDamage() -> [StorageError] { published.withLock { exchange(&$0.history.damage, with: []) } }

    /// The first of a series of errors in reading history tables, once.
    package func takeHistoryReadError() -> StorageError? { published.withLock { $0.history.readError.take() } }

    /// The clock steps in the labels that were applied since the last call.
    package func takeClockSteps() -> [ClockStep] { published.withLock { exchange(&$0.history.clockSteps, with: []) } }

    /// The file that did not fit, if all history was dropped for it since the last call.
    package func takeHistoryDroppedFor() -> String? { published.withLock { $0.history.droppedFor.take() } }

    /// The first index that can be read through `view`.
    package func oldestIndex(in view: EngineView) -> LogIndex {
        oldestIndex(stored: view.state.version.metadata.oldest, applied: view.index)
    }

    /// The first index that can be read now. Unlike a view, this retains no memtable,
    /// which the node's loop could be the last to release.
    package var oldestIndex: LogIndex {
        let stored = published.withLock { $0.state.version.metadata.oldest }
        return oldestIndex(stored: stored, applied: appliedIndex)
    }

    private func oldestIndex(stored: LogIndex, applied: LogIndex) -> LogIndex {
        guard options.history != nil else { return applied }
        return min(applied, max(stored, stateMachine.forgottenIndex, published.withLock { $0.history.intactSince }))
    }

    /// Nil while no history is kept.
    func historyPolicy(_ published: Published) -> HistoryPolicy? {
        guard let options = options.history, published.history.isEnabled else { return nil }
        var limits = published.history.limits
        limits.floor = max(limits.floor, stateMachine.forgottenIndex, published.history.intactSince)
        limits.forgotten = stateMachine.forgottenIndex
        return HistoryPolicy(
            options: options, limits: limits, wallTime: published.history.wallTime,
            labelledTimes: published.history.labelledTimes)
    }

    /// Nil if history is within its limits, or nothing can be done about it now.
    func overdueHistoryWork(_ published: inout Published) -> OverdueHistoryWork? {
        guard published.history.mayBeOverLimits else { return nil }
        let metadata = published.state.version.metadata
        if let policy = historyPolicy(published) {
            // On a full disk, a manifest edit is written only if it can free space.
            let mayTrim = policy.limits.spareBytes > 0 || !metadata.history.isEmpty
            if mayTrim {
                let oldestAfterTrimming = policy.oldest(from: metadata.oldest, metadata.history)
                if oldestAfterTrimming > metadata.oldest { return .trim }
            }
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

    /// Abandons the states that need a damaged table, so that no read uses it and the next trim drops it.
    func noteDamage(_ error: StorageError, to table: HistoryTable) {
        published.withLock { published in
            guard table.until > published.history.intactSince else { return }
            published.history.note(error)
            published.history.intactSince = table.until
            published.history.mayBeOverLimits = true
        }
    }
}
