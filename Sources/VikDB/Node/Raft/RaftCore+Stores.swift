import VikPlatform
import VikWire

/// Checks the stores that members present, to detect a store that differs from the one on record (invariant 31) or has
/// lost acknowledged entries (invariant 32).
///
/// A member has one store at a time, the one on record. But a replaced machine may come back with its old store, and so
/// may a volume that was unmounted for a while. As long as this node hears from the store on record, it rejects any
/// other, so that the two do not keep replacing each other.
extension RaftCore {
    /// Why a store other than the one on record is rejected for now.
    package enum StoreRejection: Equatable, Sendable {
        /// The store on record was heard from within the longest election timeout.
        case recordedIsHeard
        /// It has been used, and the one on record has not been silent for ``RaftOptions/usedStoreTimeout``.
        case isUsed
    }

    // MARK: Which store is on record

    /// Whether the counting configuration, or one after it, records `store` for `member`.
    private func mayBeStore(_ store: StoreID, of member: MemberID) -> Bool {
        storeOnRecord(of: member) == store
            || membership.pending(commit: commit).contains { $0.configuration.member(member)?.store == store }
    }

    private func storeOnRecord(of member: MemberID) -> StoreID? {
        membership.storeOnRecord(of: member, commit: commit)
    }

    /// False for a member that has been added, but whose node no leader has reached.
    package func hasStoreOnRecord(_ member: MemberID) -> Bool {
        let pending = membership.latest?.member(member)?.store ?? .zero
        return storeOnRecord(of: member) != nil || pending != .zero
    }

    /// Whether `store` is the one on record for `member`.
    package func isOnRecord(_ store: StoreID, of member: MemberID) -> Bool {
        storeOnRecord(of: member) == store
    }

    /// Records that a message arrived from `store`, which `member` presented in the handshake.
    package mutating func heard(_ member: MemberID, store: StoreID) {
        // The usual case, because the store on record rarely changes.
        if stores.heardAgain(member, store: store, at: now) { return }
        guard isOnRecord(store, of: member) else { return }
        let membership = membership
        let commit = commit
        stores.heardFirst(member, store: store, at: now) { store, member in
            membership.storeOnRecord(of: member, commit: commit) == store
        }
    }

    /// The tick of the last message from the store on record; nil if there was none.
    private func recordedHeardAt(_ member: MemberID) -> NodeInstant? {
        storeOnRecord(of: member).flatMap { stores.lastHeard(member, store: $0) }
    }

    /// How long the store on record has been silent. Counts from this leader's election at the
    /// earliest, because the store had no reason to contact this node before then.
    private func silenceOfRecorded(_ member: MemberID, since election: NodeInstant) -> NodeDuration {
        let heardAt: NodeInstant = recordedHeardAt(member) ?? .start
        return now - max(heardAt, election)
    }

    // MARK: Stores that are not on record

    /// Why this node rejects `store` as `member` for now; nil if it accepts it.
    ///
    /// Only a leader knows for certain which store is on record; a follower in contact with a leader is nearly certain.
    /// Any other node may have been offline while the store that it has on record was replaced, perhaps by the current
    /// leader's store.
    ///
    /// - Parameter state: the state that the store reports.
    package func rejection(of store: StoreID, state: StoreState, as member: MemberID) -> StoreRejection? {
        guard storeOnRecord(of: member) != nil, !mayBeStore(store, of: member) else { return nil }
        let timeout = options.electionTimeouts.upperBound
        if let election = leadership?.since {
            let silence = silenceOfRecorded(member, since: election)
            if silence < timeout { return .recordedIsHeard }
            let isUsed = stores.isUsed(store, state: state)
            return isUsed && silence < options.usedStoreTimeout ? .isUsed : nil
        }
        // A follower never hears from most other members, so their silence means nothing.
        guard leader != nil, electionElapsed < timeout, let heardAt = recordedHeardAt(member) else {
            return nil
        }
        return now - heardAt < timeout ? .recordedIsHeard : nil
    }

