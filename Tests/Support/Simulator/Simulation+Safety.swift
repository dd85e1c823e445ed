import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// The checks that run after every step of a node, on every message and on every restart.
extension Simulation {
    // MARK: Messages

    /// Records what a message implies about the sender's disk (invariant 1).
    func noteClaims(of message: Message, by process: SimulatedProcess, to receiver: MemberID) {
        let node = process.node
        switch message {
        case .voteRequest(let request) where !request.isPreVote:
            check { () throws(Violation) in try oracle.voted(node.store, for: node.member, in: request.term) }
            node.claims.claim(vote: node.member, in: request.term)
        case .voteReply(let reply) where reply.isGranted && !reply.isPreVote:
            check { () throws(Violation) in try oracle.voted(node.store, for: receiver, in: reply.term) }
            node.claims.claim(vote: receiver, in: reply.term)
        case .voteReply(let reply) where reply.isPreVote:
            if !reply.isGranted { coverage[.preVoteRejected] += 1 }
        case .voteReply(let reply):
            coverage[.voteRejected] += 1
            node.claims.claim(term: reply.term)
        case .appendReply(let reply):
            node.claims.claim(term: reply.term)
            switch reply.outcome {
            case .matched(let index): noteAcknowledgement(of: index, in: reply.term, by: node)
            case .rejected: coverage[.appendRejected] += 1
            }
        case .snapshotReply(let reply):
            node.claims.claim(term: reply.term)
            if case .installed(let index) = reply.outcome {
                noteAcknowledgement(of: index, in: reply.term, by: node)
            }
        case .append, .heartbeat, .heartbeatReply: node.claims.claim(term: message.term)
        case .voteRequest, .readIndexRequest, .readIndexReply, .snapshotOffer, .snapshotChunk, .snapshotEnd,
            .timeoutNow, .storeVerdict, .forwardedReply, .peerReply, .labelRequest:
            break
        case .labelReply(let reply): if reply.label != nil { coverage[.labelsCompared] += 1 }
        case .forwardedWrite: coverage[.writesForwarded] += 1
        case .peerRequest(let request): if case .change = request.subject { coverage[.changesForwarded] += 1 }
        }
    }

    private func noteAcknowledgement(of index: LogIndex, in term: Term, by node: SimulatedNode) {
        if node.rollback?.knownInTerm == term {
            fail("\(node.nodeName) got entries from a leader that knows what its store has lost")
        }
        node.claims.durable = max(node.claims.durable, index)
        let known = oracle.acknowledged[node.store]?[term] ?? 0
        oracle.acknowledged[node.store, default: [:]][term] = max(known, index)
    }

    // MARK: Steps

    func observe(_ process: SimulatedProcess) {
        guard !isUnchecked else { return }
        let core = process.shell.core
        defer { process.seenConfiguration = core.configuration }
        check { () throws(Violation) in
            let violated = core.violatedInvariant() ?? process.shell.violatedAdmissionInvariant()
            if let formula = violated ?? process.engine.violatedHistoryInvariant() {
                throw Violation("\(process.node.nodeName): \(formula) does not hold")
            }
            try observeProgress(process, core)
            try observeLog(process, core)
            try observeCommit(process, core)
            if core.isLeader, try oracle.leads(core) { coverage[.elections] += 1 }
        }
        if process.wasLeader, !core.isLeader { coverage[.leaderSteppedDown] += 1 }
        process.ledBefore = process.wasLeader
        process.wasLeader = core.isLeader
        noteCatchingUp(of: process.node, core)
        noteTrust(in: process.node, core)
        observeChecks(of: process)
    }

    private func noteTrust(in node: SimulatedNode, _ core: borrowing RaftCore) {
        guard !node.isTrusted, node.rollback == nil, core.storeState == .entries, core.mayVote,
            oracle.configuration?.member(node.member)?.store == node.store
        else { return }
        node.isTrusted = true
        if node.hasLostDisk { coverage[.readmissions] += 1 }
        node.hasLostDisk = false
    }

    private func observeProgress(_ process: SimulatedProcess, _ core: borrowing RaftCore) throws(Violation) {
        let nodeName = process.node.nodeName
        let applied = process.engine.appliedIndex
        guard core.term >= process.seenTerm, core.commit >= process.seenCommit, applied >= process.seenApplied else {
            throw Violation("\(nodeName): term, commit or applied index went back")
        }
        // A snapshot replaces the engine's state before it replaces the log.
        guard applied <= core.commit || core.isInstalling, core.commit <= core.lastIndex,
            process.shell.applied <= applied
        else {
            throw Violation(
                "\(nodeName): applied \(process.shell.applied) <= \(applied) <= commit \(core.commit) <= last "
                    + "\(core.lastIndex) does not hold")
        }
        process.seenTerm = core.term
        process.seenApplied = applied
    }

