import VikPlatform
import VikWire

/// A membership change.
package enum MembershipChange: Equatable, Sendable {
    /// Adds a member, initially as a learner.
    case add(nodeName: String, address: String, becomesVoter: Bool)
    case promote(MemberID)
    case remove(MemberID)
    /// Changes a member's replication address.
    case move(MemberID, address: String)
    /// Records the new addresses of members that have already moved.
    case relocate([Relocation])
    /// All members speak this version of the protocol.
    case raiseLevel(to: Level)
}

extension MembershipChange: CustomStringConvertible {
    /// The description used in log messages.
    package var description: String {
        switch self {
        case .add(let nodeName, let address, let becomesVoter):
            "add \(nodeName) at \(address)\(becomesVoter ? "" : " as a learner")"
        case .promote(let member): "make member \(member) a voter"
        case .remove(let member): "remove member \(member)"
        case .move(let member, let address): "member \(member) is at \(address) now"
        case .relocate(let relocations):
            relocations.map { "\($0.nodeName) is at \($0.address) now" }.joined(separator: ", ")
        case .raiseLevel(let level): "raise the level to \(level)"
        }
    }
}

/// A member's current name and address.
package struct Relocation: Equatable, Sendable {
    package var member: MemberID
    package var nodeName: String
    package var address: String

    package init(member: MemberID, nodeName: String, address: String) {
        self.member = member
        self.nodeName = nodeName
        self.address = address
    }
}

/// Why a membership change was rejected.
package enum MembershipRejection: Error, Equatable, Sendable {
    case notLeader
    /// An earlier change, or an entry of this leader's term, is not committed yet: retry.
    case busy(String)
    /// The change is invalid, or would leave the cluster without a majority. The string gives the reason.
    case impossible(String)
}

/// Changes the members one at a time (dissertation §4.1 and §4.2, invariant 24). A configuration takes effect as soon
/// as it is in a log, committed or not, and is rolled back with the log.
extension RaftCore {
    /// One change at a time, and only after an entry of the current term is committed. Otherwise two leaders could each
    /// make a change that the other does not know of (Ongaro, "bug in single-server membership changes", raft-dev,
    /// 2015).
    var mayChangeMembers: Bool {
        isLeader && membership.latestIndex <= commit && log.term(at: commit) == term && !isTransferringLeadership
    }

    /// Proposes a change.
    ///
    /// - Returns: index and term of its entry; the change is made once that is committed.
    /// - Throws: ``MembershipRejection/notLeader`` if this node does not lead, ``MembershipRejection/busy(_:)`` while
    ///   an earlier change is not committed or the learner has not caught up, and
    ///   ``MembershipRejection/impossible(_:)`` if the change itself is wrong.
    package mutating func propose(_ change: MembershipChange) throws(MembershipRejection) -> (
        index: LogIndex, term: Term
    ) {
        guard isLeader, let current = membership.latest else { throw .notLeader }
        guard mayChangeMembers else {
            throw .busy("another change of the members, or the election of this leader, is not committed yet")
        }
        let index = log.lastIndex + 1
        let changed = try configuration(current, after: change, at: index)
        // A node cannot start if its log holds a configuration that it cannot decode.
        guard (try? Configuration(from: changed.encoded())) != nil else {
            throw .impossible("the name or address is not valid for a member")
        }
        let moved: MemberID? = if case .move(let id, _) = change { id } else { nil }
        if changed.level == current.level {
            try requireMajority(of: changed, without: moved)
        } else if changed.level > .oldest {
            try requireAll(of: changed)
            try requireMajority(of: changed, without: moved)
        }
        appendConfiguration(changed)
        return (index, term)
    }

