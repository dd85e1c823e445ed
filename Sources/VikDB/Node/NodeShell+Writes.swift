import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// The path of a write through the shell: admission, proposal and application.
extension NodeShell {
    /// For a write that has waited too long at the ``RevocationBarrier``.
    private static let heldByRevocation: Rejection = .notReady("earlier entries are not applied yet")

    // MARK: Admission

    /// The cost of the writes that no later one can overtake.
    private var inFlight: WriteLoad { writes.load + forwarded.load }

    /// Rejects a write, releases it at once, or queues it for admission.
    func admitWrite(_ proposal: Proposal, _ caller: Caller<WriteOutcome>) {
        // Every node on the way dates a new access token, and the leader does so last.
        guard case .token(let command) = proposal.outline,
            let dated = command.dated(history.wallClock?() ?? WallClock.now)
        else { return admit(proposal, caller) }
        var replacement = Proposal(dated)
        replacement.stamp = proposal.stamp
        replacement.mayBeForwarded = proposal.mayBeForwarded
        admit(replacement, caller)
    }

    private func admit(_ proposal: Proposal, _ caller: Caller<WriteOutcome>) {
        let write = ClientWrite(proposal: proposal, caller: caller, cost: cost(of: proposal), tick: now)
        // A forwarded write needs no room in this node's log or engine.
        let isForwarded = phase == .running && !condition.cannotApply && leader(for: proposal) != nil
        if !isForwarded, let rejection = rejectionOfWrite(proposal, write.cost.class) {
            return reject(write, rejection)
        }
        let released = writes.count + forwarded.count
        if released < options.maxWaitingWrites, admission.releaseAtOnce(write.cost, inFlight: inFlight) {
            return writes.admit(write, deadline: now + options.leaderWait)
        }
        if write.cost.deadlines > 0, expiry.time.isOverdue, core.isLeader { status.metrics.throttledWrites += 1 }
        let turnedAway = admission.enqueue(write, released: (count: released, cost: writes.admittedLoad.ordinary))
        for rejected in turnedAway { reject(rejected, admission.overload(rejected.cost)) }
    }

    /// Only the leader measures writes, since only its engine holds up the replies.
    private func cost(of proposal: Proposal) -> WriteCost {
        let cost = WriteCost(proposal) { core.isLeader && applier.prefetch.isNeeded(by: $0, proposal.reads) }
        return cost.needsPrefetch && !core.isLeader ? cost.corrected(by: MeasuredWork()) : cost
    }

    /// Rejects a write that has not been proposed. A lease must not pay for that (invariant 42): time in which it could
    /// not be renewed does not count against it. Where some of that time has counted already, the retry goes first.
    func reject(_ write: ClientWrite, _ rejection: Rejection) {
        if write.cost.isRenewal { expiry.time.interrupt() }
        if write.cost.extendsLifetimes, rejection == Self.heldByRevocation { expiry.time.awaitRetry() }
        replies.append(.notApplied(condition.explain(rejection, applied: applied)), to: write.caller)
    }

    /// Why the node accepts no such write, however short its queue is.
    func rejectionOfWrite(_ proposal: Proposal, _ class: WriteCost.Class) -> Rejection? {
        if phase != .running { return .stopping }
        if let rejection = condition.rejection(applied: applied) { return rejection }
        let standing = standing
        if standing.isRemoved { return .removed }
        if !core.isLeader, let leader = leaderHello, !awaitsLeader(proposal) {
            return rejection(atFollower: proposal, leader: leader.apiAddress)
        }
        // Until its log has a configuration, a node does not know the level.
        if let level = standing.level, proposal.level > max(level, .oldest) { return .notEnabled }
        if isOutOfSpace(for: proposal, `class`) { return .diskFull }
        if `class`.hasPriority { return nil }
        let isEngineFarBehind = applier.stage.lag >= options.maxQueueTime && applied < core.applicable
        guard isEngineFarBehind else { return nil }
        return lanes.engine.isStalled ? .engineBehind : .overloaded
    }

