import NIOCore
import VikWire

/// Client reads and writes, from admission to response. Every request gets exactly one reply.
extension NodeShell {
    static let stopping = "the node is stopping"
    private static let removed = "this node was removed from the cluster"

    // MARK: Writes

    func admitWrite(_ proposal: Proposal, _ caller: Caller) {
        // A forwarded write needs no room in this node's log or engine.
        let isForwarded = leader(for: proposal) != nil
        if let refusal = isForwarded ? refusalOfForwarding(proposal) : refusalOfWrite(proposal) {
            if proposal.renewsLeases { time.interrupt() }
            return replies.append(.notApplied(refusal), to: caller)
        }
        guard !throttles(proposal, caller) else { return }
        writes.admit(proposal, caller, deadline: now + UInt64(options.leaderWaitTicks))
    }

    func refusalOfWrite(_ proposal: Proposal) -> Refusal? {
        if phase != .running { return .notReady(Self.stopping) }
        if core.isRemoved { return .notReady(Self.removed) }
        if !core.isLeader, let leader = leaderHello, !awaitsLeader(proposal) {
            return refusal(atFollower: proposal, leader: leader.apiAddress)
        }
        // Until its log has a configuration, a node does not know the level.
        if core.configuration != nil, !level.allows(proposal) { return .notEnabled }
        if disk.isFull, !(proposal.needsNoSpace && disk.hasRoomForDeletes(isEngineStalled: lanes.engine.isStalled)) {
            return .diskFull
        }
        if writes.count >= options.maxWaitingWrites
            || writes.admittedBytes + core.unsettledBytes >= options.raft.maxUncommittedBytes
            || core.applicable > applied + options.maxUnappliedEntries
            || isApplyingLate(for: proposal.kind)
        {
            return .overloaded
        }
        if isEngineBehind { return .engineBehind }
        return nil
    }

    /// Why a follower can do nothing with a write. Once it has caught up, it knows the level as well as the leader.
    private func refusal(atFollower proposal: Proposal, leader: APIAddress) -> Refusal {
        catchingUp.isOver && !level.allows(proposal) ? .notEnabled : .notLeader(leader: leader)
    }

    /// Whether the apply lag is too high to admit another entry of this kind. A few requests can cause a lot of work,
    /// which only shows when they are applied.
    private func isApplyingLate(for kind: EntryKind) -> Bool {
        let half = UInt64(options.requestWaitTicks / 2)
        let most = kind.readsState ? min(half, options.transactionLagTicks) : half
        guard core.applicable > applied, apply.ticksBehind >= most else { return false }
        // While merges are behind, applying is throttled on purpose, and admission is limited by bytes instead.
        return lanes.engine.pressure == .none
    }

    /// Whether the engine is so far behind that a write would probably time out before it is applied.
    private var isEngineBehind: Bool {
        switch lanes.engine.pressure {
        case .none: false
        case .slowdown: writes.bytes >= apply.slowedBytesPerTick * (options.requestWaitTicks / 2)
        case .stall: true
        }
    }

    /// Proposes the admitted writes, forwards them to the leader, or redirects their clients. The writes wait while no
    /// leader is known or leadership is being transferred.
    func propose() {
        guard writes.hasAdmitted else { return }
        if core.isLeader, !core.isTransferringLeadership {
            // Since these writes were admitted, the entry that raised the level may have been lost in a leader change.
            if writes.neededLevel > level { writes.lower(to: level, &replies) }
            if writes.neededLevel >= .lifetimes { proposeClockEntry() }
            writes.propose(to: &core, deadline: now + UInt64(options.requestWaitTicks), &replies)
        } else if !core.isLeader, let leader = leaderHello {
            for write in writes.takeAdmitted() {
                if let leader = self.leader(for: write.proposal) {
                    forward(write.proposal, to: leader, write.caller)
                } else if write.deadline > now, awaitsLeader(write.proposal) {
                    writes.admit(write.proposal, write.caller, deadline: write.deadline)
                } else {
                    replies.append(
                        .notApplied(refusal(atFollower: write.proposal, leader: leader.apiAddress)), to: write.caller)
                }
            }
        } else {
            writes.refuseAdmitted(.noQuorum, expiredAt: phase == .running ? now : nil, &replies)
        }
    }

