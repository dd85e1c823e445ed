import Synchronization
import VikPlatform
import VikWire

/// One piece of work for the background lane: a flush, a slice of a merge, or something small. The caller runs one at a
/// time, and takes the next one when it is done.
///
/// After ``StorageError/full(path:)``, or the error of ``Engine/mergeFailure``, the engine remains usable. After any
/// other error, especially a failed sync, the node must stop (invariant 23).
package struct BackgroundJob: Sendable {
    enum Kind {
        case flush
        case sealTombstones
        case beginSweep(MergeCause)
        case merge
        case trimHistory
        case mergeHistory
        case removeFiles
        case probe
        case retry
    }

    fileprivate let engine: Engine
    fileprivate let kind: Kind

    /// Whether the job creates files, and so finds out whether the disk has space.
    package var writesFiles: Bool {
        switch kind {
        case .flush, .merge, .probe: true
        case .beginSweep, .sealTombstones, .trimHistory, .mergeHistory, .removeFiles, .retry: false
        }
    }

    /// Whether the job seals a small memtable because of its tombstones.
    package var reclaims: Bool {
        if case .sealTombstones = kind { true } else { false }
    }

    /// Runs the job.
    ///
    /// - Returns: false if a merge is due but does not fit on the disk, and was not started.
    /// - Throws: ``StorageError/full(path:)`` if the disk filled up, and ``StorageError`` if a file cannot be read or
    ///   written.
    package func runIfThereIsRoom() throws(StorageError) -> Bool {
        try engine.run(kind)
    }

    /// Like ``runIfThereIsRoom()``, but also throws ``StorageError/full(path:)`` if a merge that is due does not fit.
    package func run() throws(StorageError) {
        guard try runIfThereIsRoom() else { throw .full(path: engine.storage.directory) }
    }
}

extension Engine {
    /// Returns the next job, or nil if there is none. Dropping history comes first, then flushes, pruning history,
    /// merges and file removal.
    ///
    /// - Parameters:
    ///   - probesDisk: true if a write has failed on a full disk. If there is nothing else to do, the job checks
    ///     whether the disk is still full.
    ///   - reclaims: whether a small memtable may be flushed because of its tombstones. That pays off only if they hide
    ///     as much as estimated, so the caller, which has a clock, limits how often it happens.
    package func takeBackgroundJob(probesDisk: Bool = false, reclaims: Bool = true) -> BackgroundJob? {
        published.withLock { published in
            let kind: BackgroundJob.Kind
            let overdue = overdueHistoryWork(&published)
            if exchange(&published.isRetryRequested, with: false) {
                kind = .retry
            } else if overdue == .trim {
                kind = .trimHistory
            } else if let cause = published.requestedSweep, mayBeginSweep(cause, published, isDiskFull: probesDisk) {
                published.requestedSweep = nil
                kind = .beginSweep(cause)
            } else if !published.state.sealed.isEmpty, !published.maintenance.holdsFlushes {
                kind = .flush
            } else if reclaims, isWorthFlushing(published.state.active) {
                kind = .sealTombstones
            } else if overdue == .prune {
                kind = .mergeHistory
            } else if shouldMergeHistory(published) {
                kind = .mergeHistory
            } else if published.maintenance.needsMerge {
                kind = .merge
            } else if !storage.obsolete.isEmpty {
                kind = .removeFiles
            } else if probesDisk {
                kind = .probe
            } else {
                return nil
            }
            return BackgroundJob(engine: self, kind: kind)
        }
    }

    /// A sweep for space begins at once, because a flush may need the space that it frees. An operator's sweep waits
    /// until the memtables that it must cover are flushed and the previous sweep is done, unless the disk is full.
    private func mayBeginSweep(_ cause: MergeCause, _ published: Published, isDiskFull: Bool) -> Bool {
        if cause == .space || isDiskFull { return true }
        return published.state.sealed.isEmpty && !published.maintenance.isSweeping
    }