    private func configuration(
        _ current: Configuration, after change: MembershipChange, at index: LogIndex
    ) throws(MembershipRejection) -> Configuration {
        switch change {
        case .add(let nodeName, let address, let becomesVoter):
            if let member = current.members.first(where: { $0.nodeName == nodeName }) {
                throw .impossible("\(nodeName) is already a member, at \(member.address)")
            }
            try requireFree(address, in: current)
            guard current.members.count < WireLimits.maxMembers else {
                throw .impossible("the cluster has \(WireLimits.maxMembers) members, which is the maximum")
            }
            // Its store is recorded when it presents one. Its id is the index of this entry, so it is unique.
            return current.adding(
                Member(
                    id: MemberID(rawValue: index.rawValue), store: .zero, role: becomesVoter ? .voterToBe : .learner,
                    address: address, nodeName: nodeName))
        case .promote(let id):
            let member = try member(id, of: current)
            guard member.role != .voter else { throw .impossible("\(member.nodeName) is already a voter") }
            guard let learner = fitLearner(id) else {
                throw .busy("\(member.nodeName) is not responding, or has no copy of the log yet")
            }
            guard isCaughtUp(learner) else {
                throw .busy(
                    "\(member.nodeName) still lacks \(lag(of: learner)) entries, and takes longer than an election "
                        + "timeout to catch up with new ones")
            }
            return current.changing(id) { $0.role = .voter }
        case .remove(let id):
            let member = try member(id, of: current)
            guard member.role != .voter || current.voters.count > 1 else {
                throw .impossible("\(member.nodeName) is the only voter")
            }
            return current.removing(id)
        case .move(let id, let address):
            let member = try member(id, of: current)
            guard !HostPort.areSame(member.address, address) else {
                throw .impossible("\(member.nodeName) is already at \(address)")
            }
            try requireFree(address, in: current)
            return current.changing(id) { $0.address = address }
        case .relocate(let relocations):
            return relocations.reduce(current) { configuration, relocation in
                configuration.changing(relocation.member) { member in
                    member.nodeName = relocation.nodeName
                    member.address = relocation.address
                }
            }
        case .raiseLevel(let level):
            guard level > current.level else { throw .impossible("the cluster is already at level \(current.level)") }
            return current.raising(to: level)
        }
    }

    /// Beyond ``Level/oldest``, the level is raised only while every member responds, because an offline member may
    /// come back with the last release.
    private func requireAll(of changed: Configuration) throws(MembershipRejection) {
        let silent = changed.members.first { member in
            // A newly elected leader assumes that every member is responsive.
            member.id != id && !(leadership?[member.id].map { $0.wasHeard && isResponsive($0) } ?? false)
        }
        if let silent { throw .busy("\(silent.nodeName) is not responding") }
    }

    private func member(_ id: MemberID, of current: Configuration) throws(MembershipRejection) -> Member {
        guard let member = current.member(id) else { throw .impossible("no member has the id \(id)") }
        return member
    }

    private func requireFree(_ address: String, in current: Configuration) throws(MembershipRejection) {
        if let member = current.members.first(where: { HostPort.areSame($0.address, address) }) {
            let owner =
                member.nodeName.isEmpty
                ? "a member that has never started: start it, or remove it by its address" : member.nodeName
            throw .impossible("\(address) is the address of \(owner)")
        }
    }

    /// Rejects a change after which the responsive voters would not be a majority, because it would stop the cluster.
    ///
    /// - Parameter moved: a member that gets another address. It does not count as responsive, because the address may
    ///   be mistyped. Only the others could then correct it.
    private func requireMajority(of changed: Configuration, without moved: MemberID?) throws(MembershipRejection) {
        let voters = changed.voters
        // A single voter is its own majority.
        if voters.count == 1, voters.first?.id == id { return }
        let quorum = voters.count / 2 + 1
        let answering = voters.count { voter in
            voter.id != moved && (voter.id == id || leadership?[voter.id].map(isFit) ?? false)
        }
        if answering < quorum, let name = voters.first(where: { $0.id == moved })?.nodeName {
            throw .impossible(
                "\(name) cannot vote while it moves, and \(answering) of the \(voters.count - 1) other voters are "
                    + "responding, but \(quorum) are needed: the cluster would stop. Start the missing ones, or move it "
                    + "with -new-addresses at every node")
        }
        guard answering >= quorum else {
            throw .impossible(
                "only \(answering) of the \(voters.count) resulting voters are responding, but \(quorum) are needed: the "
                    + "cluster would stop")
        }
    }