    // MARK: Applying

    func applyCommitted() {
        if core.isLeader { stages.noteCommitted(through: core.commit) }
        let pressure = lanes.engine.pressure
        guard !installation.isReplacing,
            let run = apply.begin(applicable: core.applicable, under: pressure, options)
        else { return }
        let cached = core.cachedEntries(
            from: run.first, through: run.last, maxBytes: run.maxBytes, maxCount: options.maxApplyEntries)
        let along = writes.reads(through: run.last)
        if let cached, pressure == .none, applyAtOnce(cached) { return }
        lanes.run(.apply) { [log = lanes.log, engine = lanes.engine] () throws(StorageError) in
            let entries =
                if let cached { cached } else {
                    try log.read(from: run.first, through: run.last, maxBytes: run.maxBytes)
                }
            return .applied(AppliedRun(entries, try engine.apply(entries, reading: along)))
        }
    }

    /// Applies entries on this thread, and responds to the requests that were waiting for them.
    ///
    /// - Returns: false if that might take longer than microseconds.
    private func applyAtOnce(_ entries: [Entry]) -> Bool {
        guard entries.last?.index == core.applicable, let operations = operationsIfFew(in: entries) else {
            return false
        }
        do throws(StorageError) {
            guard let results = try lanes.engine.applyAtOnce(entries, operations: operations) else { return false }
            finishApplying(AppliedRun(entries, results))
            serveReads()
        } catch {
            fail(error)
        }
        return true
    }

    /// Returns nil if there are too many operations or bytes, or if any entry reads state.
    private func operationsIfFew(in entries: [Entry]) -> Int? {
        guard entries.count <= options.maxDirectOperations else { return nil }
        var (operations, bytes) = (0, 0)
        for entry in entries {
            guard !entry.kind.readsState else { return nil }
            let payload = entry.payload
            let announced: UInt32? = entry.kind == .command ? payload.getInteger(at: payload.readerIndex) : nil
            operations += Int(announced ?? 1)
            bytes += entry.bytes.readableBytes
        }
        return operations <= options.maxDirectOperations && bytes <= options.maxDirectBytes ? operations : nil
    }

    func finishApplying(_ run: AppliedRun) {
        let first = applied + 1
        apply.end(run)
        // A backlog is worked off without waiting for ticks.
        if first...applied ~= self.time.pendingEntry || first...applied ~= cleanup.pendingEntry { isTimeDue = true }
        let time = MonotonicClock.nanoseconds
        while let write = writes.popApplied(through: applied) {
            // The entry at this index may be another leader's.
            guard core.termOfEntry(at: write.index) == write.term, let result = run.results[Int(write.index - first)]
            else {
                replies.append(.unknown(.leadershipLost), to: write.caller)
                continue
            }
            let slow = note(write, appliedAt: time)
            if case .decided(let decision, _) = result {
                if decision.firstRun == 0 {
                    status.metrics.transactions[decision.outcome, default: 0] += 1
                } else {
                    status.metrics.repeatedTransactions += 1
                }
            }
            replies.append(
                .written(version: write.index, result: result), stages: slow, to: write.caller)
        }
        stages.forget(through: applied)
    }

    /// Records the stage timings of an applied write.
    ///
    /// - Returns: the timings, if the write was slow enough to report them to its caller.
    private func note(_ write: PendingWrites.Pending, appliedAt now: UInt64) -> WriteStages? {
        let (durable, committed) = stages.times(of: write.index, from: write.since, to: now)
        status.metrics.commitLatency.observe(now - write.since)
        status.metrics.queueTime.observe(write.since - write.admitted)
        status.metrics.logTime.observe(durable - write.since)
        status.metrics.replicationTime.observe(committed - durable)
        status.metrics.applyTime.observe(now - committed)
        guard now - write.admitted >= options.slowNanoseconds else { return nil }
        return WriteStages(
            queue: write.since - write.admitted, log: durable - write.since, replicate: committed - durable,
            apply: now - committed)
    }

    // MARK: Reads