    private func observeLog(_ process: SimulatedProcess, _ core: borrowing RaftCore) throws(Violation) {
        if core.baseIndex != process.shadow.base { try observeBase(process, core) }
        let last = core.lastIndex
        if last == process.shadow.last, core.termOfEntry(at: last) == process.shadow.term(at: last) { return }
        var agreed = min(last, process.shadow.last)
        while agreed > process.shadow.base, core.termOfEntry(at: agreed) != process.shadow.term(at: agreed) {
            agreed -= 1
        }
        if agreed < process.shadow.last {
            coverage[.logTruncated] += 1
            if agreed < process.seenCommit {
                throw Violation("\(process.node.nodeName) truncates committed entries after \(agreed)")
            }
            process.node.claims.durable = min(process.node.claims.durable, agreed)
            process.shadow.truncate(after: agreed)
        }
        guard agreed < last else { return }
        guard
            let entries = core.cachedEntries(from: agreed + 1, through: last, maxBytes: .max, maxCount: .max),
            entries.count == Int(last - agreed)
        else { throw Violation("\(process.node.nodeName) does not hold entries that it has just appended") }
        for entry in entries {
            try oracle.contains(entry, after: process.shadow.term(at: entry.index - 1)!, at: now)
            process.shadow.append(entry.term)
        }
    }

    /// The start of the log has advanced: the log was compacted or replaced by a snapshot.
    private func observeBase(_ process: SimulatedProcess, _ core: borrowing RaftCore) throws(Violation) {
        let base = core.baseIndex
        let node = process.node
        guard base > process.shadow.base, let term = core.termOfEntry(at: base), base <= core.commit else {
            throw Violation("\(node.nodeName)'s log begins after \(base), which is not committed")
        }
        if let entry = oracle.committedEntry(at: base), entry.term != term {
            throw Violation(
                "\(node.nodeName)'s log begins after \(base) of term \(term), committed is term \(entry.term)")
        }
        if process.shadow.term(at: base) == term {
            coverage[.logCompacted] += 1
            guard base <= process.engine.flushed.index else {
                throw Violation("\(node.nodeName) compacts entries up to \(base), its tables end before")
            }
        } else {
            coverage[.snapshotsInstalled] += 1
            if process.shadow.last > process.seenCommit { coverage[.conflictReplaced] += 1 }
            // The entries after the log's commit index are gone. They were not committed, which observeCommit verifies.
            node.claims.durable = base
        }
        process.shadow.begin(after: base, term)
    }

    private func observeCommit(_ process: SimulatedProcess, _ core: borrowing RaftCore) throws(Violation) {
        guard core.commit > process.seenCommit else { return }
        var isNew = false
        // A snapshot's contents were committed before it was sent.
        guard core.baseIndex <= oracle.committedIndex else {
            throw Violation("\(process.node.nodeName) has a snapshot through \(core.baseIndex), which nobody committed")
        }
        for index in max(process.seenCommit, core.baseIndex) + 1..<core.commit + 1 {
            guard try oracle.commits(index, term: core.termOfEntry(at: index), by: core.id, at: now) else { continue }
            isNew = true
            for (_, cause) in oracle.model.ends[index] ?? [] {
                coverage[cause == .expired ? .keysExpired : .keysEndedWithLease] += 1
            }
        }
        process.seenCommit = core.commit
        guard isNew else { return }
        let entry = oracle.committed.last!
        // Every acknowledgement in the entry's term went to this leader, so it refers to this very entry. A membership
        // change may have been proposed in the same turn, after the commit.
        let before = process.seenConfiguration
        func claimsEntry(_ member: MemberID) -> Bool {
            member == core.id ? core.applicable >= entry.index : hasAcknowledged(entry, member)
        }
        var holders = 0
        for configuration in [core.configuration, before].compactMap({ $0 }) {
            let quorum = configuration.voterCount / 2 + 1
            holders = configuration.voters.count { claimsEntry($0.id) }
            guard holders >= quorum else { continue }
            // Machines taken from a former cluster have different disks now.
            if chance(5), !process.node.isFormer {
                try lookUpOnDisks(entry, of: voters(of: configuration).nodes, quorum, claimsEntry)
            }
            return
        }
        throw Violation("entry \(entry.index) is committed, but only \(holders) nodes said that it is durable")
    }

    /// Whether the store on record for a member acknowledged `entry`. The store may have been lost since; until it is
    /// replaced, the other members need each other's votes to elect a leader.
    private func hasAcknowledged(_ entry: Entry, _ member: MemberID) -> Bool {
        guard let store = oracle.configuration?.member(member)?.store ?? node(member)?.store else { return false }
        return oracle.acknowledged[store]?[entry.term] ?? 0 >= entry.index
    }

