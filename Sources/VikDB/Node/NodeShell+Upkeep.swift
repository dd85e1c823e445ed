import VikPlatform
import VikService
import VikStorage
import VikWire

/// Maintenance of the log and the engine, and handling of a full disk.
extension NodeShell {
    // MARK: Housekeeping

    /// Progress is logged only in every so many rounds of housekeeping, to keep the log short.
    private static let roundsPerReport: Int = 5

    func runHousekeeping() {
        monitorArchive()
        discardLog()
        raiseLevel()
        keepHistory()
        ageRecentIndex()
        keepChecks()
        staggerFlushes()
        relocate()
        reads.dropUnusedViews(isDiskFull: disk.isFull, isRunning: phase == .running, now: now)
        backups.dropIfUnused(isDiskFull: disk.isFull, isRunning: phase == .running, now: now)
        installation.retry()
        discovery.bootstrapIfPossible(&core, now: now)
        discovery.logBootstrapObstacle(core, links: links.peers, now: now)
        links.logSilentPeers(at: clock())
        if now.isMultiple(of: Self.roundsPerReport * options.housekeepingInterval) {
            outgoing.logProgress()
            installation.logProgress()
            // A full disk stops merges, and is logged on its own.
            if !disk.isFull { events.pressure(status.metrics.pressure) }
            flushAccessChanges()
        }
        upkeep.run(saving: core.hardState, segmentLimit: disk.segmentLimit, on: lanes)
        catchingUp.needsReadIndex = isFollowingLeader
    }

    private func staggerFlushes() {
        let percent = FlushStagger.percent(for: core.id, in: core.committedConfiguration?.configuration)
        lanes.engine.setFlushThreshold(percent: percent)
    }

    /// Requests a flush if a change of access tokens is not in the tables yet.
    private func flushAccessChanges() {
        let engine = lanes.engine
        guard phase == .running, !disk.isFull, !installation.isReplacing else { return }
        guard engine.lastAccessChange > engine.flushed.index else { return }
        lanes.run(.apply) {
            engine.requestFlushOfAccessChanges()
            return nil
        }
    }

    /// Tells the core what the log has discarded, and the log what it may discard.
    private func discardLog() {
        let log = lanes.log
        core.discard(through: log.base.index)
        lanes.engine.forgetEffects(through: log.base.index)
        let progress = core.progressOfPeers
        let resumable = sampleResumableIndex()
        let hasRoom = disk.hasPlenty(times: Self.freeBytesForMore)
        // A follower with a full disk has no room for a snapshot, so its entries are among the last things to go.
        let isShort = disk.freeBytes < disk.budget.mergeFloor
        let tailBytes = min(options.logTailBytes, isShort ? disk.budget.segmentBytes : .max)
        let retention = LogRetention(
            flushed: lanes.engine.flushed.index, last: core.lastIndex, tailEntries: options.logTailEntries,
            tailStart: log.firstIndex(keepingBytes: Int(tailBytes)),
            neededByPeers: isShort ? nil : needed(by: progress),
            snapshotRetryLimit: hasRoom ? outgoing.compactionLimit(for: progress, baseIndex: core.baseIndex) : nil,
            resumable: hasRoom ? resumable : nil, archived: hasRoom ? lastUnneededByArchivers : nil,
            logBytes: log.bytesOnDisk, maxLogBytes: options.logRetentionMaxBytes)
        upkeep.discard(retention, on: lanes)
    }

    /// The last entry that no resuming watcher needs. A few minutes of history are kept, up to a fraction of the log's
    /// size limit. Each call also records the current last index, for later calls.
    private func sampleResumableIndex() -> LogIndex? {
        guard options.watchHistory > .zero else { return nil }
        let byTime = upkeep.samples.note(core.lastIndex, at: now, length: options.watchHistory)
        let bytes = options.logRetentionMaxBytes / Self.historyPart
        let bySize = lanes.log.firstIndex(keepingBytes: Int(clamping: bytes))
        return max(byTime, bySize.rewound(by: 1))
    }

    /// The log's size limit divided by this is kept for watchers.
    private static let historyPart: UInt64 = 4

    /// More of the log is kept for watchers, archivers, and members whose snapshot it outran, but only while the free
    /// space is this many times the minimum that writes need.
    private static let freeBytesForMore: UInt64 = 4

    /// The last entry that no member needs any more, among those that respond or are being sent a snapshot.
    private func needed(by progress: [RaftCore.PeerProgress]) -> LogIndex? {
        let answering = progress.filter {
            !$0.isInstalling && $0.silence < options.raft.electionTimeouts.upperBound
        }
        let lowestMatch = answering.map(\.match).min()
        return [lowestMatch, outgoing.lowestIndex].compactMap(\.self).min()
    }