    /// Whether this leader may now record `store` for `member`, in the place of the one on record.
    func mayRecord(_ store: StoreID, for member: MemberID) -> Bool {
        guard let election = leadership?.since else { return false }
        guard storeOnRecord(of: member) != nil else { return true }
        // The store may be gone since its handshake, as when a volume was unmounted for one start. Recording it would
        // gain no vote, and cost the vote of the store on record once that returns.
        guard let peer = leadership?[member], isResponsive(peer) else { return false }
        let silence = silenceOfRecorded(member, since: election)
        if stores.isUsed(store, state: .empty) { return silence >= options.usedStoreTimeout }
        // When this leader accepted the store, the one on record had been silent for long enough, and it still is.
        if let shownAt = stores.newcomerShownAt(store, as: member), shownAt >= election {
            let heardAt: NodeInstant = recordedHeardAt(member) ?? .start
            if heardAt <= shownAt { return true }
        }
        return silence >= options.electionTimeouts.upperBound
    }

    // MARK: Handshakes

    /// Records that `member` presented `store` on a connection that this node dialled. From now on, the member's
    /// messages are accepted only from that store.
    ///
    /// - Parameters:
    ///   - state: the state that the store reports.
    ///   - end: the end of its log; nil if not reported.
    ///   - acknowledged: what the store had acknowledged when this node sent its Hello.
    package mutating func identified(
        _ member: MemberID, store: StoreID, state: StoreState = .empty, end: LogEnd? = nil,
        acknowledged: AcknowledgedLog? = nil
    ) {
        heard(member, store: store)
        if !mayBeStore(store, of: member) { stores.noteNewcomer(store, state: state, as: member, at: now) }
        if stores.show(store, by: member) {
            leadership?.findings[member] = nil
            // The acknowledgements of the earlier store do not hold for this one.
            if leadership?.startOver(with: member, next: log.lastIndex + 1, at: now) == true { recount() }
        }
        guard let end else { return }
        let reported = StoreRecords.ReportedLogEnd(member: member, store: store, end: end)
        stores.report(reported)
        judge(reported, acknowledged: acknowledged)
    }

    // MARK: Stores that have lost acknowledged entries

    /// Whether this leader ignores `member`, because it has found its store to have lost data, or to hold data that a
    /// majority has lost.
    func isDistrusted(_ member: MemberID) -> Bool {
        leadership?.findings.isEmpty == false && leadership?.findings[member] != nil
    }

    /// The end of this node's log, for the reply to a Hello.
    package var logEnd: LogEnd {
        let durable = log.stable
        return LogEnd(
            term: term, durableIndex: durable, durableTerm: log.term(at: durable) ?? 0, commitIndex: applicable,
            commitTerm: log.term(at: applicable) ?? 0)
    }

    /// What `member`'s store has acknowledged to this leader, to be compared with the reply to the next Hello.
    ///
    /// It must be taken before that Hello is sent. A later acknowledgement proves nothing, because the store may have
    /// given it after it wrote the reply.
    package func acknowledgedLog(of member: MemberID) -> AcknowledgedLog? {
        guard let store = stores.shown(by: member), let peer = leadership?[member] else { return nil }
        return AcknowledgedLog(term: term, store: store, index: peer.match)
    }

    /// Checks the reports that stores made before this node was elected.
    mutating func judgeStores() {
        for reported in stores.logEnds { judge(reported) }
    }

    /// Compares what a store reports about its log with what this leader knows, and distrusts the store if the two
    /// contradict each other.
    private mutating func judge(_ reported: StoreRecords.ReportedLogEnd, acknowledged: AcknowledgedLog? = nil) {
        let member = reported.member
        // A report of a later term proves nothing: the leader of that term may have replaced what this one wrote.
        guard reported.end.term <= term, stores.shown(by: member) == reported.store,
            leadership?.position(of: member) != nil
        else { return }
        let before = leadership?.findings[member]
        let finding = contradiction(in: reported.end) ?? loss(in: reported, acknowledged: acknowledged, before: before)
        guard finding != before else { return }
        leadership?.findings[member] = finding
        guard let finding else { return }
        // Nothing from this store counts: not its acknowledgements, its vote or any later message.
        _ = leadership?.startOver(with: member, next: log.lastIndex + 1, at: now)
        output.verdicts.append((member, finding))
        sendVerdict(finding, to: member)
    }

