import VikPlatform
import VikService
import VikStorage
import VikWire

/// Time labels, and the limits of this node's history.
extension NodeShell {
    /// History leaves this many disk reserves free, so that it has a second to give way before writes are rejected.
    static let reservesLeftFree: UInt64 = 2

    /// Logs the time if this second has no label yet and the entries that follow need one, or if a run must begin.
    func labelTime(if isNeeded: @autoclosure () -> Bool) {
        guard level >= .oldest, let wallClock = history.wallClock else { return }
        let time = min(wallClock(), .latest)
        guard !history.labels.hasLabel(for: time, in: core.term) else { return }
        history.labels.observe(wall: time, steady: history.steadyClock())
        let beginsRun = history.labels.needsNewRun(in: core.term) && !disk.isFull
        guard beginsRun || isNeeded() else { return }
        let labels = history.labels.labels(for: time, in: core.term)
        let entry = core.propose(labels.map(Proposal.init))
        if entry != nil { history.labels.noteProposed(time, in: core.term) }
    }

    /// A new leader logs its time at once.
    func labelNewTerm() {
        guard !history.labels.hasLabel(in: core.term), phase == .running else { return }
        labelTime(if: false)
    }

    /// Called once per round of housekeeping.
    func keepHistory() {
        guard phase == .running, level >= .history else { return }
        let engine = lanes.engine
        if core.isLeader { labelTime(if: needsFirstLabel) }
        engine.setWallTime(history.wallClock?())
        reportHistoryEvents()
        guard let options = engine.options.history else { return }
        history.age(applied: applied, maxAge: options.maxAge, now: now)
        limitHistory()
        guard history.beginLookupIfDue(in: engine, now: now) else { return }
        lanes.runRead(.fetch) { () throws(StorageError) in
            .job(.historyExtent(try engine.historyExtent(in: engine.view())))
        } onError: { _ in
            .job(.historyExtent(nil))
        }
    }

    /// Moves the limit for tokens without the right to history. Called once per round of housekeeping.
    func ageRecentIndex() {
        guard phase == .running else { return }
        let length: NodeDuration = options.recentTime
        let engine: Engine = lanes.engine
        let usesTokens: Bool = engine.stateMachine.tokens.version > 0
        guard history.ageRecentIndex(applied: applied, length: length, usesTokens: usesTokens, now: now) else { return }
        lanes.runRead(.fetch) { () throws(StorageError) in
            .job(.recentIndex(try engine.recentIndex(within: length)))
        } onError: { _ in
            .job(.recentIndex(0))
        }
    }

    /// Whether the cluster has no label at all, and this leader can log one. No time before the first label can be
    /// read, so that label must not wait for a write, which may be the very one that someone wants to undo.
    private var needsFirstLabel: Bool {
        guard hasAppliedOwnTerm, !disk.isFull else { return false }
        return !history.labels.hasLabel(in: core.term) && !lanes.engine.hasTimeLabels
    }

    /// Logs and counts the clock steps and the losses of history that the engine has noticed since the last call.
    private func reportHistoryEvents() {
        let engine = lanes.engine
        for step in engine.takeClockSteps() where step.index > history.replayedThrough {
            status.metrics.clockSteps += 1
            events.clockStepped(step)
        }
        for error in engine.takeHistoryDamage() {
            status.metrics.damagedHistoryTables += 1
            events.lostHistory(to: error)
        }
        if let error = engine.takeHistoryReadError() { events.cannotReadHistory(error) }
        if let file = engine.takeHistoryDroppedFor() { events.droppedHistory(for: file) }
    }

    /// Stands in until the first lookup; nil while no history is kept.
    var provisionalHistoryExtent: HistoryExtent? {
        guard level >= .history, lanes.engine.options.history != nil else { return nil }
        return HistoryExtent(oldest: lanes.engine.oldestIndex)
    }

    /// Tells the engine how old its history may be, and how much disk space it may take.
    func limitHistory() {
        guard lanes.engine.options.history != nil else { return }
        var limits = HistoryLimits()
        limits.floor = history.floor
        limits.now = history.steadyTime(at: now)
        limits.spareBytes = disk.spareBytes(leavingReserves: Self.reservesLeftFree)
        history.spareBytes = limits.spareBytes
        lanes.engine.limitHistory(limits)
    }
}
