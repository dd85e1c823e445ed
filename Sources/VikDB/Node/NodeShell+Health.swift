import VikPlatform
import VikStorage
import VikWire

/// The node's health, and the transfer of leadership when a leader is stalled, slow or out of space (invariant 46).
extension NodeShell {
    /// Called once per tick.
    func checkHealth() {
        // A failed read is reported on its own.
        let committed = condition.cannotApply ? applied : max(core.commit, catchingUp.confirmed ?? 0)
        // A full disk also stalls the engine, and is reported on its own.
        let turns = health.tick(
            lanes.monitor, groupAge: core.ageOfPendingWrite ?? .zero,
            isWriteStalled: !disk.isFull && lanes.engine.isStalled, committed: committed, applied: applied, now: now)
        health.observe(
            committed: core.commit, hasPendingEntries: core.leader != nil && core.commit < core.lastIndex, now: now)
        health.observe(hasLeader: core.leader != nil, now: now)
        // Followers flush at about the same time, so a slow flush must not make them all decline a transfer.
        let lag = max(applier.stage.lag, health.log.delay)
        core.isBehind = lag >= options.successorLag || health.lanes.isStalled || !condition.mayLead
        let longestDelay = max(lag, health.lanes.delay)
        core.health.isUnhealthy =
            longestDelay >= options.successorLag || health.wasRecentlyStalled || !condition.mayLead
        events.logStall(turns.log, delay: health.log.delay)
        events.laneStall(turns.lanes, health.slowestLane, delay: health.lanes.delay)
        events.applyStall(turns.apply, delay: health.apply.delay, applied: applied, committed: committed)
    }

    /// Called once per tick. Every write and every expiry depends on the leader's disks, so it hands over to the
    /// voters with the best ``Fitness``, if that is better than its own.
    func transferLeadershipToFitterVoter() {
        handover.observe(core, isDiskFull: disk.isFull, isEngineBottleneck: isBottleneck)
        guard core.isLeader, !core.isTransferringLeadership else { return }
        // The engine of a full disk stalls although nothing hangs.
        let isStalled = !condition.mayLead || (disk.isFull ? health.isDiskStalled : health.isStalled)
        guard let weakness = handover.reasonForAttempt(isStalled: isStalled, at: now) else { return }
        let peers = core.progressOfPeers
        guard let best = peers.map(fitness).max(), best > weakness.fitness else { return }
        let fittest = peers.filter { fitness(of: $0) == best }
        for successor in handover.beginAttempt(among: fittest, in: core.term, at: now) {
            let hasBegun = beginTransfer(to: successor)
            if hasBegun { return events.transfersLeadership(to: successor, because: weakness, in: core.term) }
        }
    }

    /// Whether any voter but `member` is known to apply entries, so that writes can go on without it. One with a
    /// damaged file may halt at the next write, so it is no substitute for an intact one.
    func hasWorkingVoter(besides member: MemberID) -> Bool {
        // A peer counts as healthy until its first report, which also says whether its disk is full.
        var working: [MemberID] = core.progressOfPeers.filter { $0.isDiskFull != nil && fitness(of: $0) > .stalled }
            .map(\.member)
        if condition.mayLead { working.append(core.id) }
        let intact: [MemberID] = working.filter { !hasDamagedData($0) }
        return (intact.isEmpty ? working : intact).contains { $0 != member }
    }

    private func fitness(of peer: RaftCore.PeerProgress) -> Fitness {
        guard isResponsiveVoter(peer), !peer.health.isUnhealthy, !peer.isInstalling else { return .stalled }
        return peer.isDiskFull == false ? .healthy : .mayBeFull
    }

    /// Whether this leader's engine delays expiry or even small writes, although no healthy voter's would. Under
    /// overload one follower may finish a long merge well before the rest, so a single fast one proves nothing.
    private var isBottleneck: Bool {
        guard core.isLeader, !disk.isFull else { return false }
        let isEngineSlow = applier.stage.lag >= options.successorLag || admission.pace.isVeryLow(options)
        guard isEngineSlow else { return false }
        let peers = core.progressOfPeers
        let healthy = peers.filter { fitness(of: $0) == .healthy }
        let unhealthyCount = peers.count { isResponsiveVoter($0) && $0.health.isUnhealthy }
        guard healthy.count > unhealthyCount else { return false }
        return healthy.allSatisfy { WritePace.isAmple(reported: $0.health.pace, options) }
    }

    private func isResponsiveVoter(_ peer: RaftCore.PeerProgress) -> Bool {
        peer.silence < options.raft.electionTimeouts.upperBound
            && core.configuration?.member(peer.member)?.role == .voter
    }
}