    /// A leader has every committed entry (leader completeness, Raft §5.4). If it lacks one that a store knows to be
    /// committed, a majority has lost that entry.
    private func contradiction(in end: LogEnd) -> StoreVerdict.Finding? {
        if end.commitIndex > log.lastIndex { return .contradicted(end.commitIndex, leaderTerm: 0) }
        guard end.commitIndex > 0, let own = log.term(at: end.commitIndex), own != end.commitTerm else { return nil }
        return .contradicted(end.commitIndex, leaderTerm: own)
    }

    /// Entries that a store acknowledged in this term are not replaced in this term, so a shorter log has lost them.
    private func loss(
        in reported: StoreRecords.ReportedLogEnd, acknowledged: AcknowledgedLog?, before: StoreVerdict.Finding?
    ) -> StoreVerdict.Finding? {
        var promised: LogIndex = 0
        if let acknowledged, acknowledged.term == term, acknowledged.store == reported.store {
            promised = acknowledged.index
        }
        if case .lost(let index) = before { promised = max(promised, index) }
        return reported.end.durableIndex < promised ? .lost(promised) : nil
    }

    /// Tells a member what is wrong with its store. Repeated with each heartbeat, since messages may be lost.
    mutating func sendVerdict(_ finding: StoreVerdict.Finding, to member: MemberID) {
        // Only members that report where their log ends get a verdict, and all of those understand it.
        send(.storeVerdict(StoreVerdict(term: term, finding: finding)), to: member)
    }

    /// A leader says that this store has lost data, or holds data that a majority has lost. This node checks that
    /// itself.
    mutating func stepStoreVerdict(_ verdict: StoreVerdict, from: MemberID) {
        guard !isLeader, !isInstalling else { return }
        switch verdict.finding {
        case .lost(let index):
            guard log.stable < index else { return }
            noteLoss(.acknowledged(index, durable: log.stable, leader: from, term: verdict.term))
        case .contradicted(let index, let leaderTerm):
            guard index <= commit else { return }
            noteContradiction(at: index, leaderTerm: leaderTerm, leader: from)
        }
    }

    /// The leader's log lacks or contradicts an entry that this node knows to be committed. A majority has lost
    /// acknowledged writes, and this store holds them.
    package mutating func noteContradiction(at index: LogIndex, leaderTerm: Term, leader: MemberID) {
        guard let own = log.term(at: index), own != leaderTerm else { return }
        noteLoss(.committed(index, term: own, leaderTerm: leaderTerm, leader: leader))
    }

    /// The leader has another time for an entry that is committed here, although the terms may be equal.
    mutating func noteOtherHistory(_ own: EntryLabel, leaders: EntryLabel, leader: MemberID) {
        noteLoss(.otherHistory(own, leaders: leaders, leader: leader))
    }

    private mutating func noteLoss(_ loss: StoreLoss) {
        if storeLoss == nil { storeLoss = loss }
    }
}

/// Why a node must stop using its store: this node or a majority has lost acknowledged writes.
package enum StoreLoss: Equatable, Sendable {
    /// This store acknowledged everything up to an index, to the leader of `term`, and its log ends before that.
    case acknowledged(LogIndex, durable: LogIndex, leader: MemberID, term: Term)
    /// The leader's entry differs from the entry of `term` that is committed here. `leaderTerm` is 0 if the leader has
    /// no entry at that index.
    case committed(LogIndex, term: Term, leaderTerm: Term, leader: MemberID)
    indirect case otherHistory(EntryLabel, leaders: EntryLabel, leader: MemberID)
}
