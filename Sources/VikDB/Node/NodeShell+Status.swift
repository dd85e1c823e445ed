import VikPlatform
import VikService
import VikStorage
import VikWire

/// What the node publishes about itself, for probes, status and metrics.
extension NodeShell {
    /// Publishes the values that can change in every loop iteration.
    func publish() {
        let leader = leaderHello
        catchingUp.noteApplied(applied)
        status.board.update { status in
            status.role =
                switch core.role {
                case .leader: .leader
                case .follower: .follower
                case .candidate, .preCandidate: .candidate
                }
            status.term = core.term
            status.leaderID = leader?.nodeName
            status.leaderAPIAddress = leader?.apiAddress
            status.commitIndex = core.commit
            status.appliedIndex = applied
            status.recentIndex = history.recentIndex
            status.lastIndex = core.lastIndex
            status.forwardedIndex = forwarded.newestVersion
            status.isCatchingUp = !catchingUp.isComplete
            if status.clusterFingerprint == 0, core.clusterID != .zero {
                status.clusterFingerprint = NodeStatus.fingerprint(of: core.clusterID)
            }
        }
    }

    /// Publishes the values that change slowly and cost more to collect. Called after ticks.
    func publishSizes() {
        let engine = lanes.engine.statistics
        let logBytes = lanes.log.bytesOnDisk
        events.remembersKeys(engine)
        let members = memberStatuses
        let trouble = trouble
        let isOnRecord: Bool = isOnRecord
        let endsWatches: Bool = endsWatches
        let tokenMode: TokenMode =
            lanes.engine.stateMachine.tokens.version > 0 ? lanes.engine.stateMachine.tokens.policy.mode : .off
        status.board.update { status in
            status.memtableBytes = engine.memtableBytes
            status.tableCount = engine.tableCount
            status.logBytes = logBytes
            status.members = members
            status.level = level
            status.tokenMode = identity.isReplicated ? tokenMode : nil
            status.history = history.extent ?? provisionalHistoryExtent
            status.maxHistoryBytes = min(lanes.engine.options.history?.maxBytes ?? 0, history.spareBytes)
            status.archive = archive.status(at: now, wallTime: history.wallClock?())
            status.unarchivedTime = archive.unarchivedTime(at: now, wallTime: history.wallClock?())
            status.firstLogIndex = core.baseIndex + 1
            status.incomingSnapshotPercent = installation.percent
            status.isDiskFull = disk.isFull
            status.rejectedFile = disk.rejectedFile
            status.diskStall = diskStall
            status.applyStall = applyStall
            status.isMajorityFull = disk.followersReservePercent != nil
            status.commitStall = commitStall
            status.electionStall = electionStall
            status.trouble = trouble
            status.idempotencyWarnings = events.idempotency.warnings
            status.isOnRecord = isOnRecord
            status.isHalted = condition.isHalted
            status.endsWatches = endsWatches
            status.failure = failure.map { "\($0)" }
        }
        status.metrics.note(engine)
        status.metrics.maxIdempotencyKeys = options.maxIdempotencyKeys
        applier.note(cacheMisses: engine.blockCache.misses, &core, now: now)
        status.metrics.pinnedStates = reads.pinnedViews
        status.metrics.waitingWrites = admission.count + writes.count
        status.metrics.queuedWrites = admission.count
        status.metrics.logWriteDelay = health.log.delay
        status.metrics.applyDelay = health.apply.delay
        status.metrics.laneIdleTimes = health.idleTime
        status.metrics.waitingReads = reads.queue.count
        status.metrics.unappliedEntries = UInt64(core.commit.entries(after: applied))
        status.metrics.logWrittenBytes = lanes.log.writtenBytes
        if lanes.engine.stateMachine.tokens.version > 0 {
            status.metrics.tokens = lanes.engine.stateMachine.tokens.count
            status.metrics.tokenMode = tokenMode
        }
        status.metrics.freeBytes = disk.freeBytes
        status.board.publish(status.metrics)
    }

    private var isOnRecord: Bool {
        guard let committed = core.committedConfiguration, committed.index <= applied else { return false }
        return committed.configuration.member(core.id)?.store == core.store
    }

    /// Whether this node will deliver no further change, unless somebody acts.
    private var endsWatches: Bool {
        failure != nil || condition.endsWatches || standing.isRemoved || ownMove != nil
            || discovery.isShutOut(core, now: now)
    }

    private var diskStall: String? {
        if health.log.isStalled { return "a write to the log has been pending for \(seconds(health.log)) s" }
        guard health.lanes.isStalled else { return nil }
        return "a job of the \(health.slowestLane) lane has made no progress for \(seconds(health.lanes)) s"
    }

    private var applyStall: String? {
        guard health.apply.isStalled else { return nil }
        return "entries committed \(seconds(health.apply)) s ago are not applied yet"
    }

    private var commitStall: String? {
        guard health.commit.isStalled else { return nil }
        return "no pending entry has been committed for \(seconds(health.commit)) s"
    }

    private var electionStall: String? {
        guard health.election.isStalled else { return nil }
        return "no leader has been known for \(seconds(health.election)) s"
    }

    private func seconds(_ watch: StallWatch) -> Int { watch.delay.seconds }

    /// Why this node cannot serve as a full member; nil if it can.
    private var trouble: String? {
        if let failure { return "\(failure)" }
        if let complaint = condition.complaint(applied: applied) { return complaint }
        if core.isRemoved {
            return "this node was removed from the cluster: stop it, or re-add it to make it a member again"
        }
        if let ownMove { return "this node has moved to \(ownMove.address), and must run there" }
        if let obstacle = discovery.obstacle(core, links: links.peers) { return obstacle }
        if core.storeState == .entries, !core.mayVote {
            return "waiting for a majority of the others to record this node's store"
        }
        return nil
    }

    /// The members as this node knows them.
    private var memberStatuses: [MemberStatus] {
        let progress = core.progressOfPeers
        return (core.configuration?.members ?? []).map { member in
            var status = MemberStatus(
                id: member.id, nodeName: member.nodeName,
                address: (member.id == core.id ? ownMove?.address.description : nil) ?? member.address,
                apiAddress: members.apiAddress(of: member.id),
                role: member.role, isLeader: core.leader == member.id)
            if let peer = progress.first(where: { $0.member == member.id }) {
                status.match = peer.match
                status.lag = UInt64(core.lastIndex.entries(after: peer.match))
                status.silence = peer.silence
                if peer.wasHeard { status.sinceLastContact = status.silence }
                status.snapshotPercent = outgoing.percent(for: member.id)
            }
            return status
        }
    }
}
