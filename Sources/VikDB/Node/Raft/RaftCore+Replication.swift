import NIOCore
import VikPlatform
import VikWire

/// Log replication and commitment (Raft §5.3 and §5.4.2). ``Progress`` decides what each member is sent, and when.
extension RaftCore {
    // MARK: Leader

    /// Sends each follower its pending entries. Called once per batch, so that all proposals in a batch share an
    /// append.
    mutating func replicateToAll() {
        for position in leadership?.peers.indices ?? 0..<0 {
            while let transmission = leadership?.nextTransmission(
                at: position, log: log, term: term, commit: commit, options: options)
            {
                transmit(transmission, toPeerAt: position)
                if case .snapshot = transmission { break }
            }
        }
    }

    private mutating func transmit(_ transmission: Transmission, toPeerAt position: Int) {
        switch transmission {
        case .append(let request):
            guard let member = leadership?.peers[position].member else { return }
            send(.append(request), to: member)
        case .fetch(let request): output.fetches.append(request)
        case .snapshot: needSnapshot(forPeerAt: position)
        }
    }

    /// Entries from disk for a slow follower; empty if they could not be read.
    package mutating func fetched(_ entries: [Entry], for member: MemberID) {
        guard let position = leadership?.position(of: member),
            let transmission = leadership?.peers[position].fetched(entries, log: log, term: term, commit: commit)
        else { return }
        transmit(transmission, toPeerAt: position)
    }

    mutating func stepAppendReply(_ reply: AppendReply, from: MemberID) {
        guard let position = leadership?.position(of: from) else { return }
        leadership?.peers[position].heard(at: now)
        switch leadership?.peers[position].answered(reply.outcome, log: log) {
        case .matchGrew: advanceCommit()
        case .needsSnapshot: needSnapshot(forPeerAt: position)
        case nil: break
        }
    }

    /// Commits the newest entry of the current term that a quorum has on disk, and with it everything before (§5.4.2).
    /// The leader counts itself only for what its own disk holds (dissertation §10.2.1).
    mutating func advanceCommit() {
        var durable: [LogIndex] = isVoter(id) ? [log.stable] : []
        for peer in leadership?.peers ?? [] where counts(peer.member) { durable.append(peer.match) }
        guard durable.count >= quorum else { return }
        durable.sort(by: >)
        let candidate = durable[quorum - 1]
        guard candidate > commit, log.term(at: candidate) == term else { return }
        let before = membership.committed(commit: commit)?.index
        commit = candidate
        if membership.committed(commit: commit)?.index != before { recount() }
    }

    /// The connection to `member` broke: what was in flight may be lost.
    package mutating func disconnected(_ member: MemberID) {
        guard let position = leadership?.position(of: member) else { return }
        leadership?.peers[position].disconnected()
    }

    /// Records whether the connection that carries entries to `member` is open. Heartbeats use another one. A leader
    /// that has lost only its connections for entries would otherwise lead forever and commit nothing.
    package mutating func setAppends(to member: MemberID, areCutOff: Bool) {
        guard areCutOff else {
            appendConnections[member] = .open
            return
        }
        if case .missing = appendConnections[member] { return }
        missAppends(to: member)
    }

    /// The connection that carries entries or a snapshot to `member` was closed because its data was not acknowledged.
    package mutating func appendsTimedOut(to member: MemberID) {
        guard let position = leadership?.position(of: member), let peer = leadership?.peers[position] else { return }
        // A member that is down, or has every entry, says nothing about the path's ability to carry entries.
        guard isResponsive(peer), peer.match < log.lastIndex else { return }
        leadership?.peers[position].matchAtTimeout = peer.match
    }

    /// The control connection to `member` is open, so the one for entries should follow. If it never does, `member`
    /// counts as cut off.
    package mutating func expectAppends(to member: MemberID) {
        guard appendConnections[member] == nil else { return }
        missAppends(to: member)
    }

    private mutating func missAppends(to member: MemberID) {
        if appendConnections.count >= WireLimits.maxMembers {
            // Some belong to former members. They are not dropped earlier, because this node may not know all members
            // yet.
            let others = peers
            appendConnections = appendConnections.filter { id, connection in
                connection == .open || others.contains { $0.id == id }
            }
        }
        appendConnections[member] = .missing(since: now)
    }

    /// Whether entries can be sent to `member`. A connection that broke has the shortest election timeout to come back.
    func canSend(to member: MemberID) -> Bool {
        guard case .missing(let since) = appendConnections[member] else { return true }
        return now - since < options.electionTimeouts.lowerBound
    }

    /// Whether a majority of the voters can be sent entries.
    var canSendToQuorum: Bool {
        guard let voters = membership.latest?.voters else { return true }
        return voters.count { $0.id == id || canSend(to: $0.id) } >= quorum
    }

    /// The highest ``HealthReport/pace`` that enough followers sustain; nil if they have no backlog.
    package var paceOfMajority: UInt32? { reachedByMajority(\.pace) { _ in true } }

    /// The highest ``HealthReport/reservePercent`` that enough followers have; nil if their disks are not full. The
    /// space of a follower that cannot keep up is of no use, since commits then rest on the others.
    package var reservePercentOfMajority: UInt8? {
        reachedByMajority(\.reservePercent) { peer in
            let mayLag = peer.health.isUnhealthy || peer.mode == .installing
            return !mayLag || peer.match >= commit
        }
    }

