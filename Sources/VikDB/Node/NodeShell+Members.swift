import VikPlatform
import VikService
import VikStorage
import VikWire

/// Membership: operators' requests, what other members announce, and nodes that ask to join.
extension NodeShell {
    // MARK: Operators' requests

    /// - Parameter forwards: whether the request may be forwarded if another node is the leader.
    func administer(
        _ request: AdminRequest, forwards: Bool, _ stamp: AuthorizationStamp, _ caller: Caller<AdminOutcome>
    ) {
        func reject(_ rejection: AdminRejection) {
            replies.append(.notChanged(rejection), to: caller)
        }
        func wait(for goal: MembershipRequests.Goal) {
            requests.append(
                MembershipRequests.Pending(
                    goal: goal, deadline: now + options.requestWait, caller: caller))
        }
        guard phase == .running else { return reject(.notReady(Rejection.stoppingReason)) }
        if request == .mergeTables {
            // Respond immediately, because the merge may take a long time. Metrics show its progress.
            lanes.engine.requestMerge()
            events.mergesOnRequest()
            return replies.append(.changed(index: applied), to: caller)
        }
        guard identity.isReplicated || request == .check else {
            return reject(.impossible("a standalone node has no other members"))
        }
        guard core.isLeader, let current = core.configuration else {
            if forwards, forward(request, stamp, caller) { return }
            return reject(.notLeader(leader: leaderHello?.apiAddress))
        }
        guard knowsNewestTokens() else { return reject(.busy("the leader has not applied earlier entries yet")) }
        guard lanes.engine.stateMachine.tokens.honors(stamp) else {
            return reject(.busy("the tokens have changed since this request was checked; try again"))
        }
        do throws(AdminRejection) {
            switch request {
            case .transferLeadership(let nodeName):
                try transferLeadership(to: nodeName, of: current)
                wait(for: .otherLeader)
            case .check:
                let (index, term) = try proposeRequestedCheck()
                wait(for: .entry(index, term))
            case .setMember, .promote, .remove, .mergeTables:
                let (index, term) = try propose(Self.change(request, of: current))
                wait(for: .entry(index, term))
            }
        } catch {
            reject(error)
        }
    }

    /// - Throws: `.noSuchMember`.
    private static func change(
        _ request: AdminRequest, of current: Configuration
    ) throws(AdminRejection) -> MembershipChange {
        switch request {
        case .setMember(let nodeName, let address, let becomesVoter):
            if let known = current.member(named: nodeName) { return .move(known.id, address: address) }
            return .add(nodeName: nodeName, address: address, becomesVoter: becomesVoter)
        case .promote(let nodeName): return .promote(try known(nodeName, in: current).id)
        case .remove(let nodeName): return .remove(try known(nodeName, in: current).id)
        case .transferLeadership, .mergeTables, .check: preconditionFailure("not a membership change")
        }
    }

    private static func known(_ nodeName: String, in current: Configuration) throws(AdminRejection) -> Member {
        // A founder that has never started has no name yet.
        let nameless = current.members.first { $0.nodeName.isEmpty && $0.address == nodeName }
        guard let member = current.member(named: nodeName) ?? nameless else { throw .noSuchMember(nodeName) }
        return member
    }

    private func propose(_ change: MembershipChange) throws(AdminRejection) -> (index: LogIndex, term: Term) {
        // Record addresses first: no node can be added while the log lacks an existing member's address.
        relocate()
        // A move may have been committed since the last tick.
        updatePeers()
        if case .remove(let member) = change { try requireWorkingVoter(besides: member) }
        do throws(MembershipRejection) {
            let (index, term) = try core.propose(change)
            events.changesMembers(change, at: index)
            return (index, term)
        } catch {
            switch error {
            case .notLeader: throw .notLeader(leader: leaderHello?.apiAddress)
            case .busy(let why): throw .busy(why)
            case .impossible(let why): throw .impossible(why)
            }
        }
    }

    /// Damaged voters make a majority, but cannot serve. The core rejects the removal of the only voter.
    private func requireWorkingVoter(besides member: MemberID) throws(AdminRejection) {
        guard let voters = core.configuration?.voters, voters.count > 1, voters.contains(where: { $0.id == member }),
            !hasWorkingVoter(besides: member)
        else { return }
        throw .busy(
            "no other voter is known to be healthy, so writes could stop; run vikdb status, and repair those first")
    }

