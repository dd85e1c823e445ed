import VikWire

/// Routes client requests to the parts that serve them. Every request gets exactly one reply.
extension NodeShell {
    private static let removed = Refusal.notReady("this node was removed from the cluster")

    // MARK: Writes

    func admitWrite(_ proposal: Proposal, _ caller: Caller<WriteOutcome>) {
        // A forwarded write needs no room in this node's log or engine.
        let isForwarded = leader(for: proposal) != nil
        if let refusal = isForwarded ? refusalOfForwarding(proposal) : refusalOfWrite(proposal) {
            if proposal.renewsLeases { time.interrupt() }
            return replies.append(.notApplied(refusal), to: caller)
        }
        if time.isOverdue, core.isLeader, writes.throttle(proposal, caller, now: now, &replies) {
            status.metrics.throttledWrites += 1
        } else {
            writes.admit(proposal, caller, now: now)
        }
    }

    func refusalOfWrite(_ proposal: Proposal) -> Refusal? {
        if phase != .running { return .stopping }
        if core.isRemoved { return Self.removed }
        if !core.isLeader, let leader = leaderHello, !awaitsLeader(proposal) {
            return refusal(atFollower: proposal, leader: leader.apiAddress)
        }
        // Until its log has a configuration, a node does not know the level.
        if core.configuration != nil, !level.allows(proposal) { return .notEnabled }
        let backlog = WriteAdmission.Backlog(
            unsettledBytes: core.unsettledBytes, unappliedEntries: core.applicable - min(core.applicable, applied),
            applyLagTicks: applier.stage.ticksBehind, slowedBytesPerTick: applier.stage.slowedBytesPerTick)
        return writes.rejection(of: proposal, disk, backlog)
    }

    /// Why a follower can do nothing with a write. Once it has caught up, it knows the level as well as the leader.
    private func refusal(atFollower proposal: Proposal, leader: APIAddress) -> Refusal {
        catchingUp.isComplete && !level.allows(proposal) ? .notEnabled : .notLeader(leader: leader)
    }

    /// Proposes the admitted writes, forwards them to the leader, or redirects their clients. The writes wait while no
    /// leader is known or leadership is being transferred.
    func propose() {
        guard writes.queue.hasAdmitted else { return }
        if core.isLeader, !core.isTransferringLeadership {
            proposeAsLeader()
        } else if !core.isLeader, let leader = leaderHello {
            for write in writes.queue.takeAdmitted() {
                if let leader = self.leader(for: write.proposal) {
                    forward(write.proposal, to: leader, write.caller)
                } else if write.deadline > now, awaitsLeader(write.proposal) {
                    writes.queue.admit(write.proposal, write.caller, deadline: write.deadline)
                } else {
                    replies.append(
                        .notApplied(refusal(atFollower: write.proposal, leader: leader.apiAddress)), to: write.caller)
                }
            }
        } else {
            writes.queue.refuseAdmitted(.noQuorum, expiredAt: phase == .running ? now : nil, &replies)
        }
    }

    /// Whether this leader has applied every entry of its log that may revoke something.
    func knowsNewestTokens() -> Bool { level < .tokens || barrier.isOpen(&core, applied: applied) }

    private func proposeAsLeader() {
        guard knowsNewestTokens() else {
            if writes.queue.mayHoldRenewal { time.interrupt() }
            // These writes would have waited for the same entries after being proposed, so they get more time.
            let expiry = now - min(now, UInt64(options.requestWaitTicks / 2))
            return writes.queue.refuseAdmitted(
                .notReady("earlier entries are not applied yet"), expiredAt: expiry, &replies)
        }
        // Since these writes were admitted, the entry that raised the level may have been lost in a leader change.
        if writes.queue.neededLevel > level { writes.queue.lower(to: level, &replies) }
        let tokens = lanes.engine.tokens
        if tokens.version > 0, writes.queue.rejectOutdated(unless: tokens.honors, &replies) { time.interrupt() }
        guard writes.queue.hasAdmitted else { return }
        if writes.queue.neededLevel >= .lifetimes { proposeClockEntry() }
        let deadline = now + UInt64(options.requestWaitTicks)
        if let revocation = writes.queue.propose(to: &core, deadline: deadline, &replies) {
            barrier.close(until: revocation)
        }
    }

    // MARK: Applying

    func applyCommitted() {
        if core.isLeader { applier.stages.noteCommitted(through: core.commit) }
        guard !installation.isReplacing else { return }
        do throws(StorageError) {
            guard let run = try applier.begin(&core, &writes.queue) else { return }
            finishApplying(run)
            serveReads()
        } catch {
            fail(error)
        }
    }

    func finishApplying(_ run: AppliedRun) {
        let entries = applied + 1...run.through
        // A backlog is worked off without waiting for ticks.
        if entries ~= time.pendingEntry || entries ~= cleanup.pendingEntry { isTimeDue = true }
        applier.finish(run, &core, &writes.queue, &status.metrics, &replies)
    }

    // MARK: Reads and backups

    func admitRead(_ request: PendingReads.Request, _ freshness: ReadOptions) {
        let obstacle: Refusal? =
            if phase != .running {
                .stopping
            } else if !core.mayServeReads {
                core.isRemoved ? Self.removed : .notReady("the node has not joined the cluster yet")
            } else {
                nil
            }
        reads.admit(request, freshness, unless: obstacle, applied: applied, now: now, &replies)
    }

    func backUp(_ step: BackupStep, _ caller: Caller<BackupOutcome>) {
        switch step {
        case .begin(let freshness): admitRead(.backup(isStale: freshness.consistency == .stale, caller), freshness)
        case .next(let id) where phase == .running: backups.sendPart(of: id, to: caller, now: now, &replies)
        case .next: replies.append(.notServed(.stopping), to: caller)
        }
    }

    func serveReads() {
        reads.serve(applied: applied, now: now, &replies)
        while let (isStale, caller) = reads.takeDueBackup() {
            backups.begin(isStale: isStale, caller, &core, now: now, &replies)
        }
    }

    // MARK: Shutdown

    /// Responds to all pending requests, because the node is stopping or has failed.
    package func abandonEverything() {
        let refusal = failure.map { Refusal.failed("\($0)") } ?? .stopping
        writes.abandonAll(refusal, &replies)
        forwarded.abandonAll(&replies)
        peerRequests.abandon(at: nil, &replies)
        reads.abandonAll(refusal, &replies)
        _ = requests.answer(&replies) { _ in .unknown(.stopping) }
    }

    func refuseAfterFailure(_ input: NodeInput) {
        let refusal = Refusal.failed(failure.map { "\($0)" } ?? "the node stopped")
        let adminRefusal = AdminRefusal.notReady("the node has failed")
        switch input {
        case .write(_, let caller): replies.append(.notApplied(refusal), to: caller)
        case .read(_, _, let caller), .stateHashed(_, _, let caller): replies.append(.notServed(refusal), to: caller)
        case .backUp(_, let caller), .backupEnded(_, index: _, let caller):
            replies.append(.notServed(refusal), to: caller)
        case .administer(_, _, _, let caller): replies.append(.notChanged(adminRefusal), to: caller)
        case .report(_, _, let caller): replies.append(.noReport(adminRefusal), to: caller)
        default: break
        }
    }
}
