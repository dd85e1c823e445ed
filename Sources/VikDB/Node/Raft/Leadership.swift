import VikPlatform
import VikWire

/// The state that only a leader has (Raft figure 2). It exists only while the node leads.
struct Leadership {
    /// The tick of the election.
    let since: NodeInstant
    /// The progress of the other members, and for a while of those that were removed. Invariant: sorted by member.
    var peers: [Progress]
    /// Read indexes that members wait for.
    var reads = ReadRounds()
    /// The leadership transfer in progress.
    var transfer: LeadershipTransfer?
    /// Members whose store has lost data, or holds data that a majority has lost. They are sent only this finding, and
    /// their messages are ignored.
    var findings: [MemberID: StoreVerdict.Finding] = [:]
    /// How long a voter has had the entries that the leader is still writing, since the log's last housekeeping.
    var timeBehindVoter: NodeDuration = .zero
    /// The time since the last heartbeat.
    private(set) var heartbeatElapsed = NodeDuration.zero

    init(of members: [MemberID], next: LogIndex, at now: NodeInstant) {
        since = now
        peers = members.map { Progress(member: $0, next: next, heardAt: now) }
    }

    func position(of member: MemberID) -> Int? {
        peers.firstIndex { $0.member == member }
    }

    subscript(member: MemberID) -> Progress? {
        position(of: member).map { peers[$0] }
    }

    /// Counts one tick. Returns whether heartbeats are due, which are sent every `interval`.
    mutating func tick(interval: NodeDuration) -> Bool {
        heartbeatElapsed += .tick
        guard heartbeatElapsed >= interval else { return false }
        heartbeatElapsed = .zero
        return true
    }

    /// Marks every peer inactive at the start of a new check-quorum period (dissertation §6.2).
    mutating func beginActivityPeriod() {
        for position in peers.indices { peers[position].isActive = false }
    }

    /// What to send next to the member at `position`; nil if there is nothing for now.
    mutating func nextTransmission(
        at position: Int, log: RaftLog, term: Term, commit: LogIndex, options: RaftOptions
    ) -> Transmission? {
        guard findings.isEmpty || findings[peers[position].member] == nil else { return nil }
        return peers[position].nextTransmission(log: log, term: term, commit: commit, options: options)
    }

    /// Ensures that entries up to `index` are sent to `member` without being held back for batching.
    mutating func awaitLog(through index: LogIndex, at member: MemberID) {
        guard let position = position(of: member) else { return }
        peers[position].awaited = max(peers[position].awaited, index)
    }

    /// Forgets the progress of a member whose store was replaced or has lost entries, because its acknowledgements no
    /// longer hold.
    ///
    /// - Returns: whether this leader sends anything to the member.
    mutating func startOver(with member: MemberID, next: LogIndex, at now: NodeInstant) -> Bool {
        guard let position = position(of: member) else { return false }
        let departure = peers[position].departure
        peers[position] = Progress(member: member, next: next, heardAt: now)
        peers[position].departure = departure
        return true
    }

    // MARK: Membership changes

    /// Adopts the configuration in entry `index`. Its members get the log, and for a while so do those that it removes.
    mutating func follow(
        _ configuration: Configuration, after previous: Configuration?, at index: LogIndex, own: MemberID,
        now: NodeInstant
    ) {
        for member in configuration.members where member.id != own {
            if let position = position(of: member.id) {
                peers[position].departure = nil
            } else {
                peers.append(Progress(member: member.id, next: index, heardAt: now))
            }
        }
        for member in previous?.members ?? [] where configuration.member(member.id) == nil {
            guard let position = position(of: member.id) else { continue }
            peers[position].departure = Progress.Departure(member: member, index: index, until: nil)
        }
        peers.sort { $0.member < $1.member }
    }

    /// Stops sending to removed members `patience` after their removal was committed. By then they have usually
    /// learned of it. Others learn of it from the first member that they dial.
    mutating func endDepartures(commit: LogIndex, patience: NodeDuration, at now: NodeInstant) {
        for position in peers.indices.reversed() {
            guard let departure = peers[position].departure, departure.index <= commit else { continue }
            if let until = departure.until {
                if now >= until { peers.remove(at: position) }
            } else {
                peers[position].departure?.until = now + patience
            }
        }
    }

    // MARK: Invariants

    /// The first violated invariant, as a formula; nil if all hold.
    func violatedInvariant(lastIndex: LogIndex) -> String? {
        for peer in peers {
            if let formula = peer.violatedInvariant(lastIndex: lastIndex) { return "\(formula) of \(peer.member)" }
        }
        return firstViolated([
            ("peers are sorted by member", peers.map(\.member).isStrictlyAscending),
            ("confirmedRound <= reads.newest", peers.allSatisfy { $0.confirmedRound <= reads.newest }),
        ])
    }
}

/// A leadership transfer (dissertation §3.10). The leader accepts no proposals until another node leads, or until the
/// transfer has taken too long.
struct LeadershipTransfer {
    private(set) var target: MemberID
    /// Whether the caller chose the target, so that no other member may be substituted.
    let isTargetNamed: Bool
    /// The tick at which it began.
    let since: NodeInstant
    /// The tick at which the target was told to stand for election; nil until then.
    var toldAt: NodeInstant?
    /// Earlier targets that did not stand for election.
    private(set) var unwilling: [MemberID] = []

    init(target: MemberID, isTargetNamed: Bool, since: NodeInstant) {
        self.target = target
        self.isTargetNamed = isTargetNamed
        self.since = since
    }

    mutating func passOn(to other: MemberID) {
        unwilling.append(target)
        target = other
        toldAt = nil
    }
}