    private func transferLeadership(to nodeName: String?, of current: Configuration) throws(AdminRejection) {
        let target: Member? = if let nodeName { try Self.known(nodeName, in: current) } else { nil }
        if let target {
            guard target.id != identity.member.id else { throw .impossible("\(target.nodeName) is the leader already") }
            guard target.role == .voter else { throw .impossible("\(target.nodeName) is not a voter") }
        }
        guard !core.isTransferringLeadership else { throw .busy("a leadership transfer is in progress") }
        guard beginTransfer(to: target?.id) else {
            throw .busy(target.map { "\($0.nodeName) is not responding" } ?? "no other voter is responding")
        }
    }

    /// Leadership is lost. The next leader may or may not commit the pending changes.
    func abandonRequests() {
        let commit = core.commit
        _ = requests.answer(&replies) { request in
            if case .entry(let index, _) = request.goal, index > commit { .unknown(.leadershipLost) } else { nil }
        }
    }

    /// Answers requests that have succeeded, or no longer can.
    func answerRequests() {
        guard !requests.isEmpty else { return }
        let hasReplied = requests.answer(&replies, outcome)
        guard hasReplied else { return }
        followOwnMove()
        publishSizes()
    }

    private func outcome(of request: MembershipRequests.Pending) -> AdminOutcome? {
        switch request.goal {
        case .entry(let index, let term) where core.commit >= index:
            // An entry without a term has been discarded, so it was applied while this node led.
            if let loggedTerm = core.termOfEntry(at: index), loggedTerm != term { return .unknown(.leadershipLost) }
            return .changed(index: index)
        case .otherLeader where core.leader != nil && core.leader != identity.member.id && leaderHello != nil:
            return .changed(index: core.commit)
        case .otherLeader where !core.isTransferringLeadership && core.isLeader:
            return .notChanged(.busy("the transfer timed out; this node still leads"))
        case .entry, .otherLeader:
            return now >= request.deadline ? .unknown(.timedOut) : nil
        }
    }

    /// Proposes the entries that precede a leader's first write.
    func beginTerm() {
        guard level >= .oldest else {
            // Every build that may join supports it, so absent members need not agree. Only an entry may raise it, or
            // members would change their rules at different points.
            if core.mayChangeMembers { _ = try? core.propose(.raiseLevel(to: .oldest)) }
            return
        }
        labelNewTerm()
        enforceTokensIfNew()
    }

    /// Raises the level in the log once all members speak a newer protocol version, so that entries can rely on it.
    func raiseLevel() {
        guard core.isLeader, let configuration = core.configuration, writableLevel < highestLevel else { return }
        guard let common = members.commonLevel(of: configuration.members), common > writableLevel else { return }
        // Rejected while another change is in progress or a member is silent. It is retried shortly.
        _ = try? core.propose(.raiseLevel(to: min(common, highestLevel)))
    }

    /// Records in the log the addresses of members that moved while the cluster was down, and the names of members that
    /// were not contacted when the cluster was created.
    func relocate() {
        guard identity.isReplicated, core.isLeader, let configuration = core.configuration else { return }
        var relocations = identity.relocations(
            in: configuration, by: discovery.addresses.changes.inEffect(at: core.lastIndex))
        for member in configuration.members where member.nodeName.isEmpty {
            let nodeName = members.nodeName(of: member.id)
            let hasAnnouncedName = member.id == identity.member.id || members[member.id] != nil
            let isNameTaken =
                configuration.member(named: nodeName) != nil || relocations.contains { $0.nodeName == nodeName }
            guard hasAnnouncedName, !isNameTaken else { continue }
            if let known = relocations.firstIndex(where: { $0.member == member.id }) {
                relocations[known].nodeName = nodeName
            } else {
                relocations.append(Relocation(member: member.id, nodeName: nodeName, address: member.address))
            }
        }
        guard !relocations.isEmpty else { return }
        // If the core rejects the change, the next round of housekeeping retries it.
        let entry = try? core.propose(.relocate(relocations))
        if entry != nil { events.relocates(relocations) }
    }

    /// The level that new entries may rely on. The entry that sets it need not be committed yet, because dependent
    /// entries follow it in the log.
    var level: Level { core.configuration?.level ?? .first }

    /// The level at which a new write is applied. Below ``Level/oldest`` it waits for the leader to raise the level.
    var writableLevel: Level { max(level, .oldest) }

    /// The highest level that this node allows: ``NodeOptions/heldLevel``, unless the log or another member shows that
    /// the cluster is already at a higher one.
    var highestLevel: Level { max(options.heldLevel, level, members.clusterLevel) }

    // MARK: Peers

