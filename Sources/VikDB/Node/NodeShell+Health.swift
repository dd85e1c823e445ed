import VikWire

/// The node's health, and the transfer of leadership when a leader is stalled, slow or out of space (invariant 46).
extension NodeShell {
    /// Called once per tick.
    func checkHealth() {
        let committed = max(core.commit, catchingUp.confirmed ?? 0)
        // A full disk also stalls the engine, and is reported on its own.
        let turns = health.tick(
            lanes.monitor, groupAge: core.ageOfPendingWrite ?? .zero,
            isWriteStalled: !disk.isFull && lanes.engine.isStalled, committed: committed, applied: applied, now: now)
        health.observe(
            committed: core.commit, hasPendingEntries: core.leader != nil && core.commit < core.lastIndex, now: now)
        // Followers flush at about the same time, so a slow flush must not make them all decline a transfer.
        let lag = max(applier.stage.lag, health.log.delay)
        core.isBehind = lag >= options.successorLag || health.lanes.isStalled
        core.health.isUnhealthy =
            max(lag, health.lanes.delay) >= options.successorLag || health.wasRecentlyStalled
        events.logStall(turns.log, delay: health.log.delay)
        events.laneStall(turns.lanes, health.slowestLane, delay: health.lanes.delay)
        events.applyStall(turns.apply, delay: health.apply.delay, applied: applied, committed: committed)
    }

    /// Called once per tick. Every write and every expiry depends on the leader's disks, so one job that hangs or
    /// crawls there can stop the cluster.
    func transferLeadershipIfUnhealthy() {
        health.observe(isBottleneck: isBottleneck)
        // The engine of a full disk stalls although nothing hangs, and has its own rule.
        let isStalled = disk.isFull ? health.log.isStalled || health.lanes.isStalled : health.isStalled
        // A declined transfer holds up proposals for the shortest election timeout.
        let pause = 4 * options.raft.electionTimeouts.lowerBound
        guard isStalled || health.isSlowLeader, core.isLeader, !core.isTransferringLeadership,
            now - successors.lastAttempt >= pause
        else { return }
        var successor = transferLeadership { isStalled ? $0.isDiskFull != true : reportsPace($0) }
        // A full disk still serves renewals and deletes, and one that hangs does not.
        if successor == nil, isStalled { successor = transferLeadership { $0.isDiskFull == true } }
        guard successor != nil else { return }
        events.transfersLeadership(isStalled: isStalled, in: core.term)
    }

    /// Whether this leader's engine delays expiry or even small writes, although no healthy voter's would. Under
    /// overload one follower may finish a long merge well before the rest, so a single fast one proves nothing.
    private var isBottleneck: Bool {
        guard core.isLeader, !disk.isFull,
            applier.stage.lag >= options.successorLag || pace.isVeryLow(options)
        else { return false }
        let peers = core.progressOfPeers.filter { canLead($0) && reportsPace($0) }
        let unhealthy = core.progressOfPeers.count { isResponsiveVoter($0) && $0.health.isUnhealthy }
        return peers.count > unhealthy && peers.allSatisfy { WritePace.isAmple(reported: $0.health.pace, options) }
    }

    private func reportsPace(_ peer: RaftCore.PeerProgress) -> Bool {
        members.understands(.healthReports, peer.member) && peer.isDiskFull != true
    }

    /// Transfers leadership to a member that reports free space, if this node leads with a full disk.
    func transferLeadershipIfDiskIsFull() {
        let patience = options.raft.electionTimeouts.upperBound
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

    /// Begins a transfer to a responsive voter that satisfies `condition` and has not reported that it is unhealthy,
    /// and returns it; nil if there is none.
    private func transferLeadership(toOneWhere condition: (RaftCore.PeerProgress) -> Bool) -> MemberID? {
        var candidates = core.progressOfPeers.filter { canLead($0) && condition($0) }
        let knownHealthy = candidates.filter { members.understands(.healthReports, $0.member) }
        if !knownHealthy.isEmpty { candidates = knownHealthy }
        guard !candidates.isEmpty else { return nil }
        return successors.beginAttempt(among: candidates, in: core.term, at: now).first { beginTransfer(to: $0) }
    }

    private func canLead(_ peer: RaftCore.PeerProgress) -> Bool {
        !peer.health.isUnhealthy && !peer.isInstalling && isResponsiveVoter(peer)
    }

    private func isResponsiveVoter(_ peer: RaftCore.PeerProgress) -> Bool {
        peer.silence < options.raft.electionTimeouts.upperBound
            && core.configuration?.member(peer.member)?.role == .voter
    }
}
