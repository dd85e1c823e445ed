import VikPlatform
import VikService
import VikStorage
import VikWire

/// Tells the ``NodeCondition`` what the engine cannot read, and starts its retries (invariant 33).
extension NodeShell {
    /// Called once per tick.
    func followCondition() {
        if let work = condition.tick(backlogOfFailedMerges, now: now) { events.recovered(work) }
        if condition.takeMergeRetry() { lanes.engine.retryMerges() }
    }

    private var backlogOfFailedMerges: NodeCondition.Backlog {
        guard condition.cannotMerge else { return .tolerable }
        if lanes.engine.isStalled { return .stalled }
        return isPaceVeryLow ? .blocksWrites : .tolerable
    }

    /// The node goes on voting and storing the log, so that damage to a key stops no majority.
    func applyingFailed(with error: StorageError) {
        applier.stage.abandonRun()
        let wasApplying = !condition.cannotApply
        let beginsEpisode = condition.noteFailedEntry(error)
        report(error, of: .applying, beginsEpisode: beginsEpisode)
        if wasApplying, let rejection = condition.rejection(applied: applied) { abandonEverything(because: rejection) }
    }

    /// Called after each job that may have changed the tables.
    ///
    /// - Parameter hasFailed: whether that job has met the engine's current failure.
    func followMerges(hasFailed: Bool) {
        guard let failure = lanes.engine.mergeFailure else { return condition.noteReadableTables() }
        guard hasFailed else { return }
        let beginsEpisode = condition.noteFailedMerge(failure)
        report(failure.error, of: .merging, beginsEpisode: beginsEpisode)
    }

    private func report(_ error: StorageError, of work: NodeCondition.Work, beginsEpisode: Bool) {
        if beginsEpisode, let notice = condition.notice(about: work, applied: applied) { events.cannotRead(notice) }
        // A retry may succeed and replace the table before a scrub could confirm that its checksum was wrong.
        if case .corrupt = error, let damage = FileDamage(error) { return note(damage) }
        if beginsEpisode { suspect(error) }
    }
}