    func connected(_ hello: Hello, at address: String, _ acknowledged: AcknowledgedLog?) {
        if let other = members.record(hello, in: core.configuration) { events.sharesAddress(hello, with: other) }
        core.identified(
            hello.member, store: hello.store, state: hello.state, end: hello.logEnd, acknowledged: acknowledged)
        // Acknowledgements of the member's previous process may have arrived after that connection broke.
        core.disconnected(hello.member)
        if hello.channel == .control { core.expectAppends(to: hello.member) }
        discovery.connected(hello, at: address, &core, now: now)
    }

    /// A peer has dialled this node, and was accepted.
    func accepted(_ hello: Hello) {
        members.noteVersion(hello)
        core.heard(hello.member, store: hello.store)
        if hello.channel != .snapshot { forwarded.accepted(hello.member, at: now, options.raft) }
        if hello.channel != .snapshot { comparison.noteConnection(from: hello.member) }
        discovery.accepted(hello, &core, now: now)
    }

    /// Whether a node that this log does not name may be a member.
    package func mayBeNew(_ hello: Hello) -> Bool { discovery.mayBeNew(hello, core) }

    /// The id of the cluster that this node presumes it belongs to, committed or not; zero while it would bootstrap
    /// one.
    package var cluster: ClusterID { discovery.presumedClusterID(core) }

    /// The peers to dial, without provisional ones.
    package var knownPeers: [Member] { discovery.knownPeers(core) }

    /// The leader's name and API address; nil if there is no leader, or if it has not announced them to this node.
    var leaderHello: (nodeName: String, apiAddress: APIAddress)? {
        guard let leader = core.leader else { return nil }
        // A removed node is not told about new leaders, so its last known leader may be out of date.
        if leader != identity.member.id, core.isRemoved { return nil }
        guard let apiAddress = members.apiAddress(of: leader) else { return nil }
        return (members.nodeName(of: leader), apiAddress)
    }

    // MARK: This node's identity

    /// What this node says about its store in a handshake.
    package func localHello(to member: MemberID) -> LocalHello {
        var local = LocalHello(
            clusterID: discovery.clusterID(core), presumedClusterID: core.presumedClusterID, state: core.storeState,
            recordedStore: core.bootstrapStore(of: member), logEnd: core.logEnd, level: level,
            highestLevel: highestLevel)
        local.lastPeerAddress = discovery.trustedAddress(of: member, core)
        local.peerAddresses = discovery.admittedAddresses(of: member, core)
        return local
    }

    /// Why this node rejects a member's store for now; nil if it accepts it.
    package func storeRejection(of hello: Hello) -> String? {
        core.rejection(of: hello.store, state: hello.state, as: hello.member).map {
            StoreTexts.rejection($0, timeout: options.raft.usedStoreTimeout)
        }
    }

    func retire(because cause: String) {
        guard phase.isLogOpen else { return }
        let end = core.logEnd
        let reason =
            "this node retires, since \(cause). Its log ends with version \(end.durableIndex) of term \(end.durableTerm)"
        fail(.retired(path: upkeep.logDirectory, reason: reason))
    }

    /// Answers a join request with the node's member id.
    ///
    /// The reply waits for a read index obtained after the request arrived, which proves that this node knows
    /// everything committed before then. Otherwise a lagging member could hand out an id that has since been removed,
    /// and the joining node would use it for as long as it runs.
    ///
    /// - Parameter answer: called once, with nil if no read index arrives in time.
    package func handle(_ request: JoinRequest, _ answer: @escaping (JoinReply?) -> Void) {
        guard phase == .running, reads.queue.joins.count < PendingJoins.limit else { return answer(nil) }
        // Half the client request timeout, because the waiting connection has its own timeout.
        let deadline = now + options.requestWait / 2
        reads.queue.append(PendingJoins.Pending(request: request, deadline: deadline, answer: answer))
    }

    func answerJoins() {
        for join in reads.queue.takeAnswerableJoins(commit: core.commit) { join.answer(reply(to: join.request)) }
    }

    /// Uses the newest configuration that is known to be committed. Any later one may still be replaced by one with
    /// other member ids.
    private func reply(to request: JoinRequest) -> JoinReply {
        guard let configuration = core.committedConfiguration?.configuration,
            let member = configuration.member(named: request.nodeName)
        else { return .unknown }
        return .member(member.id, configuration)
    }
}

extension Configuration {
    fileprivate func member(named nodeName: String) -> Member? {
        members.first { $0.nodeName == nodeName }
    }
}
