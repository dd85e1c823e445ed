import VikWire

/// The core's part in snapshots (Raft §7): when a member needs one, and how one replaces this node's log. The records
/// themselves go from shell to shell.
extension RaftCore {
    // MARK: Leader

    /// The member needs entries that this log no longer has.
    mutating func needSnapshot(forPeerAt position: Int) {
        guard let member = leadership?.peers[position].member,
            leadership?.peers[position].beginInstalling(at: now) == true
        else { return }
        output.snapshotsNeeded.append(member)
    }

    /// Whether `member` is being sent a snapshot, or should be.
    package func isInstalling(_ member: MemberID) -> Bool {
        leadership?[member]?.mode == .installing
    }

    /// The transfer to `member` is over.
    ///
    /// - Parameter installed: everything up to here is durable at the member and equal to this log; nil if the transfer
    ///   failed. It is then requested again once the member responds.
    package mutating func snapshotEnded(for member: MemberID, installed: LogIndex?) {
        guard isInstalling(member), let position = leadership?.position(of: member) else { return }
        let installed = installed.flatMap { $0 <= log.lastIndex ? $0 : nil }
        leadership?.peers[position].endInstalling(
            through: installed, at: now, pause: options.electionTimeouts.lowerBound)
        if installed != nil { advanceCommit() }
    }

    /// - Returns: whether this node leads and knows the member. The shell knows the transfer.
    mutating func stepSnapshotReply(from: MemberID) -> Bool {
        guard let position = leadership?.position(of: from) else { return false }
        leadership?.peers[position].heard(at: now)
        return true
    }

    // MARK: Follower

    /// - Returns: whether the shell must answer the offer, because this node needs the snapshot or is installing one.
    mutating func stepSnapshotOffer(_ offer: SnapshotOffer, from: MemberID) -> Bool {
        follow(from)
        // The leader has everything that is committed here, and what it offers is committed.
        guard !isInstalling, offer.index <= commit || log.term(at: offer.index) == offer.indexTerm else { return true }
        commit = max(commit, offer.index)
        verified = max(verified, commit)
        if log.stable >= offer.index {
            replyToSnapshot(offer.transfer, .installed(min(commit, log.stable)))
        } else {
            acknowledge(through: offer.index)
        }
        return false
    }

    /// - Returns: whether the part may still be accepted.
    mutating func stepSnapshotPart(from: MemberID) -> Bool {
        follow(from)
        return !isInstalling
    }

    /// Reports a transfer's status to the leader, once the term is durable. Does nothing if there is no leader.
    package mutating func replyToSnapshot(_ transfer: UInt64, _ outcome: SnapshotReply.Outcome) {
        guard role == .follower, let leader else { return }
        sendOnceTermIsDurable(
            .snapshotReply(SnapshotReply(term: term, transfer: transfer, outcome: outcome)), to: leader)
    }

    /// Whether a snapshot that ends with this entry has anything that this node lacks.
    package func needsSnapshot(through index: LogIndex, term: Term) -> Bool {
        index > commit && log.term(at: index) != term
    }

    /// A received snapshot is about to replace state and log. The log must be quiet.
    package mutating func beginInstalling() {
        precondition(isLogQuiet && role != .leader, "nothing is written while a snapshot is installed")
        isInstalling = true
        if role != .follower { becomeFollower(term: term, leader: nil) }
    }

    /// The snapshot could not be installed, and nothing has changed.
    package mutating func installFailed() {
        isInstalling = false
    }

    /// State and log now begin after the entry at `index`, durably. The old log is gone. It lacked that entry, so
    /// nothing in it after the commit index was ever committed (hashicorp/raft#697).
    package mutating func installed(through index: LogIndex, term: Term, _ configuration: IndexedConfiguration) {
        precondition(isInstalling && index > commit, "a snapshot brings a node forward")
        isInstalling = false
        log = RaftLog(baseIndex: index, baseTerm: term, lastIndex: index, runs: [])
        durability.replaceLog()
        commit = index
        verified = index
        owesAcknowledgement = false
        membership = Membership(configurations: [configuration])
        stores.forgetNewcomers(namedBy: configuration.configuration)
        durability.saveHardState()
        resetElectionTimer()
    }

    // MARK: Log compaction

    /// The log store holds nothing at or before `index` any more.
    package mutating func discard(through index: LogIndex) {
        log.discard(through: min(index, applicable))
    }
}