    func admitRead(_ query: Query, _ options: ReadOptions, _ caller: Caller) {
        let refusal: Refusal? =
            if phase != .running {
                .notReady(Self.stopping)
            } else if !core.mayServeReads {
                .notReady(core.isRemoved ? Self.removed : "the node has not joined the cluster yet")
            } else if reads.count >= self.options.maxWaitingReads {
                .overloaded
            } else {
                nil
            }
        // Later steps of a stream bypass the read queue.
        if case .stream(let step) = query, !step.begins, phase == .running {
            return stream(step, caller)
        }
        if let refusal { return replies.append(.notAnswered(refusal), to: caller) }
        let read = PendingReads.Pending(
            query: query, minIndex: options.minIndex, since: MonotonicClock.nanoseconds,
            deadline: now + UInt64(self.options.requestWaitTicks), caller: caller)
        switch options.consistency {
        case .linearizable: reads.append(read)
        case .stale where read.minIndex > applied: reads.appendStale(read)
        case .stale: submit([read])
        }
    }

    func serveReads() {
        for job in reads.takeServable(applied: applied, maxReads: options.maxReadsPerJob) { submit(job) }
    }

    private func submit(_ batch: [PendingReads.Pending]) {
        // Each of these has a job of its own.
        switch batch.first?.query {
        case .stateHash: return startHashing(for: batch[0])
        case .stream(let step): return stream(step, batch[0].caller)
        default: break
        }
        lanes.run(.read) { [lanes, pins, listings, now, board = status.board] () throws(StorageError) in
            let view = lanes.engine.view()
            var replies = ReplyBatch()
            for read in batch {
                do throws(StorageError) {
                    switch read.query {
                    case .pinned(let pin, let range):
                        replies.append(try pins.answer(pin, range, lanes.engine, now: now), to: read.caller)
                        continue
                    case .listing(let query):
                        replies.append(try listings.page(query, current: view, now: now), to: read.caller)
                        continue
                    case .changes(let index, let maxBytes):
                        let batch =
                            if let index { try lanes.changes(after: index, maxBytes: maxBytes) } else {
                                ChangeBatch(through: view.index)
                            }
                        replies.append(.answered(.changes(batch), index: view.index), to: read.caller)
                        continue
                    case .get, .range, .stateHash, .stream, .decide, .lease, .leases: break
                    }
                    let result = try view.execute(read.query)
                    replies.append(.answered(result, index: view.index), to: read.caller)
                } catch {
                    replies.append(.notAnswered(.failed("\(error)")), to: read.caller)
                    lanes.post(.failed(error))
                }
            }
            // Watchers wait for other clients' writes, so they do not count towards read latency.
            board.observeReads(since: batch.lazy.filter { !$0.query.isForChanges }.map(\.since))
            replies.deliver()
            return nil
        }
    }

    // MARK: Hashing the state

    /// Bytes that one job hashes, so that other jobs of the snapshot lane get their turn.
    private static let hashedBytes = 4 << 20

    /// Hashing reads the whole state. It runs in pieces, and for one request at a time, so that neither snapshots nor a
    /// stop wait for it.
    private func startHashing(for read: PendingReads.Pending) {
        guard !reads.isHashing else {
            return replies.append(.notAnswered(.overloaded), to: read.caller)
        }
        reads.isHashing = true
        hash(lanes.engine.stateHasher(), read.caller)
    }

    private func hash(_ hasher: StateHasher, _ caller: Caller) {
        lanes.run(.snapshot) { () throws(StorageError) in
            do throws(StorageError) {
                return .stateHashed(hasher, try hasher.next(targetBytes: Self.hashedBytes), caller)
            } catch {
                caller.deliver(.notAnswered(.failed("\(error)")))
                throw error
            }
        }
    }

    func stateHashed(_ hasher: StateHasher, _ hash: UInt64?, _ caller: Caller) {
        if hash == nil, phase == .running { return self.hash(hasher, caller) }
        reads.isHashing = false
        let outcome: Reply.Outcome =
            if let hash { .answered(.stateHash(hash), index: hasher.index) } else {
                .notAnswered(.notReady(Self.stopping))
            }
        replies.append(outcome, to: caller)
    }

    // MARK: Streamed responses

