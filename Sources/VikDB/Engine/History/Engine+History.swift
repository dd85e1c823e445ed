import NIOCore
import Synchronization
import VikWire

/// What an engine knows about its history besides the tables.
struct HistoryState {
    /// Errors of history tables that have not been logged yet.
    var damage: [StorageError] = []
    /// The file that did not fit and caused all history to be dropped, until that is logged.
    var droppedFor: String?
    /// Whether the level has been applied. Until then the files must stay readable by earlier builds.
    var isEnabled = false
    var hasLabels = false
    /// The last entry that forgot history since the engine was opened.
    var forgottenAt: LogIndex = 0
    var limits = HistoryLimits()
    /// Earlier states need a table that is damaged.
    var intactSince: LogIndex = 0
    /// Whether any of the above has changed since history was last trimmed.
    var mayNeedTrim = true

    mutating func note(_ error: StorageError) {
        if damage.count < 16, !damage.contains(error) { damage.append(error) }
    }
}

/// The limits of history. Safe on any thread.
extension Engine {
    package func limitHistory(_ limits: HistoryLimits) {
        published.withLock { published in
            let floor = max(published.history.limits.floor, limits.floor)
            published.history.limits = limits
            (published.history.limits.floor, published.history.mayNeedTrim) = (floor, true)
        }
    }

    var hasTimeLabels: Bool { published.withLock { $0.history.hasLabels } }
    var historyBytes: UInt64 { published.withLock { $0.state.version.metadata.historyBytes } }

    /// The errors of the history tables that were found damaged since the last call.
    package func takeHistoryDamage() -> [StorageError] { published.withLock { exchange(&$0.history.damage, with: []) } }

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

    func needsHistoryTrim(_ published: inout Published) -> Bool {
        guard published.history.mayNeedTrim else { return false }
        let metadata = published.state.version.metadata
        // A full disk has no room for an edit that frees nothing.
        let isDue =
            historyPolicy(published).map {
                ($0.maxBytes > 0 || !metadata.history.isEmpty)
                    && $0.oldest(from: metadata.oldest, metadata.history) > metadata.oldest
            } ?? (metadata.keptSince != nil)
        published.history.mayNeedTrim = isDue
        return isDue
    }

    /// If `error` concerns one of the history tables of `view`, gives up the states that need it.
    ///
    /// - Returns: whether it does.
    func noteDamage(_ error: StorageError, in view: EngineView) -> Bool {
        let tables = view.state.version.metadata.history
        guard let damaged = tables.first(where: { storage.path($0.table.number) == error.path }) else { return false }
        published.withLock { published in
            guard damaged.until > published.history.intactSince else { return }
            published.history.note(error)
            (published.history.intactSince, published.history.mayNeedTrim) = (damaged.until, true)
        }
        return true
    }

    /// Reads the replicated part of the state, after the tables were opened or replaced.
    func loadHistoryState(from view: EngineView) throws(StorageError) {
        let labels = try view.labelRange()
        let configuration = try view.get(.system, ClusterRecord.configuration.key)
        cutoffs.replace(with: try view.historyCutoffs())
        published.withLock { $0.history.hasLabels = !labels.isEmpty }
        if let configuration { noteConfiguration(ByteBuffer(bytes: configuration.bytes)) }
    }

    func noteConfiguration(_ payload: ByteBuffer) {
        guard let level = try? Configuration(from: payload).level, level >= .history else { return }
        published.withLock { $0.history.isEnabled = true }
    }
}
