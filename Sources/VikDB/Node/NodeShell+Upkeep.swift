import VikWire

/// Maintenance of the log and the engine, and handling of full or stalled disks.
extension NodeShell {
    // MARK: Housekeeping

    func runHousekeeping() {
        discardLog()
        raiseLevel()
        relocate()
        noteNewAddresses()
        reads.dropUnusedViews(isDiskFull: disk.isFull, isRunning: phase == .running, now: now)
        backups.dropIfUnused(isDiskFull: disk.isFull, isRunning: phase == .running, now: now)
        installation.retry()
        bootstrapIfPossible()
        events.waits(toBootstrap: bootstrap.plan, hasSeenTerm: core.storeState == .voted, now: now)
        if now % UInt64(options.housekeepingTicks * 5) == 0 {
            outgoing.logProgress()
            installation.logProgress()
            // A full disk stops merges, and is logged on its own.
            if !disk.isFull { events.pressure(status.metrics.pressure) }
            flushTokens()
        }
        upkeep.run(saving: core.hardState, on: lanes, now: now)
        catchingUp.needsReadIndex = core.leader != nil && !core.isLeader
    }

    private func flushTokens() {
        let engine = lanes.engine
        guard phase == .running, !disk.isFull, !installation.isReplacing, engine.tokens.version > engine.flushed.index
        else { return }
        lanes.run(.apply) {
            engine.requestFlushOfTokens()
            return nil
        }
    }

    /// Tells the core what the log has discarded, and the log what it may discard.
    private func discardLog() {
        let log = lanes.log
        core.discard(through: log.base.index)
        lanes.engine.forgetEffects(through: log.base.index)
        let progress = core.progressOfPeers
        let resumable = resumable
        let hasRoom = disk.hasPlenty(times: Self.freeBytesForMore)
        let retention = LogRetention(
            flushed: lanes.engine.flushed.index, last: core.lastIndex, tailEntries: options.logTailEntries,
            tailStart: log.firstIndex(keepingBytes: Int(options.logTailBytes)), neededByPeers: needed(by: progress),
            neededAgain: hasRoom ? outgoing.neededAgain(by: progress, baseIndex: core.baseIndex) : nil,
            resumable: hasRoom ? resumable : nil, logBytes: log.bytesOnDisk, maxLogBytes: options.logRetentionMaxBytes)
        upkeep.discard(retention, on: lanes)
    }

    /// The last entry that no resuming watcher needs. A few minutes of history are kept, up to a fraction of the log's
    /// size limit.
    private var resumable: LogIndex? {
        guard options.historyTicks > 0 else { return nil }
        let byTime = upkeep.noteHistory(core.lastIndex, at: now, length: options.historyTicks)
        let bytes = options.logRetentionMaxBytes / Self.historyPart
        let bySize = lanes.log.firstIndex(keepingBytes: Int(clamping: bytes))
        return max(byTime, bySize - min(bySize, 1))
    }

    private static let historyPart: UInt64 = 4

    /// More of the log is kept for watchers, and for members whose snapshot it outran, but only while the free space is
    /// this many times the minimum that writes need.
    private static let freeBytesForMore: UInt64 = 4

    /// The last entry that no member needs any more, among those that respond or are being sent a snapshot.
    private func needed(by progress: [RaftCore.PeerProgress]) -> LogIndex? {
        let answering = progress.filter {
            !$0.isInstalling && $0.silence < UInt64(options.raft.electionTicks.upperBound)
        }
        return [answering.map(\.match).min(), outgoing.lowestIndex].compactMap(\.self).min()
    }

    func backgroundEnded(_ outcome: BackgroundOutcome) {
        background.ended(outcome, options: options, now: now)
        switch outcome {
        case .removed: break
        case .done:
            disk.setRefusedTable(nil)
            events.wroteTables()
            events.merged(lanes.engine.lastMerge)
        case .postponed: events.postponesMerge(disk)
        case .refused(let path): disk.setRefusedTable(path)
        }
        diskChanged()
    }