    func isOutOfSpace(for proposal: Proposal, _ class: WriteCost.Class) -> Bool {
        disk.limitsWrites
            && !disk.accepts(proposal, isReserved: `class`.hasPriority, isEngineStalled: lanes.engine.isStalled)
    }

    /// Why a follower can do nothing with a write. Once it has caught up, it knows the level as well as the leader.
    private func rejection(atFollower proposal: Proposal, leader: APIAddress) -> Rejection {
        if catchingUp.isComplete, proposal.level > writableLevel { return .notEnabled }
        return .notLeader(leader: leader)
    }

    /// Whether a released write has somewhere to go.
    var hasLeader: Bool { core.isLeader || leaderHello != nil }

    /// Takes the waiting writes that the window and the pace allow.
    ///
    /// - Returns: whether there were any.
    @discardableResult
    private func releaseWrites() -> Bool {
        guard !admission.isEmpty, hasLeader else { return false }
        var hasReleased = false
        while let turn = admission.takeTurn(inFlight: inFlight, now: now, &replies) {
            hasReleased = true
            switch turn {
            case .prefetch(let proposal, let ticket): applier.prefetch.begin(proposal, ticket)
            // The disk may have filled up while the write was waiting.
            case .release(let write) where core.isLeader && isOutOfSpace(for: write.proposal, write.cost.class):
                reject(write, .diskFull)
            case .release(let write) where write.cost.isUnreadable:
                reject(write, .notReady("it cannot read the keys of this write"))
            case .release(let write): writes.admit(write, deadline: now + options.leaderWait)
            }
        }
        return hasReleased
    }

    /// Called once per tick. Renews the limits of admission, and rejects the writes that have waited too long.
    func tickAdmission() {
        updatePace()
        disk.followersReservePercent = core.reservePercentOfMajority
        // Slower writes cannot help a node that does not merge.
        core.health.pace = condition.cannotMerge ? nil : admission.pace.report(applyLag: applier.stage.lag)
        admission.tick(paceLimit: paceLimit, now: now)
        admission.follow(expiryStatus)
        guard !admission.isEmpty else { return }
        for write in admission.removeDeadlocked(with: expiryStatus) { reject(write, .expiryBehind) }
        rejectTimedOutWrites()
    }

    /// How long a write may wait for admission. A node that is stopping does not wait for an election.
    private var admissionTimeout: NodeDuration {
        if hasLeader { return options.maxQueueTime }
        return phase == .running ? options.leaderWait : .zero
    }

    private func rejectTimedOutWrites() {
        let timeout = admissionTimeout
        guard now >= .start + timeout else { return }
        releaseWrites()
        while let write = admission.removeOldest(arrivedBy: now - timeout) {
            reject(write, hasLeader ? admission.overload(write.cost) : .noQuorum)
            // Each rejection may unblock a later write to the same key, which must get its chance first.
            releaseWrites()
        }
    }

    /// Derives the pace from the engine's backlog and the free space. Called per tick, and after each background job.
    func updatePace() {
        let backlog = lanes.engine.backlog
        let space = disk.follow(cost: admission.releasedCost, backlog.isSweeping)
        admission.updatePace(backlog, space: space, now: now)
        if paceLimit == nil { admission.removePaceLimit() }
    }

    /// A follower leaves the pacing of its writes to the leader.
    private var paceLimit: Int? { core.isLeader ? admission.pace.limit(followers: core.paceOfMajority) : nil }

    // MARK: Proposing

    /// Proposes the admitted writes, forwards them to the leader, or redirects their clients. The writes wait while no
    /// leader is known or leadership is being transferred.
    func propose() {
        writes.noteCommitted(through: core.commit)
        releaseWrites()
        var hasReleased: Bool
        repeat {
            proposeAdmitted()
            // A write that is rejected or redirected leaves the window at once, which may let others in.
            hasReleased = releaseWrites()
        } while hasReleased
    }

