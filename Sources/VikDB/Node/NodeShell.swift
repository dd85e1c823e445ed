import Logging
import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Runs one node: feeds inputs to ``RaftCore``, carries out its ``Ready``, applies committed entries and answers
/// clients.
///
/// Confined to the node's loop, synchronous, and without threads of its own: blocking work goes to the ``Executor`` as
/// jobs, and their results return as inputs. So production and the simulator run the same code. ``handle(_:)`` takes
/// any number of inputs; ``pump()`` then acts on all of them at once, which batches proposals, syncs, messages and
/// replies.
///
/// The parts below own their state. This class decides which of them act on an input, and in which order.
package final class NodeShell {
    let identity: NodeIdentity
    let options: NodeOptions
    let lanes: NodeLanes
    unowned let peers: any PeerSender
    let members: MemberDirectory
    let events: NodeEvents
    let clock: () -> MonotonicInstant

    package internal(set) var core: RaftCore { didSet { knownStanding = nil } }
    /// Caches ``standing``, which every request needs.
    private var knownStanding: RaftCore.Standing?
    var now: NodeInstant = .start
    /// The tick of the last input other than a tick or a heartbeat.
    private var activeAt: NodeInstant = .start
    /// Whether a tick has passed since the last ``pump()``.
    private var hasTicked = false
    var phase = Phase.running

    // Requests.
    var admission: WriteAdmission
    var writes = WriteQueue()
    var applier: Applier
    var reads: ReadService
    var backups: BackupService
    var forwarded: ForwardedWrites
    var peerRequests: PeerRequests
    /// Members to which the connection for entries, and for forwarded writes, is open.
    var openLinks: Set<MemberID> = []
    var requests = MembershipRequests()
    var replies = ReplyBatch()
    /// Lets a test check each reply that precedes the application of its entry.
    package var onEarlyReply: ((RenewalPrediction) -> Void)?

    // Time and history.
    var expiry = ExpirySchedule()
    var history: HistoryUpkeep
    var archive = ArchiveMonitor()

    // The cluster.
    var discovery: ClusterDiscovery
    var comparison = HistoryComparison()
    var labelLookups: LabelLookups
    /// Nil unless the cluster has given this node another address, at which it must restart.
    package internal(set) var ownMove: OwnMove?
    /// Whether no key had ever been written to the tables when the node started.
    let startedUnused: Bool
    /// The term in which this leader has proposed that its new cluster enforces tokens.
    var enforcingTerm: Term = 0

    // Snapshots.
    var outgoing: OutgoingSnapshots
    var installation: SnapshotInstallation

    // Disk.
    var disk: DiskSpace
    var upkeep: LogUpkeep
    var background = BackgroundWork()
    var health: HealthMonitor
    package internal(set) var condition: NodeCondition
    var handover: HandoverPolicy
    var checks: CopyChecks

    var status: StatusReporter
    /// Nil for a standalone node, whose elections are a formality.
    var elections: ElectionLog?
    var links: LinkMonitor
    var catchingUp = CatchingUp()

    enum Phase: Equatable {
        case running
        /// Stopping: accepts no new requests, and waits until those in progress end or time out.
        case draining
        /// The log is being closed.
        case closing
        case closed
        case failed(StorageError)

        /// Whether jobs may still be submitted. None may follow the one that closes the log.
        var isLogOpen: Bool { self == .running || self == .draining }
    }

    /// - Parameters:
    ///   - peers: must outlive the shell.
    ///   - seed: for election timeouts and read contexts. Must differ for every start of every node.
    ///   - clock: a monotonic clock, for the ``Timekeeper``.
    ///   - wallClock: the time of day for history; nil to log no times.
    ///   - steadyClock: a clock that also runs while the machine is suspended; nil to use `clock`.
    package init(
        identity: NodeIdentity, options: NodeOptions, opened: OpenedNode, executor: any Executor,
        inbox: any NodeInbox, peers: any PeerSender, board: StatusBoard, logger: Logger, seed: UInt64,
        clock: @escaping () -> MonotonicInstant = { MonotonicClock.now }, wallClock: (() -> UnixTime)? = nil,
        steadyClock: (() -> MonotonicInstant)? = nil
    ) {
        history = HistoryUpkeep(
            wallClock: wallClock, steadyClock: steadyClock ?? clock, replayedThrough: opened.state.lastIndex)
        self.clock = clock
        startedUnused = opened.startedUnused
        var random = SplitMix64(seed: seed)
        self.identity = identity
        self.options = options
        self.peers = peers
        lanes = NodeLanes(log: opened.log, engine: opened.engine, executor: executor, inbox: inbox)
        members = MemberDirectory(identity.member)
        events = NodeEvents(logger, members: members, options: options)
        core = RaftCore(
            id: identity.member.id, store: identity.member.store, options: options.raft, restoring: opened.state,
            seed: random.next())
        discovery = ClusterDiscovery(
            identity, core: &core, newClusterID: ClusterID(using: &random), options: options, events: events)
        labelLookups = LabelLookups(replayEnd: core.commit)
        let firstReadContext = random.next()
        forwarded = ForwardedWrites(firstID: random.next())
        peerRequests = PeerRequests(firstID: random.next())
        admission = WriteAdmission(options, readAheadBytes: opened.engine.options.readAheadBytes)
        applier = Applier(options: options, lanes: lanes)
        outgoing = OutgoingSnapshots(
            options: options, lanes: lanes, events: events, board: board, peers: peers, seed: random.next())
        installation = SnapshotInstallation(options: options, lanes: lanes, events: events)
        disk = DiskSpace(options)
        upkeep = LogUpkeep(opened)
        health = HealthMonitor(options)
        condition = NodeCondition(options)
        handover = HandoverPolicy(options)
        let checkEvents = CheckEvents(logger)
        let ownChecks = OwnChecks(
            opened, identity, cluster: core.presumedClusterID, time: wallClock?() ?? UnixTime(seconds: 0),
            options: options, lanes: lanes, events: checkEvents)
        let suspects = SuspectFiles(opened, identity, lanes: lanes, events: checkEvents)
        checks = CopyChecks(own: ownChecks, suspects: suspects, events: checkEvents)
        status = StatusReporter(board)
        links = LinkMonitor(logger, ownAddress: identity.member.address?.description ?? "")
        if identity.isReplicated { elections = ElectionLog(logger, members: members, options: options) }
        backups = BackupService(options: options, lanes: lanes, events: events, seed: random.next())
        reads = ReadService(
            options: options, lanes: lanes, board: board, firstContext: firstReadContext, seed: random.next())
        limitHistory()
        // Nothing is served yet, so this read delays nobody.
        history.raiseRecentIndex(to: (try? lanes.engine.recentIndex(within: options.recentTime)) ?? 0)
        upkeep.save(usedAddresses: identity.addressChanges.record, on: lanes)
        discovery.bootstrapIfPossible(&core, now: now)
        publish()
        publishSizes()
        publishChecks()
    }

    /// The last entry that the engine has applied.
    package var applied: LogIndex { applier.stage.applied }
    package var checkSummary: CheckSummary { checks.summary }
    package var isClosed: Bool { phase == .closed }
    /// Whether flushes or merges are so far behind that even small writes wait for them.
    package var isPaceVeryLow: Bool { admission.pace.isVeryLow(options) }
    package var isInBackground: Bool { background.isBusy }
    package var failure: StorageError? { if case .failed(let error) = phase { error } else { nil } }

    /// How many ticks may be delivered at once if no input comes first. More than one only while the node is idle.
    package var ticksUntilDue: Int {
        guard now > activeAt + .tick, phase == .running else { return 1 }
        guard !hasPendingWrites, applied == core.lastIndex, outgoing.isEmpty else { return 1 }
        if checks.own.isRunning || comparison.pending != nil || !labelLookups.isEmpty { return 1 }
        if core.isLeader, expiry.time.awaitsExpiry { return 1 }
        return min(core.ticksUntilTimeout, options.maxIdleTime.ticks)
    }

    /// Whether any client's write is waiting for admission or for its reply.
    private var hasPendingWrites: Bool { !admission.isEmpty || writes.count > 0 || forwarded.count > 0 }

    /// The first invariant of admission that does not hold, for tests; nil if all do.
    package func violatedAdmissionInvariant() -> String? { admission.violatedInvariant() }

    /// What the membership allows this node to do for clients.
    var standing: RaftCore.Standing {
        if let knownStanding { return knownStanding }
        let standing = core.standing
        knownStanding = standing
        return standing
    }

    // MARK: Inputs

    package func handle(_ input: NodeInput) {
        if case .failed = phase {
            if case .request(let request) = input { rejectAfterFailure(request) }
            if case .job(.request(let progress)) = input { rejectAfterFailure(progress) }
            return
        }
        switch input {
        case .tick, .peer(.message(.heartbeat, _, _)), .peer(.message(.heartbeatReply, _, _)): break
        default: activeAt = now
        }
        switch input {
        case .tick: tick()
        case .request(let request): handle(request)
        case .peer(let event): handle(event)
        case .job(let result): handle(result)
        case .transferLeadership: _ = beginTransfer()
        case .stop:
            if phase == .running { phase = .draining }
            reads.queue.rejectWatchers(&replies)
        }
    }

    private func handle(_ request: NodeRequest) {
        switch request {
        case .write(let proposal, let caller): admitWrite(proposal, caller)
        case .read(let query, let options, let caller): admitRead(.query(query, caller), options)
        case .backUp(let step, let caller): backUp(step, caller)
        case .abandonBackup(let id): if phase == .running { backups.end(id) }
        case .administer(let request, let forwards, let stamp, let caller):
            administer(request, forwards: forwards, stamp, caller)
        case .report(let subject, let nodeName, let caller): requestReport(subject, of: nodeName, caller)
        }
    }

    private func handle(_ progress: RequestProgress) {
        switch progress {
        case .stateHashed(let hasher, let hash, let caller):
            reads.hashed(hasher, hash, caller, isRunning: phase == .running, &replies)
        case .hashingFailed(let error, let caller): reads.failHashing(with: error, caller, &replies)
        case .backupEnded(let part, let index, let caller):
            backups.end(part.id)
            replies.append(.part(part, index: index), to: caller)
        case .backupFailed(let id, let error, let caller): backups.fail(id, with: error, caller, &replies)
        }
    }

    private func handle(_ event: PeerEvent) {
        switch event {
        case .message(let message, let member, let store): receive(message, from: member, store: store)
        case .peerConnected(let hello, let address, let acknowledged): connected(hello, at: address, acknowledged)
        case .peerAccepted(let hello): accepted(hello)
        case .peerDisconnected(let member):
            members.forgetVersion(of: member)
            core.disconnected(member)
        case .appendsOpened(let member):
            openLinks.insert(member)
            checks.peers.noteConnection(to: member)
            core.setAppends(to: member, areCutOff: false)
        case .appendsCutOff(let member):
            openLinks.remove(member)
            forwarded.abandon(at: member, &replies)
            peerRequests.abandon(at: member, &replies)
            core.setAppends(to: member, areCutOff: true)
        case .appendsTimedOut(let member): core.appendsTimedOut(to: member)
        case .linksChanged(let report):
            discovery.noteFailedDials(in: report)
            links.update(report, at: clock())
            status.board.update { $0.peers = links.peers }
        case .acquainted(let hello): discovery.acquaint(hello, &core, now: now)
        case .addressRejected(let hello): discovery.rejectedAddress(of: hello, &core, now: now)
        case .claimed(let hello): stopIfFoundedByMistake(claimedBy: hello)
        case .addresses(let reply): discovery.note(reply, core)
        case .snapshotConnected(let member): outgoing.connection(to: member, isOpen: true)
        case .snapshotDisconnected(let member): outgoing.connection(to: member, isOpen: false)
        case .unknownToPeer(let hello): discovery.noteUnknown(to: hello)
        case .storeRejected(let hello): discovery.noteStoreRejected(by: hello, now: now)
        case .foundSuccessor(let cause): retire(because: cause)
        case .forwardedWritesEnded(let member, let replies): reply(replies, toForwardedBy: member)
        case .forwardedChangesEnded(let member, let replies): reply(replies, toForwardedBy: member)
        }
    }

    private func handle(_ result: JobResult) {
        switch result {
        case .persisted(let sequence, let duration):
            status.metrics.syncLatency.observe(duration)
            core.persisted(sequence)
            if core.isLeader { applier.stages.noteDurable(through: core.logEnd.durableIndex) }
        case .persistenceRejected(let sequence, let path):
            // The log is unchanged. The entries are written again once there is space.
            core.persistenceRejected(sequence)
            disk.setRejectedSegment(path)
            diskChanged()
        case .logHasRoom:
            disk.setRejectedSegment(nil)
            core.logHasRoom()
            diskChanged()
        case .applied(let run): finishApplying(run, duration: clock() - applier.runStart)
        case .applyFailed(let error): applyingFailed(with: error)
        case .entriesPrefetched(let cause): applier.prefetch.finish(cause)
        case .writePrefetched(let ticket, let work):
            if work.isUnreadable { condition.noteFailedDuty() }
            admission.finishPrefetch(ticket, work)
        case .deadlines(let scan, let term): finish(scan, in: term)
        case .renewalsPredicted(let predictions): applier.renewals.finishJob(predictions)
        case .staleRecords(let scan): expiry.finish(scan, isDiskFull: disk.isFull, now: now)
        case .historyExtent(let extent): history.finishLookup(extent)
        case .recentIndex(let index): history.finishRecentLookup(index)
        case .label(let result, let member): finishLookup(result, for: member)
        case .archiveScan(let scan): archive.finish(scan, now: now, wallTime: history.wallClock?())
        case .fetched(let entries, let member):
            // The log no longer has them, so the member needs a snapshot.
            if entries.isEmpty { core.discard(through: lanes.log.base.index) }
            core.fetched(entries, for: member)
        case .snapshotProgress(let member, let transfer, let progress):
            if case .unreadable = progress { condition.noteFailedDuty() }
            outgoing.progressed(for: member, transfer, progress, core: &core, now: now)
        case .snapshotInstallation(let progress):
            if let installed = installation.progressed(progress, core: &core, now: now) {
                finishInstalling(installed.offer, installed.configuration)
            }
        case .request(let progress): handle(progress)
        case .readFailed(let error): suspect(error)
        case .suspectReread(let findings): finishRereading(findings)
        case .checkStep(let step): finish(step)
        case .checkSaved(let error): checks.own.finishSaving(error)
        case .backgroundDone(let outcome): backgroundEnded(outcome)
        case .freeSpace(let bytes, let files): measured(bytes: bytes, files: files)
        case .failed(let error): fail(error)
        case .closed: phase = .closed
        }
    }

    /// Acts on everything handled since the last call.
    package func pump() {
        if hasTicked { refresh() }
        if comparison.pending != nil || !labelLookups.isEmpty, phase.isLogOpen { continueComparisons() }
        stopIfStoreIsLost()
        switch phase {
        case .running, .draining:
            if core.isLeader { beginTerm() }
            propose()
            if expiry.isStepDue { keepTime() }
            expiry.noteStepTaken()
            followCatchingUp()
            requestReadIndex()
            carryOut(core.takeReady())
            outgoing.pump(&core, now: now)
            installation.replaceIfPossible(&core, isEngineQuiet: !applier.stage.isRunning && !background.isBusy)
            answerRequests()
            applyCommitted()
            // Once the node is stopping, a merge would only delay shutdown.
            if phase == .running, !installation.isReplacing {
                background.startIfDue(on: lanes, probesDisk: disk.rejectedTable != nil, options: options, now: now)
            }
            if phase == .draining { closeWhenDrained() }
        case .closing, .closed, .failed: break
        }
        status.noteRole(core.role)
        // Publish first, so that a client that gets a response also sees its effect in the status.
        publish()
        replies.deliver()
        peers.flush()
        noteLeader()
    }

    /// Updates the index that this node must apply before it counts as caught up.
    private func followCatchingUp() {
        catchingUp.follow(core.leader)
        guard core.isLeader, !catchingUp.isComplete else { return }
        let isCommitInOwnTerm = core.termOfEntry(at: core.commit) == core.term
        catchingUp.lead(committed: core.commit, inOwnTerm: isCommitInOwnTerm)
    }

    /// Requests a read index if reads, watchers or a node that is catching up need one.
    private func requestReadIndex() {
        // A follower learns of a commit from the next append or heartbeat, but watchers should not have to wait for
        // that. Once all entries are durable locally and no more have arrived, they are probably committed.
        let isProbablyCommitted = core.durableIndex == core.lastIndex && core.commit < core.lastIndex
        let awaitsCommit = isProbablyCommitted && isFollowingLeader && reads.queue.awaitsChanges
        reads.queue.askForIndex(of: &core, isDue: catchingUp.needsReadIndex, forCommit: awaitsCommit, now: now)
        catchingUp.needsReadIndex = false
    }

    /// Whether this node knows a leader other than itself.
    var isFollowingLeader: Bool { !core.isLeader && core.leader != nil }

    private func tick() {
        now += .tick
        discovery.tick(&core, now: now)
        core.tick()
        followCondition()
        // A failed read is reported on its own, and not as lag.
        applier.stage.tick(applicable: condition.cannotApply ? applied : core.applicable, at: now)
        checkHealth()
        expiry.tick()
        var pressure = lanes.engine.pressure
        if admission.isPaced { pressure = max(pressure, .slowdown) }
        status.metrics.pressure.tick(pressure, lasting: .tick)
        outgoing.tick(&core, now: now)
        installation.tick(now: now)
        tickAdmission()
        reclaimSpace()
        writes.expire(at: now, &replies)
        reads.expire(at: now, &replies)
        forwarded.follow(core.leader, at: now, options.raft)
        forwarded.expire(at: now, &replies)
        peerRequests.expire(at: now, &replies)
        transferLeadershipToFitterVoter()
        continueCheck()
        hasTicked = true
        if now.isMultiple(of: options.housekeepingInterval), phase.isLogOpen { runHousekeeping() }
    }

    /// Work for which once per tick is often enough, and which need not be repeated for each of several ticks.
    private func refresh() {
        hasTicked = false
        reads.boundViews()
        updatePeers()
        if identity.isReplicated { followAddresses() }
        publishSizes()
    }

    // MARK: Messages

    /// Passes a message to the core, and rejects a member that violates the protocol.
    ///
    /// This node cannot tell whether that member is hostile or damaged, or whether another member is at fault. So it
    /// closes the connection and continues with the others. The one exception is a leader that lacks an entry committed
    /// here, in which case this node stops.
    func receive(_ message: Message, from member: MemberID, store: StoreID) {
        switch message {
        case .forwardedWrite(let write): return receive(write, from: member)
        case .forwardedReply(let reply): return receive(reply, from: member)
        case .peerRequest(let request): return receive(request, from: member)
        case .peerReply(let reply): return receive(reply, from: member, store: store)
        case .labelRequest(let request): return labelLookups.add(request, for: member, now: now)
        case .labelReply(let reply): return receive(reply, from: member)
        default: if holdsForComparison(message, from: member, store: store) { return }
        }
        do throws(PeerViolation) {
            let isForSnapshots = try core.step(message, from: member, store: store)
            // The engine accepts no more work once the log is closing.
            guard isForSnapshots, phase.isLogOpen else { return }
            switch message {
            case .snapshotOffer(let offer): installation.offered(offer, core: &core, disk: disk, now: now)
            case .snapshotChunk(let chunk): try installation.received(chunk, core: &core, disk: disk, now: now)
            case .snapshotEnd(let end): installation.ended(end, core: &core, now: now)
            case .snapshotReply(let reply): try outgoing.answered(by: member, reply, core: &core, now: now)
            default: preconditionFailure("the core returns only snapshot messages to the shell")
            }
        } catch {
            reject(member, error)
            // A majority elected this leader, so a majority has lost entries that are committed here. If this node
            // continued, it would serve data that the leader does not have.
            if case .contradictsCommitted(let index, let leaderTerm) = error {
                core.noteContradiction(at: index, leaderTerm: leaderTerm, leader: member)
            }
        }
    }

    func reject(_ member: MemberID, _ violation: PeerViolation) {
        status.board.count { $0.peerViolations += 1 }
        events.rejects(member, because: violation, term: core.term)
        peers.reject(member, reason: "\(violation.cause)")
    }

    // MARK: Carrying out a Ready

    private func carryOut(_ ready: Ready) {
        for outgoing in ready.messages { peers.send(outgoing.message, to: outgoing.to) }
        if let group = ready.persist { persist(group) }
        for fetch in ready.fetches { submit(fetch) }
        if let read = ready.confirmedRead {
            catchingUp.confirm(read.index)
            if let violation = reads.queue.confirm(read, at: now), let leader = core.leader {
                reject(leader, violation)
            }
        }
        if ready.lostLeadership {
            // The next leader may or may not commit the rest.
            writes.abandonProposed(after: core.commit, .leadershipLost, &replies)
            writes.forgetUnapplied()
            applier.stages.removeAll()
            abandonRequests()
        }
        for member in ready.snapshotsNeeded { outgoing.start(to: member, core: &core, now: now) }
        for verdict in ready.verdicts { events.distrusts(verdict.member, because: verdict.finding) }
        serveReads()
        answerJoins()
    }

    private func persist(_ group: PersistGroup) {
        status.noteGroup(entries: group.entries.count)
        applier.prefetch.begin(logged: group.entries)
        lanes.run(.log) { [log = lanes.log] () throws(StorageError) in
            let start = MonotonicClock.now
            // The hard state goes first: no entry on disk may be of a later term.
            if let state = group.hardState { try log.save(state) }
            if !group.entries.isEmpty {
                do throws(StorageError) {
                    try log.append(group.entries)
                } catch .full(let path) {
                    return .job(.persistenceRejected(sequence: group.sequence, path: path))
                }
                try log.sync()
            }
            return .job(.persisted(sequence: group.sequence, duration: MonotonicClock.now - start))
        }
    }

    private func submit(_ fetch: FetchRequest) {
        lanes.run(.fetch) { [log = lanes.log] () throws(StorageError) in
            let entries = try log.read(from: fetch.from, through: fetch.through, maxBytes: fetch.maxBytes)
            return .job(.fetched(entries, for: fetch.member))
        }
    }

    /// Logs elections, and forgets earlier rejections by peers once this node follows a new leader.
    private func noteLeader() {
        let isLeaderNamed: Bool = hasLeader
        if status.isNewLeader(core.leader, isKnown: isLeaderNamed) { discovery.noteNewLeader() }
        guard elections?.isDue(term: core.term, leader: core.leader, now: now) == true else { return }
        let state = ElectionLog.State(
            role: core.role, term: core.term, leader: core.leader, isTransferring: core.isTransferringLeadership,
            isMember: core.storeState == .entries && !core.isRemoved)
        elections?.observe(state, isLeaderNamed: isLeaderNamed, peers: links.peers, now: now) {
            if core.configuration?.member(identity.member.id)?.role != .voter {
                return "this node is no longer a voter"
            }
            if core.isYielding { return "its entries do not reach a majority, although heartbeats do; check the MTU" }
            return core.isDiskStalled ? "its disk is full or stalled" : "a majority has stopped responding"
        }
    }

    // MARK: Shutdown

    /// A node must neither vote nor serve after a ``StoreLoss``.
    private func stopIfStoreIsLost() {
        guard let loss = core.storeLoss, phase.isLogOpen else { return }
        fail(.rolledBack(path: upkeep.logDirectory, reason: StoreTexts.loss(loss, members)))
    }

    func fail(_ error: StorageError) {
        phase = .failed(error)
        events.failed(error)
        abandonEverything()
        publishSizes()
    }

    private func closeWhenDrained() {
        guard !hasPendingWrites, reads.queue.count == 0 else { return }
        let isEngineBusy = applier.stage.isRunning || background.isBusy || installation.isReplacingTables
        guard !isEngineBusy else { return }
        phase = .closing
        let state = core.hardState
        lanes.run(.log) { [log = lanes.log] () throws(StorageError) in
            try log.saveIfThereIsRoom(state)
            try log.close()
            return .job(.closed)
        }
    }
}
