import VikWire

/// The path of a write through the shell: admission, proposal and application.
extension NodeShell {
    // MARK: Admission

    /// The cost of the writes that no later one can overtake.
    private var inFlight: WriteLoad { writes.load + forwarded.load }

    func admitWrite(_ proposal: Proposal, _ caller: Caller<WriteOutcome>) {
        let write = ClientWrite(proposal: proposal, caller: caller, cost: cost(of: proposal), tick: now)
        // A forwarded write needs no room in this node's log or engine.
        let isForwarded = phase == .running && leader(for: proposal) != nil
        if !isForwarded, let refusal = refusalOfWrite(proposal, write.cost.class) {
            return reject(write, refusal)
        }
        let released = writes.count + forwarded.count
        if released < options.maxWaitingWrites, admission.releaseAtOnce(write.cost, inFlight: inFlight) {
            return writes.admit(write, deadline: now + options.leaderWait)
        }
        if write.cost.deadlines > 0, time.isOverdue, core.isLeader { status.metrics.throttledWrites += 1 }
        for write in admission.enqueue(write, released: (released, writes.admittedLoad.ordinary)) {
            reject(write, admission.overload(write.cost))
        }
    }

    /// Only the leader measures writes, since only its engine holds up the replies.
    private func cost(of proposal: Proposal) -> WriteCost {
        var cost = WriteCost(proposal)
        if cost.needsPrefetch, !core.isLeader { cost.needsPrefetch = false }
        return cost
    }

    /// Time in which a lease could not be renewed does not count against it (invariant 42).
    private func reject(_ write: ClientWrite, _ refusal: Refusal) {
        if write.proposal.renewsLeases { time.interrupt() }
        replies.append(.notApplied(refusal), to: write.caller)
    }

    /// Why the node accepts no such write, however short its queue is.
    func refusalOfWrite(_ proposal: Proposal, _ class: WriteCost.Class) -> Refusal? {
        if phase != .running { return .stopping }
        if standing.isRemoved { return .removed }
        if !core.isLeader, let leader = leaderHello, !awaitsLeader(proposal) {
            return refusal(atFollower: proposal, leader: leader.apiAddress)
        }
        // Until its log has a configuration, a node does not know the level.
        if core.configuration != nil, !level.allows(proposal) { return .notEnabled }
        if isOutOfSpace(for: proposal, `class`) { return .diskFull }
        guard `class` != .reserved, applier.stage.lag >= options.maxQueueTime, applied < core.applicable else {
            return nil
        }
        return lanes.engine.isStalled ? .engineBehind : .overloaded
    }

    func isOutOfSpace(for proposal: Proposal, _ class: WriteCost.Class) -> Bool {
        disk.limitsWrites
            && !disk.accepts(proposal, isReserved: `class` == .reserved, isEngineStalled: lanes.engine.isStalled)
    }

    /// Why a follower can do nothing with a write. Once it has caught up, it knows the level as well as the leader.
    private func refusal(atFollower proposal: Proposal, leader: APIAddress) -> Refusal {
        catchingUp.isComplete && !level.allows(proposal) ? .notEnabled : .notLeader(leader: leader)
    }

    /// Takes the waiting writes that the window and the pace allow.
    ///
    /// - Returns: whether there were any.
    @discardableResult
    private func releaseWrites() -> Bool {
        guard !admission.isEmpty, core.isLeader || leaderHello != nil else { return false }
        var hasReleased = false
        while let turn = admission.takeTurn(inFlight: inFlight, now: now, &replies) {
            hasReleased = true
            switch turn {
            case .prefetch(let proposal, let ticket): applier.prefetch.begin(proposal, ticket)
            // The disk may have filled up while the write was waiting.
            case .release(let write) where core.isLeader && isOutOfSpace(for: write.proposal, write.cost.class):
                reject(write, .diskFull)
            case .release(let write): writes.admit(write, deadline: now + options.leaderWait)
            }
        }
        return hasReleased
    }

    /// Called once per tick. Renews the limits of admission, and rejects the writes that have waited too long.
    func tickAdmission() {
        updatePace()
        disk.followersReservePercent = core.reservePercentOfMajority
        core.health.pace = pace.report(applyLag: applier.stage.lag)
        admission.tick(pace: paceLimit, now: now)
        admission.setExpiry(isOverdue: time.isOverdue && core.isLeader)
        guard !admission.isEmpty else { return }
        for write in admission.removeDeadlocked(with: time.dueDeadlines, arrivedBy: scannedAt) {
            reject(write, .expiryBehind)
        }
        let hasLeader = core.isLeader || leaderHello != nil
        let limit = hasLeader ? options.maxQueueTime : phase == .running ? options.leaderWait : .zero
        guard now >= .start + limit else { return }
        // Each rejection may unblock a later write to the same key, which must get its chance first.
        repeat { releaseWrites() } while rejectOldestWrite(arrivedBy: now - limit, hasLeader: hasLeader)
    }

