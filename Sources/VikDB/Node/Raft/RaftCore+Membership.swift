import VikWire

/// Who belongs to the cluster, whose votes count, and how a cluster is bootstrapped and a lost disk replaced
/// (invariants 9, 10 and 30). `RaftCore+MembershipChange` adds and removes members.
extension RaftCore {
    /// The newest configuration that this node knows, or the one with which it would bootstrap a cluster.
    package var configuration: Configuration? { membership.latest }
    /// The cluster's id, once it is known to be committed: a founder that lost the election may hold another.
    package var clusterID: ClusterID {
        membership.committed(commit: commit)?.configuration.clusterID ?? .zero
    }
    /// The cluster id in this log, committed or not. It is enough to accept a new member of that cluster, but not to
    /// reject a member of another.
    package var presumedClusterID: ClusterID { membership.configurations.first?.configuration.clusterID ?? .zero }
    /// The store that the cluster's first entry records for `member`; zero if this log does not have that entry.
    package func bootstrapStore(of member: MemberID) -> StoreID {
        guard let first = membership.configurations.first, first.index == 1 else { return .zero }
        return first.configuration.member(member)?.store ?? .zero
    }

    /// What this node tells others about its store.
    package var storeState: StoreState { log.lastIndex > 0 ? .entries : term > 0 ? .voted : .empty }

    var otherMembers: [MemberID] {
        (membership.latest?.members ?? []).map(\.id).filter { $0 != id }
    }

    /// A majority of all voters, including those whose store does not count now.
    var quorum: Int { (membership.latest?.voterCount ?? 0) / 2 + 1 }

    var isOnlyMember: Bool { membership.latest?.voters.map(\.id) == [id] && mayVote }

    /// Whether the newest configuration of this log, committed or not, has `member` as a voter.
    func isVoter(_ member: MemberID) -> Bool { membership.latest?.member(member)?.role == .voter }

    /// Whether `member` presents the store that the counting configuration and every later one record for it. The later
    /// ones matter on a node that does not yet know that they are committed: a store that they replace must not count
    /// again.
    func recognizes(_ member: MemberID) -> Bool {
        guard let shown = stores.shown(by: member),
            membership.counting(commit: commit)?.member(member)?.store == shown, !isDistrusted(member)
        else { return false }
        return membership.pending(commit: commit).allSatisfy {
            $0.configuration.member(member).map { $0.store == shown } ?? true
        }
    }

    /// Whether acknowledgements, confirmations and votes of `member` count.
    func counts(_ member: MemberID) -> Bool { isVoter(member) && recognizes(member) }

    /// Whether this node may vote. Its disk must hold an entry that records its store, and no later one that records
    /// another in its place; in a cluster that is being bootstrapped, all founders must have answered. A node that a
    /// pending configuration removes still votes: its vote may be what commits the removal (dissertation §4.2.2).
    package var mayVote: Bool {
        let durable = membership.durable(commit: commit, stable: log.stable)
        guard !durable.isEmpty else { return log.lastIndex == 0 && membership.bootstrap != nil }
        for indexed in durable.reversed() {
            if let own = indexed.configuration.member(id) { return own.store == store }
        }
        return false
    }

    /// Whether this node may stand for election (invariant 30): it may vote, the counting configuration names its
    /// store, its disk has space for a leader's first entry, and it can send entries to a quorum.
    ///
    /// A store whose record is not known to be committed may vote but not stand for election. Its predecessor may have
    /// voted for another candidate in the same term. Voters judge a candidate by its log alone, so only the candidate
    /// itself can check this.
    var mayCampaign: Bool {
        guard let own = membership.counting(commit: commit)?.member(id), own.store == store else { return false }
        return mayVote && (isVoter(id) || own.role == .voter) && !isInstalling && !isLogFull && !isDiskStalled
            && canSendToQuorum
    }

    /// Whether `member` is eligible for this node's vote. A voter decides by term, vote, log and lease alone
    /// (dissertation §4.1), even if its own log does not name the candidate or its store: the candidate's log may hold
    /// the entry that does. Members that a committed configuration has removed are not eligible. During bootstrap, only
    /// founders that have reported an empty store are.
    func mayBeCandidate(_ member: MemberID) -> Bool {
        guard !membership.configurations.isEmpty else { return recognizes(member) }
        guard let committed = membership.committed(commit: commit) else { return true }
        return committed.configuration.member(member) != nil || isAdded(member, after: committed.index)
    }