    private func proposeAdmitted() {
        guard writes.hasAdmitted else { return }
        if core.isLeader, !core.isTransferringLeadership {
            proposeAsLeader()
        } else if !core.isLeader, let leader = leaderHello {
            forwardOrRedirectAdmitted(leaderAddress: leader.apiAddress)
        } else if phase == .running {
            for write in writes.removeAdmitted(expiredAt: now) { reject(write, .noQuorum) }
        } else {
            // A node that is stopping does not wait for a leader.
            for held in writes.takeAdmitted() { reject(held.write, .noQuorum) }
        }
    }

    /// At a follower, forwards each admitted write, keeps it until the link to the leader opens, or rejects it.
    private func forwardOrRedirectAdmitted(leaderAddress: APIAddress) {
        for held in writes.takeAdmitted() {
            let write = held.write
            if let leader = self.leader(for: write.proposal) {
                forward(write, to: leader)
            } else if held.deadline > now, awaitsLeader(write.proposal) {
                writes.admit(write, deadline: held.deadline)
            } else {
                reject(write, rejection(atFollower: write.proposal, leader: leaderAddress))
            }
        }
    }

    /// Whether this leader has applied every entry that may revoke something, including one that it has yet to propose.
    func knowsNewestTokens() -> Bool {
        !awaitsEnforcement && writes.areRevocationsApplied(&core, applied: applied)
    }

    private func proposeAsLeader() {
        guard level >= .oldest, knowsNewestTokens() else {
            // These writes would have waited for the same entries after being proposed, so they get more time.
            let cutoff = now - options.requestWait / 2
            for write in writes.removeAdmitted(expiredAt: cutoff) { reject(write, Self.heldByRevocation) }
            return
        }
        // Since these writes were admitted, the entry that raised the level may have been lost in a leader change.
        if writes.neededLevel > level {
            for write in writes.removeAdmitted(above: level) { reject(write, .notEnabled) }
        }
        let tokens = lanes.engine.stateMachine.tokens
        // The version is 0 until the first command that changes access tokens.
        if tokens.version > 0 {
            for write in writes.removeOutdated(unless: tokens.honors) { reject(write, .tokensChanged) }
        }
        guard writes.hasAdmitted else { return }
        if writes.needsClock(isOutdated: expiry.time.isClockOutdated(in: core.term)) { proposeClockEntry() }
        labelTime(if: writes.mayChangeKeys)
        if tokens.version > 0 { writes.recordAuthors() }
        let hasRenewals = writes.admittedLoad.renewal > 0
        guard writes.propose(to: &core, now: now, deadline: now + options.requestWait) else {
            for held in writes.takeAdmitted() { reject(held.write, .overloaded) }
            return
        }
        if hasRenewals { applier.renewals.examineLog(of: core, applied: applied) }
    }

    // MARK: Applying

    func applyCommitted() {
        if core.isLeader { applier.stages.noteCommitted(through: core.commit) }
        if applier.renewals.hasWork { replyToRenewalsEarly() }
        guard !installation.isReplacing, condition.mayApply else { return }
        if let run = applier.applyAtOnce(&core, &writes) {
            finishApplying(run, duration: .zero)
            serveReads()
        }
        applier.begin(&core, &writes, clock: clock)
    }

    /// Replies to committed renewals whose results are certain, although they are not applied yet (invariant 53).
    private func replyToRenewalsEarly() {
        applier.renewals.startJobs(applied: applied)
        let replied = applier.finishPredicted(in: core, &writes, &status.metrics, &replies)
        if let onEarlyReply { replied.forEach(onEarlyReply) }
    }

    func finishApplying(_ run: AppliedRun, duration: TimeAmount) {
        let first = applied + 1
        condition.noteAppliedEntry()
        expiry.noteApplied(first...run.through)
        history.raiseRecentIndex(to: run.recentIndex)
        applier.finish(run, &core, &writes, &status.metrics, &replies)
        let cost = writes.complete(through: run.through, now: now, &admission.window)
        // A follower's engine does not delay the writes that it forwards.
        admission.window.noteRun(cost: cost, duration: core.isLeader ? duration : .zero)
    }
}