    private func rejectOldestWrite(arrivedBy tick: NodeInstant, hasLeader: Bool) -> Bool {
        guard let write = admission.removeOldest(arrivedBy: tick) else { return false }
        reject(write, hasLeader ? admission.overload(write.cost) : .noQuorum)
        return true
    }

    func updatePace() {
        let backlog = lanes.engine.backlog
        let space = disk.follow(cost: admission.releasedCost, backlog.isSweeping)
        pace.update(backlog, space: space, now: now)
        if paceLimit == nil { admission.removePace() }
    }

    /// A follower leaves the pacing of its writes to the leader.
    private var paceLimit: Int? { core.isLeader ? pace.limit(followers: core.paceOfMajority) : nil }

    // MARK: Proposing

    /// Proposes the admitted writes, forwards them to the leader, or redirects their clients. The writes wait while no
    /// leader is known or leadership is being transferred.
    func propose() {
        releaseWrites()
        // A write that is rejected or redirected leaves the window at once.
        repeat { proposeAdmitted() } while releaseWrites()
    }

    private func proposeAdmitted() {
        guard writes.hasAdmitted else { return }
        if core.isLeader, !core.isTransferringLeadership {
            proposeAsLeader()
        } else if !core.isLeader, let leader = leaderHello {
            for held in writes.takeAdmitted() {
                let (write, proposal) = (held.write, held.write.proposal)
                if let leader = self.leader(for: proposal) {
                    forward(write, to: leader)
                } else if held.deadline > now, awaitsLeader(proposal) {
                    writes.admit(write, deadline: held.deadline)
                } else {
                    replies.append(
                        .notApplied(refusal(atFollower: proposal, leader: leader.apiAddress)), to: write.caller)
                }
            }
        } else {
            writes.refuseAdmitted(.noQuorum, expiredAt: phase == .running ? now : nil, &replies)
        }
    }

    /// Whether this leader has applied every entry of its log that may revoke something.
    func knowsNewestTokens() -> Bool { level < .tokens || barrier.isOpen(&core, applied: applied) }

    private func proposeAsLeader() {
        guard knowsNewestTokens() else {
            // These writes would have waited for the same entries after being proposed, so they get more time.
            let expiry = now - options.requestWait / 2
            let refusal = Refusal.notReady("earlier entries are not applied yet")
            if writes.refuseAdmitted(refusal, expiredAt: expiry, &replies) { time.awaitRetry() }
            return
        }
        // Since these writes were admitted, the entry that raised the level may have been lost in a leader change.
        if writes.neededLevel > level { writes.lower(to: level, &replies) }
        let tokens = lanes.engine.tokens
        if tokens.version > 0, writes.rejectOutdated(unless: tokens.honors, &replies) { time.interrupt() }
        guard writes.hasAdmitted else { return }
        if writes.neededLevel >= .lifetimes { proposeClockEntry() }
        labelTime(if: writes.mayChangeKeys)
        if tokens.version > 0 { writes.recordAuthors(level >= .history) }
        let deadline = now + options.requestWait
        if let revocation = writes.propose(to: &core, now: now, deadline: deadline, &replies) {
            barrier.close(until: revocation)
        }
    }

    // MARK: Applying

    func applyCommitted() {
        if core.isLeader { applier.stages.noteCommitted(through: core.commit) }
        guard !installation.isReplacing else { return }
        do throws(StorageError) {
            guard let run = try applier.begin(&core, &writes, clock: clock) else { return }
            finishApplying(run, nanoseconds: 0)
            serveReads()
        } catch {
            fail(error)
        }
    }

    func finishApplying(_ run: AppliedRun, nanoseconds: UInt64) {
        let entries = applied + 1...run.through
        // A backlog is worked off without waiting for ticks.
        if entries ~= time.pendingEntry || entries ~= cleanup.pendingEntry { isTimeDue = true }
        applier.finish(run, &core, &writes, &status.metrics, &replies)
        let cost = writes.complete(through: run.through, now: now, &admission.window)
        // A follower's engine does not delay the writes that it forwards.
        admission.window.noteRun(cost: cost, nanoseconds: core.isLeader ? nanoseconds : 0)
    }
}