    /// Writes wait for the merges of live tables, so history goes before those only if its tables pile up.
    private func shouldMergeHistory(_ published: Published) -> Bool {
        guard published.maintenance.needsHistoryMerge else { return false }
        guard published.maintenance.needsMerge else { return true }
        let maxTables: Int = options.history?.maxTables ?? 0
        return published.state.version.history.count > 2 * maxTables
    }

    /// Requests a sweep on behalf of an operator: a flush, and merges until the tables have only the newest version of
    /// each key and no tombstones. Merges that do not fit on the disk are skipped. Safe on any thread.
    package func requestMerge() {
        published.withLock { published in
            // A sweep that covers everything applied so far may be under way, or be about to begin.
            let isCovered = published.maintenance.isSweeping && published.operatorSweptIndex == appliedIndex
            guard published.requestedSweep != .request, !isCovered else { return }
            published.requestedSweep = .request
        }
    }

    /// Requests a sweep because the disk is nearly full. Safe on any thread.
    ///
    /// - Parameter onlyIfKeysChanged: whether to do nothing unless a key was written or removed since the last sweep.
    /// - Returns: false if it did nothing, or another sweep is under way.
    @discardableResult
    package func requestSpace(onlyIfKeysChanged: Bool = true) -> Bool {
        published.withLock { published in
            guard !published.maintenance.isSweeping, published.requestedSweep == nil else { return false }
            if onlyIfKeysChanged, published.sweptChanges == stateMachine.keyChanges { return false }
            published.requestedSweep = .space
            return true
        }
    }

    /// Whether a memtable's tombstones hide enough data to justify flushing it, however small it is.
    private func isWorthFlushing(_ memtable: Memtable) -> Bool {
        memtable.tombstones >= tombstoneLimit.load(ordering: .relaxed)
    }

    /// - Returns: false if a merge is due but does not fit on the disk.
    fileprivate func run(_ kind: BackgroundJob.Kind) throws(StorageError) -> Bool {
        switch kind {
        case .sealTombstones:
            try sealTombstones()
            return true
        case .beginSweep(let cause):
            try beginSweep(cause)
            return true
        case .flush, .merge, .trimHistory, .mergeHistory, .removeFiles, .probe, .retry: break
        }
        return try maintenance.withLock { maintenance throws(StorageError) in
            // Publish even after an error: a failed merge is no longer in progress.
            defer { publish(maintenance) }
            // Done in every job, so that files are removed even when the lane is never idle.
            try storage.removeObsolete()
            maintenance.effectsFloor = effectsFloor.load(ordering: .relaxed)
            maintenance.trimEffects(trimsEffects.load(ordering: .relaxed))
            maintenance.setHistoryPolicy(published.withLock { historyPolicy($0) })
            while true {
                let hadHistory = !maintenance.version.history.isEmpty
                do throws(StorageError) {
                    return try run(kind, &maintenance)
                } catch .full(let path) where maintenance.giveUpHistory() {
                    if hadHistory { published.withLock { $0.history.droppedFor = path } }
                    publish(maintenance)
                    try storage.removeObsolete()
                } catch .full(let path) {
                    // A merge may free the space that the flush needs.
                    if case .flush = kind { try maintenance.mergeWhatFits() }
                    throw .full(path: path)
                }
            }
        }
    }

    private func run(_ kind: BackgroundJob.Kind, _ maintenance: inout TableMaintenance) throws(StorageError) -> Bool {
        switch kind {
        case .flush:
            guard let oldest = published.withLock({ $0.state.sealed.first }) else { break }
            oldest.memtable.releaseUnusedPages()
            try maintenance.flush(oldest)
        case .merge: return try maintenance.runMergeSlice()
        case .trimHistory: try maintenance.trimHistory()
        case .mergeHistory:
            if let damage = try maintenance.runHistoryMergeSlice() { published.withLock { $0.history.note(damage) } }
        case .probe: try storage.probe()
        case .retry: maintenance.retry()
        case .beginSweep, .sealTombstones, .removeFiles: break
        }
        return true
    }