    /// Whether a node that this log does not name may still be a member. The id of an added member is the index of its
    /// entry, which this log may not have reached yet. Whatever follows the newest committed configuration may still be
    /// replaced, and proves nothing.
    package func mayBeNew(_ member: MemberID) -> Bool {
        guard membership.latest?.member(member) == nil else { return false }
        // An empty log does not know the founders either. After a restore they may differ from those of `-cluster`.
        if membership.configurations.isEmpty { return true }
        return isAdded(member, after: membership.committed(commit: commit)?.index ?? 0)
    }

    private func isAdded(_ member: MemberID, after index: LogIndex) -> Bool {
        member.rawValue > index.rawValue && !member.isFounder
    }

    /// The newest configuration that is known to be committed.
    package var committedConfiguration: IndexedConfiguration? { membership.committed(commit: commit) }

    /// Whether this node was a member and a committed entry has removed it. False for a node that has not yet received
    /// the entry that adds it.
    package var isRemoved: Bool {
        guard let newest = membership.newest(through: applicable) else { return false }
        return !newest.configuration.members.contains { $0.id == id } && !isAdded(id, after: newest.index)
    }

    /// What the admission of each request depends on.
    package struct Standing {
        package let isRemoved: Bool
        package let mayServeReads: Bool
        /// Nil until the log has a configuration.
        package let level: Level?
    }

    /// Mutating, although it changes nothing, or the shell would copy the whole core for the call.
    package var standing: Standing {
        mutating get { Standing(isRemoved: isRemoved, mayServeReads: mayServeReads, level: configuration?.level) }
    }

    /// Called once every founder has reported an empty store. This node may now vote, and bootstraps the cluster if it
    /// is elected.
    ///
    /// - Parameter configuration: holds the founders' stores as currently known; nil withdraws the right to vote. A
    ///   founder that was skipped has no store yet, so it does not count until it presents one.
    package mutating func bootstrap(_ configuration: Configuration?) {
        precondition(
            configuration.map { $0.member(id)?.store == store } ?? true, "a founder is a member of what it founds")
        guard membership.configurations.isEmpty, membership.bootstrap != configuration else { return }
        membership.bootstrap = configuration
        // The votes so far were counted under a different configuration, so discard them as a restart would.
        if candidacy != nil { becomeFollower(term: term, leader: nil) }
    }

    /// Re-evaluates everything that is waiting for a majority (invariant 22). Called after a configuration is appended
    /// or committed, or a member presents a different store, because that changes who counts or the quorum size.
    /// Check-quorum and promotion recount periodically anyway.
    mutating func recount() {
        guard isLeader else { return }
        advanceCommit()
        finishReadRounds()
        if let target = leadership?.transfer?.target, !counts(target) { leadership?.transfer = nil }
    }

    /// Appends an entry that records the new store of a member that has lost its disk. A quorum of the others commits
    /// it, because until then the new store does not count (invariant 10).
    mutating func recordNewStores() {
        guard mayChangeMembers, let current = membership.latest else { return }
        for member in current.members where member.id != id {
            guard let shown = stores.shown(by: member.id), shown != member.store,
                !current.members.contains(where: { $0.store == shown }), mayRecord(shown, for: member.id)
            else { continue }
            appendConfiguration(current.changing(member.id) { $0.store = shown })
            return
        }
    }

    mutating func appendConfiguration(_ configuration: Configuration) {
        let index = log.lastIndex + 1
        log.append([Entry(index: index, term: term, kind: .configuration, payload: configuration.encoded())])
        let before = membership.latest
        membership.append(configuration, at: index)
        stores.forgetNewcomers(namedBy: configuration)
        membership.forgetReplaced(applicable: applicable)
        leadership?.follow(configuration, after: before, at: index, own: id, now: now)
        recount()
    }

    mutating func recordConfigurations(in entries: some Collection<Entry>) {
        for entry in entries where entry.kind == .configuration {
            // The message decoder has already validated the payload.
            guard let configuration = try? Configuration(from: entry.payload) else {
                preconditionFailure("configuration entry \(entry.index) does not decode")
            }
            membership.append(configuration, at: entry.index)
            stores.forgetNewcomers(namedBy: configuration)
        }
        membership.forgetReplaced(applicable: applicable)
    }
}