    private func stream(_ step: StreamStep, _ caller: Caller) {
        let id: UInt64
        let stream: BackupStream
        switch step {
        case .begin(.backup(let isStale)):
            let reader = lanes.engine.snapshotReader()
            guard !backups.isUnderWay else {
                return replies.append(.notAnswered(.backupUnderWay), to: caller)
            }
            guard let term = core.termOfEntry(at: reader.index), term > 0 else {
                return replies.append(.notAnswered(.notReady("it has no state yet")), to: caller)
            }
            id = backups.makeID()
            let header = BackupHeader(
                clusterID: core.clusterID, time: WallClock.seconds, isStale: isStale)
            stream = BackupStream(
                reader, header, term: term, transfer: id, chunkBytes: options.snapshotChunkBytes)
            backups.begin(stream, id: id, now: now)
            events.beginsBackup(at: stream.index)
        case .next(let next):
            guard let known = backups.use(next, now: now) else {
                return replies.append(.notAnswered(.gone), to: caller)
            }
            (id, stream) = (next, known)
        case .abandon(let abandoned):
            release(backups.end(abandoned))
            return replies.append(.notAnswered(.gone), to: caller)
        }
        lanes.run(.snapshot) { () throws(StorageError) in
            do throws(StorageError) {
                let (bytes, isLast) = try stream.next()
                let part = StreamPart(id: id, bytes: bytes, isLast: isLast)
                if isLast { return .backupEnded(part, index: stream.index, caller) }
                caller.deliver(.answered(.part(part), index: stream.index))
                return nil
            } catch {
                caller.deliver(.notAnswered(.failed("\(error)")))
                throw error
            }
        }
    }

    /// Sends the last part only after the backup has ended, because the client may request another one immediately.
    func endBackup(with part: StreamPart, at index: LogIndex, _ caller: Caller) {
        release(backups.end(part.id))
        replies.append(.answered(.part(part), index: index), to: caller)
    }

    func release(_ stream: BackupStream?) {
        guard let stream else { return }
        lanes.run(.snapshot) {
            withExtendedLifetime(stream) {}
            return nil
        }
    }

    // MARK: Shutdown

    /// Responds to all pending requests, because the node is stopping or has failed.
    package func abandonEverything() {
        let refusal = failure.map { Refusal.failed("\($0)") } ?? .notReady(Self.stopping)
        writes.abandonProposed(after: 0, .stopping, &replies)
        forwarded.abandonAll(&replies)
        questions.abandonAll(&replies)
        while let write = throttle.popExpired(at: .max) { replies.append(.notApplied(refusal), to: write.caller) }
        writes.refuseAdmitted(refusal, &replies)
        reads.refuseAll(refusal, &replies)
        _ = requests.answer(&replies) { _ in .unknown(.stopping) }
    }

    func refuseAfterFailure(_ input: NodeInput) {
        let refusal = Refusal.failed(failure.map { "\($0)" } ?? "the node stopped")
        switch input {
        case .write(_, let caller): replies.append(.notApplied(refusal), to: caller)
        case .read(_, _, let caller): replies.append(.notAnswered(refusal), to: caller)
        case .stateHashed(_, _, let caller), .backupEnded(_, index: _, let caller):
            replies.append(.notAnswered(refusal), to: caller)
        case .administer(_, _, let caller), .ask(_, _, let caller):
            replies.append(.notAdministered(.notReady("the node has failed")), to: caller)
        default: break
        }
    }
}

extension Proposal {
    /// Whether this is a single key or range delete, which eventually frees space, or lease upkeep, without which keys
    /// would be lost.
    fileprivate var needsNoSpace: Bool {
        switch kind {
        case .command:
            return payload.getInteger(at: payload.readerIndex, as: UInt32.self) == 1
                && payload.getInteger(at: payload.readerIndex + Command.headerBytes, as: UInt8.self)
                    == Command.deleteKind
        case .transaction:
            guard let transaction = try? Transaction(from: payload), transaction.otherwise.isEmpty,
                transaction.then.count == 1
            else { return false }
            if case .put = transaction.then[0] { return false }
            return true
        case .lease:
            if case .grant = try? LeaseCommand(from: payload) { return false }
            return true
        case .clock, .cleanup: return true
        case .noOp, .configuration: return false
        }
    }
}