    /// Whether its table would fit on the disk. If not, it must stay active, so that deletes can shrink it.
    private func canFlushActiveMemtable() throws(StorageError) -> Bool {
        let active = published.withLock { $0.state.active }
        return try FlushJob(memtable: active, storage: storage, trimsEffects: trimsEffects.load(ordering: .relaxed))
            .fits()
    }

    private func sealTombstones() throws(StorageError) {
        guard try canFlushActiveMemtable() else { return }
        writer.withLock { writer in
            // The memtable may have been sealed since the job was taken, and the new one may have few tombstones.
            guard writer.failure == nil, isWorthFlushing(writer.memtable),
                published.withLock({ $0.state.sealed.isEmpty })
            else { return }
            seal(&writer, capacity: options.memtableMaxBytes)
        }
    }

    private func beginSweep(_ cause: MergeCause) throws(StorageError) {
        let canFlush = try canFlushActiveMemtable()
        let flushes = published.withLock { published in
            // A flush must not cause a write stall that only a merge which does not fit would end.
            let isLevel0Full = published.state.version.metadata.levels[0].count + 1 >= options.level0StallTables
            let mayStall = cause == .space && isLevel0Full
            let flushes = canFlush && published.state.sealed.isEmpty && !mayStall
            published.sweptChanges = flushes ? stateMachine.keyChanges : nil
            published.operatorSweptIndex = flushes && cause == .request ? appliedIndex : nil
            return flushes
        }
        if flushes { requestFlush() }
        maintenance.withLock { maintenance in
            maintenance.beginSweep(cause)
            publish(maintenance)
        }
    }

    /// Makes the version produced by a background job visible to readers.
    private func publish(_ maintenance: borrowing TableMaintenance) {
        let version = maintenance.version
        let status = maintenance.status
        let previous = published.withLock { published in
            let previous = published.state
            let waiting = previous.sealed.drop { $0.last.index <= version.metadata.flushed.index }
            published.state = ReadState(active: previous.active, sealed: Array(waiting), version: version)
            published.maintenance = status
            published.history.mayBeOverLimits = true
            return previous
        }
        tombstoneLimit.store(version.metadata.tombstonesWorthFlushing(options), ordering: .relaxed)
        // Released outside the lock, because freeing a memtable's memory is slow.
        withExtendedLifetime(previous) {}
    }

    /// The latest failed read, for as long as any merge or flush waits for ``retryMerges()``. The others go on
    /// (invariant 33). Safe on any thread.
    package var mergeFailure: MergeFailure? { published.withLock { $0.maintenance.readFailure } }

    /// Has the next jobs read again what merges and flushes could not. Safe on any thread.
    package func retryMerges() { published.withLock { $0.isRetryRequested = true } }

    /// Allows the effects of entries up to `index` to be dropped, because the log no longer has them. Thread-safe.
    package func forgetEffects(through index: LogIndex) {
        effectsFloor.store(index, ordering: .relaxed)
    }

    /// Sets whether flushes and merges trim large effects. The log keeps the tiny entry of a range delete for a long
    /// time, and its effects are as large as the deleted keys. Thread-safe.
    package func trimEffects(_ isOn: Bool) {
        trimsEffects.store(isOn, ordering: .relaxed)
    }

    /// The last entry that changed the tokens or forgot history. Safe on any thread.
    package var lastAccessChange: LogIndex {
        max(stateMachine.lastTokenChange, published.withLock { $0.history.forgottenAt })
    }

    /// Seals the active memtable if it has the ``lastAccessChange``, unless another is waiting to be flushed. A
    /// restarted node goes by its tables until it has replayed its log.
    package func requestFlushOfAccessChanges() {
        writer.withLock { writer in
            guard lastAccessChange > writer.sealedIndex, writer.failure == nil,
                published.withLock({ $0.state.sealed.isEmpty })
            else { return }
            seal(&writer, capacity: options.memtableMaxBytes)
        }
    }
}