    /// A snapshot has replaced the tables and the log. Continues after its last entry.
    func finishInstalling(_ offer: SnapshotOffer, _ configuration: IndexedConfiguration) {
        core.installed(through: offer.index, term: offer.indexTerm, configuration)
        applier.stage.jump(to: offer.index)
        upkeep.begin(after: offer.index)
        // There is no way to tell which of this node's proposals the snapshot includes.
        writes.queue.abandonProposed(through: applied, .leadershipLost, &replies)
        status.board.count { $0.snapshotsInstalled += 1 }
        events.installed(offer)
        core.replyToSnapshot(offer.transfer, .installed(offer.index))
    }

    // MARK: Full disks

    func measured(bytes: UInt64, files: UInt64) {
        upkeep.ended()
        disk.measured(bytes: bytes, files: files)
        installation.measured(disk, core: &core)
        diskChanged()
        if core.isLogFull, bytes >= options.minFreeBytes { probeLog() }
        // Earlier builds cannot read trimmed effects, so the level must rule out a downgrade.
        let isUpgraded = core.committedConfiguration?.configuration.level ?? .first >= .cleanup
        lanes.engine.trimEffects(disk.isFull && isUpgraded)
        if disk.takeRequestForSpace(at: now) { lanes.engine.requestSpace() }
    }

    func diskChanged() {
        core.isDiskFull = disk.isReportedFull
        events.disk(disk)
    }

    /// Checks whether the log has space again by creating a segment. Retrying the pending entries instead would accept
    /// them and roll them back on every attempt.
    private func probeLog() {
        // No job may follow the one that closes the log.
        guard phase == .running || phase == .draining else { return }
        lanes.run(.log) { [log = lanes.log] () throws(StorageError) in
            try log.hasRoomForSegment() ? .logHasRoom : nil
        }
    }

    /// Transfers leadership to a member that reports free space, if this node leads with a full disk.
    func transferLeadershipIfDiskIsFull() {
        let patience = UInt64(options.raft.electionTicks.upperBound)
        guard disk.wantsTransfer(isLeader: core.isLeader, patience: patience, at: now), !core.isTransferringLeadership
        else {
            return
        }
        guard
            let target = transferLeadership(toOneWhere: {
                $0.isDiskFull == false && members.understands(.diskReports, $0.member)
            })
        else { return }
        disk.transferred(at: now)
        events.leavesLeadership(to: target)
    }

    /// Begins a transfer to a responsive voter that satisfies `condition`, and returns it; nil if there is none.
    private func transferLeadership(toOneWhere condition: (RaftCore.PeerProgress) -> Bool) -> MemberID? {
        let candidates = core.progressOfPeers.filter { peer in
            condition(peer) && !peer.isInstalling && peer.silence < UInt64(options.raft.electionTicks.upperBound)
                && core.configuration?.member(peer.member)?.role == .voter
        }
        return successors.beginAttempt(among: candidates, in: core.term, at: now).first { beginTransfer(to: $0) }
    }

    // MARK: Stalled disks

    /// Called once per tick.
    func watchForStalls() {
        // Groups and housekeeping both wait for the log's disk.
        let logTicksOut = max(core.ticksOfWriteOut ?? 0, upkeep.outSince.map { now - $0 } ?? 0)
        let committed = max(core.commit, catchingUp.confirmed ?? 0)
        let turns = stalls.observe(logTicksOut: logTicksOut, committed: committed, applied: applied, now: now)
        events.logStall(turns.log, ticksOut: logTicksOut)
        events.applyStall(turns.apply, ticksOut: stalls.apply.ticksOut, applied: applied, committed: committed)
        status.metrics.logWriteOutMilliseconds = milliseconds(logTicksOut)
        status.metrics.applyBehindMilliseconds = milliseconds(stalls.apply.ticksOut)
    }

    /// A leader answers a write only after applying it, so one hung table read can stop all writes in the cluster.
    func transferLeadershipIfEngineIsStalled() {
        // A full disk also stalls the engine, and has its own rule.
        guard stalls.apply.isStalled, core.isLeader, !core.isTransferringLeadership, !disk.isFull else { return }
        // A declined transfer holds up proposals for the shortest election timeout, and all engines may be lagging.
        let pause = UInt64(4 * options.raft.electionTicks.lowerBound)
        guard now - successors.lastAttempt >= pause, transferLeadership(toOneWhere: { $0.isDiskFull != true }) != nil
        else { return }
        events.transfersLeadershipAfterStall(in: core.term)
    }

    func milliseconds(_ ticks: UInt64) -> UInt64 { ticks * UInt64(options.tickMilliseconds) }
}