    /// The highest value of a measurement that enough followers reach to form a majority with this leader, so that a
    /// minority sets no limit. Only responsive voters for which `isIncluded` holds are considered.
    ///
    /// - Returns: nil for no limit. A follower that reports nothing counts as unlimited.
    private func reachedByMajority<Value: FixedWidthInteger>(
        _ measure: (HealthReport) -> Value?, among isIncluded: (Progress) -> Bool
    ) -> Value? {
        guard let peers = leadership?.peers, peers.contains(where: { measure($0.health) != nil }) else { return nil }
        let included = peers.filter { counts($0.member) && isResponsive($0) && isIncluded($0) }
        let values = included.map { measure($0.health) ?? .max }
        let followersNeeded = isVoter(id) ? quorum - 1 : quorum
        let best = values.sorted(by: >).prefix(followersNeeded)
        let lowest = best.last
        return lowest == .max ? nil : lowest
    }

    mutating func broadcastHeartbeat() {
        guard let leadership else { return }
        for peer in leadership.peers {
            if let finding = leadership.findings[peer.member] {
                sendVerdict(finding, to: peer.member)
                continue
            }
            // A heartbeat may overtake appends, so its commit index never exceeds what is known to match (invariant 6).
            let heartbeat = Heartbeat(term: term, commit: min(commit, peer.match), round: leadership.reads.newest)
            send(.heartbeat(heartbeat), to: peer.member)
        }
    }

    mutating func stepHeartbeatReply(_ reply: HeartbeatReply, from: MemberID) {
        guard let position = leadership?.position(of: from) else { return }
        leadership?.peers[position].heard(at: now)
        if counts(from), leadership?.peers[position].confirm(round: reply.round) == true { finishReadRounds() }
        let mustProbe = leadership?.peers[position].answered(reply, lastIndex: log.lastIndex, commit: commit)
        if mustProbe == true, let probe = leadership?.peers[position].probe(log: log, term: term, commit: commit) {
            transmit(probe, toPeerAt: position)
        }
    }

    // MARK: Follower

    /// Follows the leader of the current term. ``violation(of:from:)`` has made sure that there is no other.
    mutating func follow(_ newLeader: MemberID) {
        precondition(leader == nil || leader == newLeader, "two leaders in term \(term)")
        if candidacy != nil {
            becomeFollower(term: term, leader: newLeader)
        } else {
            leader = newLeader
            electionElapsed = .zero
        }
    }

    mutating func stepHeartbeat(_ heartbeat: Heartbeat, from: MemberID) {
        follow(from)
        // A snapshot must still be ahead of the commit index when its installation completes.
        if !isInstalling { commit = max(commit, min(heartbeat.commit, verified)) }
        let reply = HeartbeatReply(
            term: term, round: heartbeat.round, verified: min(verified, log.lastIndex), isDiskFull: isDiskFull,
            health: health)
        sendOnceTermIsDurable(.heartbeatReply(reply), to: from)
        askAgainIfUnanswered()
    }

    mutating func stepAppend(_ request: AppendRequest, from: MemberID) {
        follow(from)
        // Entries cannot be stored right now. The leader will resend them.
        if isInstalling || isLogFull { return }
        var previousIndex = request.previousIndex
        var previousTerm = request.previousTerm
        var entries = request.entries[...]
        if previousIndex < commit {
            // A leader's log holds all that is committed (leader completeness), so the logs agree up to there.
            entries = entries.drop { $0.index <= commit }
            if entries.isEmpty {
                acknowledge(through: commit)
                return
            }
            previousIndex = commit
            previousTerm = log.term(at: commit)!
        }
        guard log.term(at: previousIndex) == previousTerm else {
            // The entry at `previousIndex` itself is known to differ.
            let hint = log.lastPossibleMatch(index: previousIndex - 1, term: previousTerm)
            let reply = AppendReply(
                term: term,
                outcome: .rejected(
                    previousIndex: request.previousIndex, hintIndex: hint.index, hintTerm: hint.term))
            sendOnceTermIsDurable(.appendReply(reply), to: from)
            return
        }
        // Only a conflict truncates: a delayed append that carries a prefix of the log must not (openraft 9540c904).
        let lastNew = previousIndex + entries.count
        entries = entries.drop { log.term(at: $0.index) == $0.term }
        if let first = entries.first {
            if first.index <= log.lastIndex { truncateLog(from: first.index) }
            log.append(entries)
            recordConfigurations(in: entries)
        }
        commit = max(commit, min(request.commit, lastNew))
        acknowledge(through: lastNew)
    }

    private mutating func truncateLog(from index: LogIndex) {
        precondition(index > commit, "a committed entry is never replaced (entry \(index), commit \(commit))")
        log.truncate(from: index)
        membership.truncate(from: index)
        durability.truncate(from: index)
    }

    mutating func acknowledge(through index: LogIndex) {
        verified = max(verified, index)
        owesAcknowledgement = true
        if log.stable >= verified { acknowledgeIfOwed() }
    }

    /// Tells the leader what is durable here and matches its log. While a sync is in progress, all appends that arrive
    /// share the acknowledgement that follows it.
    mutating func acknowledgeIfOwed() {
        guard owesAcknowledgement, let leader, role == .follower else { return }
        owesAcknowledgement = log.stable < verified
        let reply = AppendReply(term: term, outcome: .matched(min(verified, log.stable)))
        sendOnceTermIsDurable(.appendReply(reply), to: leader)
    }
}

/// The connection that carries entries to a member.
enum AppendConnection: Equatable {
    case open
    /// It should have been open since this tick.
    case missing(since: NodeInstant)
}
