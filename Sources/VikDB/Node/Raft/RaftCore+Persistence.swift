import VikPlatform
import VikWire

/// Persists the log and the hard state, and copes with a disk that is slow or full.
extension RaftCore {
    /// The hard state to save. The shell also saves it periodically and on a clean stop, to persist the commit index.
    ///
    /// That index never exceeds what is durable. Otherwise, after a crash, it would commit whatever older entries the
    /// disk still has in the place of lost ones.
    package var hardState: HardState { HardState(term: term, vote: vote, commit: applicable) }

    /// Whether no write is in progress or waiting to start.
    package var isLogQuiet: Bool { !durability.isWriting && (!log.hasUnemitted || isLogFull) }

    /// The next group to write; nil if one is being written, or there is nothing to write.
    mutating func takePersistGroup() -> PersistGroup? {
        guard !durability.isWriting else { return nil }
        // After a restart, the newest configuration known to be committed determines whose votes count.
        if let newest = membership.newest(through: applicable), newest.index > durability.savedCommit {
            durability.saveHardState()
        }
        // Entries of a log that a snapshot is about to replace would land in the new one.
        let takesEntries = !isLogFull && !isInstalling
        guard durability.isHardStateDirty || log.hasUnemitted && takesEntries else { return nil }
        let entries = takesEntries ? log.takeUnemitted() : []
        return durability.beginGroup(entries, through: log.emitted, hardState: hardState, at: now)
    }

    /// The group `sequence` is durable.
    package mutating func persisted(_ sequence: UInt64) {
        durability.lastWriteTime = ageOfPendingWrite ?? .zero
        log.markStable(through: durability.completeGroup(sequence, term: term))
        if let own = candidacy?.ownVoteSequence, own <= sequence {
            candidacy?.ownVoteSequence = nil
            electionElapsed = .zero
            recordVote(from: id, isGranted: true)
        }
        if isLeader {
            advanceCommit()
        } else {
            acknowledgeIfOwed()
        }
    }

    /// The log store has no room for the entries of group `sequence`; its hard state is saved. The entries are handed
    /// out again after ``logHasRoom()``.
    package mutating func persistenceRejected(_ sequence: UInt64) {
        durability.rejectGroup(sequence, term: term)
        log.takeBackUnstable()
        if logIsFullSince == nil { logIsFullSince = now }
        if candidacy?.ownVoteSequence != nil { becomeFollower(term: term, leader: nil) }
    }

    /// A pending write may have been queued behind the log's housekeeping. That wait does not count as falling behind.
    package mutating func noteHousekeepingDone() {
        if durability.isWriting, !isLogFull { leadership?.timeBehindVoter = .zero }
    }

    /// There is space again.
    package mutating func logHasRoom() {
        logIsFullSince = nil
    }

    package var isLogFull: Bool { logIsFullSince != nil }

    /// The time since the group that is being written was handed out; nil if there is none.
    package var ageOfPendingWrite: NodeDuration? { durability.writingSince.map { now - $0 } }

    /// Whether all entries that are being written here are committed already, because other logs were faster.
    package var isPendingWriteCommitted: Bool { log.stable < log.emitted && log.emitted <= commit }

    /// Whether a write to this node's own disk has taken longer than the longest election timeout, or has found no room
    /// for that long (invariant 28).
    package var isDiskStalled: Bool {
        let limit = options.electionTimeouts.upperBound
        if let since = durability.writingSince, now - since >= limit { return true }
        if let since = logIsFullSince, now - since >= limit { return true }
        return false
    }
}