    /// The member counts for no further change until it has responded from its new address.
    mutating func noteMove(of member: MemberID) {
        guard let position = leadership?.position(of: member) else { return }
        leadership?.peers[position].moved()
    }

    /// Whether a member is responsive and able to vote, which requires a durable copy of the entry that records its
    /// store.
    private func isFit(_ peer: Progress) -> Bool {
        recognizes(peer.member) && peer.wasHeard && isResponsive(peer) && peer.match >= membership.latestIndex
    }

    /// A learner that could vote; nil if it does not respond, or has no copy of the log yet.
    private func fitLearner(_ member: MemberID) -> Progress? {
        leadership?[member].flatMap { isFit($0) ? $0 : nil }
    }

    /// How many committed entries a learner lacks.
    private func lag(of learner: Progress) -> Int { commit.entries(after: learner.match) }

    /// Whether a learner is close enough to become a voter, in entries or in time: over a slow link it may always be
    /// many entries behind a busy leader, but less than an election timeout (dissertation §4.2.1).
    private func isCaughtUp(_ learner: Progress) -> Bool {
        lag(of: learner) <= options.maxPromotionLag
            || learner.keepsUp(within: options.electionTimeouts.lowerBound, now: now)
    }

    /// Promotes a learner that is to become a voter, once it has caught up.
    mutating func promoteCaughtUp() {
        guard let current = membership.latest else { return }
        for member in current.members where member.role != .voter {
            guard let position = leadership?.position(of: member.id) else { continue }
            leadership?.peers[position].followRound(last: log.lastIndex, now: now)
        }
        guard mayChangeMembers else { return }
        for member in current.members where member.role == .voterToBe {
            guard let learner = fitLearner(member.id), isCaughtUp(learner) else { continue }
            if (try? propose(.promote(member.id))) != nil { return }
        }
    }

    /// The nodes that this one talks to: the other members of the counting configuration and of all later ones, and
    /// removed members that have yet to learn of it. A member that is being removed must still acknowledge that, and
    /// one that moves keeps its old address until the move is committed.
    package var peers: [Member] {
        var peers: [Member] = []
        let counting = membership.counting(commit: commit).map { [$0] } ?? []
        for configuration in counting + membership.pending(commit: commit).map(\.configuration) {
            // This node itself may be listed under the id that it had before its removal.
            for member in configuration.members
            where member.id != id && member.store != store && !peers.contains(where: { $0.id == member.id }) {
                peers.append(member)
            }
        }
        for departure in leadership?.peers.compactMap({ $0.departure?.member }) ?? []
        where !peers.contains(where: { $0.id == departure.id }) {
            peers.append(departure)
        }
        return peers
    }

    /// What a leader knows about another member, for status and metrics.
    package struct PeerProgress: Sendable, Equatable {
        package let member: MemberID
        package let match: LogIndex
        package let isInstalling: Bool
        /// The time since something last arrived, or since this node began to lead or to know the member.
        package let silence: NodeDuration
        /// Whether anything has arrived since then.
        package let wasHeard: Bool
        /// The member's last report; nil if it has not sent one yet.
        package let isDiskFull: Bool?
        package let health: HealthReport
    }

    package var progressOfPeers: [PeerProgress] {
        (leadership?.peers ?? []).map {
            PeerProgress(
                member: $0.member, match: $0.match, isInstalling: $0.mode == .installing, silence: now - $0.heardAt,
                wasHeard: $0.wasHeard, isDiskFull: $0.isDiskFull, health: $0.health)
        }
    }
}