    func backgroundEnded(_ outcome: BackgroundOutcome) {
        background.ended(outcome, options: options, now: now)
        followMerges(hasFailed: outcome == .abandoned)
        switch outcome {
        case .removed, .abandoned: break
        case .done:
            disk.setRejectedTable(nil)
            events.wroteTables()
            events.merged(lanes.engine.lastMerge)
        case .postponed: events.postponesMerge(disk)
        case .rejected(let path): disk.setRejectedTable(path)
        }
        diskChanged()
        updatePace()
    }

    /// A snapshot has replaced the tables and the log. Continues after its last entry.
    func finishInstalling(_ offer: SnapshotOffer, _ configuration: IndexedConfiguration) {
        core.installed(through: offer.index, term: offer.indexTerm, configuration)
        applier.stage.jump(to: offer.index)
        condition.noteAppliedEntry()
        followMerges(hasFailed: false)
        upkeep.begin(after: offer.index)
        // There is no way to tell which of this node's proposals the snapshot includes.
        writes.abandonProposed(through: applied, .leadershipLost, &replies)
        status.board.count { $0.snapshotsInstalled += 1 }
        events.installed(offer)
        core.replyToSnapshot(offer.transfer, .installed(offer.index))
    }

    // MARK: Full disks

    func measured(bytes: UInt64, files: UInt64) {
        upkeep.ended()
        core.noteHousekeepingDone()
        disk.measured(bytes: bytes, files: files)
        installation.measured(disk, core: &core)
        diskChanged()
        if core.isLogFull, bytes >= 2 * disk.budget.segmentBytes { probeLog() }
        lanes.engine.trimEffects(disk.isFull)
    }

    /// Frees space on a full disk, by a sweep or by a flush that lets the log shrink. Called once per tick.
    func reclaimSpace() {
        guard disk.isFull, phase == .running, !installation.isReplacing else { return }
        let backlog = lanes.engine.backlog
        // A flush of nothing but renewals frees little, so it waits until the log has grown by a segment.
        let needsFlush = disk.needsFlush(logBytes: lanes.log.writtenBytes)
        if !backlog.isSweeping {
            requestSweep(needsFlush: needsFlush)
        } else if needsFlush {
            requestFlushDuringSweep(backlog)
        }
    }

    private func requestSweep(needsFlush: Bool) {
        let isDue = disk.takeRequestForSpace(at: now)
        guard isDue || needsFlush else { return }
        // If no key has changed, the last sweep covers the writes since, and they must no longer slow others.
        disk.noteSweep()
        let isRequested = lanes.engine.requestSpace(onlyIfKeysChanged: !needsFlush)
        if isRequested { disk.noteFlush(logBytes: lanes.log.writtenBytes) }
    }

    /// A sweep may take many minutes, and the log cannot wait for that.
    private func requestFlushDuringSweep(_ backlog: EngineBacklog) {
        let engine = lanes.engine
        guard backlog.flush == nil, engine.pressure == .none else { return }
        let fitsTwice = 2 * backlog.activeBytes < disk.freeBytes
        guard fitsTwice else { return }
        lanes.run(.apply) {
            engine.requestFlush()
            return nil
        }
        disk.noteFlush(logBytes: lanes.log.writtenBytes)
    }

    /// Passes the state of the disk on to the core, the engine's history and the operator's log.
    func diskChanged() {
        core.isDiskFull = disk.isReportedFull
        core.health.reservePercent = disk.reservePercent
        limitHistory()
        events.disk(disk)
    }

    /// Checks whether the log has space again by creating a segment. Retrying the pending entries instead would accept
    /// them and roll them back on every attempt.
    private func probeLog() {
        guard phase.isLogOpen else { return }
        lanes.run(.log) { [log = lanes.log, limit = disk.segmentLimit] () throws(StorageError) in
            log.limitSegments(to: limit)
            return try log.hasRoomForSegment() ? .job(.logHasRoom) : nil
        }
    }
}

/// Members apply the same entries, so with equal memtables they would all flush at once, and slow every commit.
package enum FlushStagger {
    /// Without a common factor, so that flushes rarely coincide later either.
    private static let percents: [Int] = [100, 93, 87]

    /// How full a member lets its memtable get. No majority of several voters gets the same value.
    package static func percent(for member: MemberID, in configuration: Configuration?) -> Int {
        let rank = configuration?.voters.firstIndex { $0.id == member } ?? 0
        return percents[rank % percents.count]
    }
}
