import VikWire

/// Time labels, and the limits of this node's history.
extension NodeShell {
    /// History leaves this many disk reserves free, so that it has a second to give way before writes are rejected.
    private static let reservesLeftFree: UInt64 = 2
    /// How often the extent is looked up although the oldest index is unchanged, since labels are pruned.
    private static let extentInterval: NodeDuration = .minutes(1)

    /// Logs the time if this second has no label yet and the entries that follow need one, or if a run must begin.
    func labelTime(if isNeeded: @autoclosure () -> Bool) {
        guard level >= .history, let wallClock = history.wallClock else { return }
        let time = min(wallClock(), .latest)
        guard !history.labels.hasLabel(for: time, in: core.term) else { return }
        history.labels.observe(wall: time, steadyNanoseconds: steadyClock())
        let beginsRun = level >= .labelRuns && history.labels.needsNewRun(in: core.term) && !disk.isFull
        guard beginsRun || isNeeded() else { return }
        let labels = history.labels.labels(for: time, in: core.term, level: level)
        if core.propose(labels.map(Proposal.init)) != nil { history.labels.noteProposed(time, in: core.term) }
    }

    /// A new leader logs its time at once.
    func labelNewTerm() {
        guard core.isLeader, !history.labels.hasLabel(in: core.term), phase == .running else { return }
        labelTime(if: false)
    }

    /// Called once per round of housekeeping.
    func keepHistory() {
        guard phase == .running, level >= .history else { return }
        let engine = lanes.engine
        if core.isLeader {
            // No time before the first label can be read, so that one must not wait for a write, which may be the
            // mistake.
            let isCaughtUp = core.termOfEntry(at: applied) == core.term
            labelTime(
                if: isCaughtUp && !history.labels.hasLabel(in: core.term) && !engine.hasTimeLabels && !disk.isFull)
        }
        engine.setWallTime(history.wallClock?())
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
        guard let options = engine.options.history else { return }
        history.age(applied: applied, seconds: options.seconds, now: now)
        limitHistory()
        let isCurrent =
            history.extent.map { ($0.time != nil) == engine.hasTimeLabels && $0.oldest == engine.oldestIndex } ?? false
        guard !history.isLookingUp, !isCurrent || now.isMultiple(of: Self.extentInterval) else { return }
        history.isLookingUp = true
        lanes.run(.fetch) { () throws(StorageError) in .historyExtent(try engine.historyExtent(in: engine.view())) }
    }

    /// Stands in until the first lookup; nil while no history is kept.
    var provisionalHistoryExtent: HistoryExtent? {
        level >= .history && lanes.engine.options.history != nil ? HistoryExtent(oldest: lanes.engine.oldestIndex) : nil
    }

    func limitHistory() {
        guard lanes.engine.options.history != nil else { return }
        var limits = HistoryLimits()
        (limits.floor, limits.now) = (history.floor, history.steadyTime(at: now))
        limits.spareBytes =
            disk.isFull ? 0 : disk.freeBytes - min(disk.freeBytes, Self.reservesLeftFree * disk.budget.reserve)
        history.spareBytes = limits.spareBytes
        lanes.engine.limitHistory(limits)
    }
}