    /// A committed entry survives a power loss of all nodes at this very moment.
    private func lookUpOnDisks(
        _ entry: Entry, of voters: [SimulatedNode], _ quorum: Int, _ claimsEntry: (MemberID) -> Bool
    ) throws(Violation) {
        coverage[.durabilityChecks] += 1
        let holders = voters.count { node in
            guard !node.hasLostDisk else { return hasAcknowledged(entry, node.member) }
            // A log in which a test has flipped a bit does not open, whatever was synced.
            guard let recovered = durableLog(on: node.disk) else { return hasPlantedFault && claimsEntry(node.member) }
            let run = recovered.termRuns.last { $0.firstIndex <= entry.index }
            if recovered.lastIndex >= entry.index, run?.term == entry.term { return true }
            // Compacted, or part of a snapshot.
            let engine = try? Engine.open(
                directory: SimulatedNode.tableDirectory, fileSystem: survivingFiles(of: node.disk),
                options: profile.engineOptions)
            return engine.map { $0.flushed.index >= entry.index } ?? false
        }
        guard holders >= quorum else {
            throw Violation("entry \(entry.index) is committed, but only \(holders) disks would still hold it")
        }
    }

    /// The log that a power loss at this moment would certainly leave on a disk.
    func durableLog(on disk: MemoryFileSystem) -> OpenedLog? {
        let opened = try? LogStore.open(
            directory: SimulatedNode.logDirectory, fileSystem: survivingFiles(of: disk), options: profile.logOptions)
        return opened?.1
    }

    /// Opening a store needs some space, which an operator can free.
    private func survivingFiles(of disk: MemoryFileSystem) -> MemoryFileSystem {
        let copy = disk.durableCopy()
        copy.capacity = .max
        return copy
    }

    // MARK: Restarts

    /// A disk must still hold everything its node claimed, and nothing that was never written.
    func checkRecovered(_ recovered: OpenedNode, of node: SimulatedNode, _ store: StoreID) {
        check { () throws(Violation) in
            if node.store != .zero, node.store != store { throw Violation("\(node.nodeName) forgot who its store is") }
            let state = recovered.state
            let claims = node.claims
            if state.hardState.term < claims.term
                || (state.hardState.term == claims.term && claims.vote != .none && state.hardState.vote != claims.vote)
            {
                throw Violation(
                    "\(node.nodeName) forgot term \(claims.term) and its vote for \(claims.vote); its disk says "
                        + "\(state.hardState)")
            }
            let log = LogShadow(state)
            if let (before, hardState) = claims.atEnd {
                noteLoss(state, hardState, before, claims)
                if log.last < claims.durable {
                    throw Violation(
                        "\(node.nodeName) claimed that its log is durable up to \(claims.durable), its disk ends at "
                            + "\(log.last)")
                }
                // A snapshot replaced a log that lacked its last entry, and the node crashed before learning of it.
                let isReplaced =
                    recovered.engine.installedIndex == log.base && before.term(at: log.base) != log.baseTerm
                for index in max(log.base, before.base)..<max(log.base, before.base, claims.durable + 1)
                where !isReplaced && log.term(at: index) != before.term(at: index) {
                    throw Violation("\(node.nodeName) found another entry at \(index) than the one that was durable")
                }
            }
            guard state.hardState.commit <= oracle.committedIndex,
                recovered.engine.appliedIndex <= oracle.committedIndex
            else { throw Violation("\(node.nodeName) restarts with a commit index that nobody has reached") }
            for entry in oracle.committed where entry.index <= state.hardState.commit {
                if let term = log.term(at: entry.index), term != entry.term {
                    throw Violation("\(node.nodeName) restarts with another committed entry \(entry.index)")
                }
            }
            try readBack(recovered, log)
        }
    }

    private func noteLoss(_ state: RestoredState, _ hardState: HardState, _ log: LogShadow, _ claims: Claims) {
        if state.lastIndex < log.last {
            coverage[.unsyncedEntriesLost] += 1
            if state.lastIndex > claims.durable { coverage[.unsyncedEntriesKept] += 1 }
        }
        if state.hardState.term != hardState.term || state.hardState.vote != hardState.vote { coverage[.voteLost] += 1 }
    }

    /// Every entry on the disk must match a previously appended entry byte for byte.
    private func readBack(_ recovered: OpenedNode, _ log: LogShadow) throws(Violation) {
        var next = log.base + 1
        while next <= log.last {
            let entries: [Entry]
            do throws(StorageError) {
                entries = try recovered.log.read(from: next, through: log.last, maxBytes: 64 << 10)
            } catch {
                throw Violation("entry \(next) cannot be read back: \(error)")
            }
            guard let first = entries.first, first.index == next else {
                throw Violation("entry \(next) cannot be read back")
            }
            for entry in entries {
                guard entry.term == log.term(at: entry.index) else {
                    throw Violation("entry \(entry.index) is read back with another term")
                }
                try oracle.contains(
                    entry, after: entry.index == log.base + 1 && log.base > 0 ? .max : log.term(at: entry.index - 1)!,
                    at: now)
            }
            next = entries.last!.index + 1
        }
    }
}
