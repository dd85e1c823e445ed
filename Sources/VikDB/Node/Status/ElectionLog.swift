import Logging
import VikPlatform
import VikService
import VikWire

/// Logs the story of elections: who campaigned, who won, who stepped down, and why. It compares the core's state from
/// one loop iteration to the next, so the core needs no logger.
///
/// A node that cannot win campaigns twice a second, so only its first attempts are logged, and then a reminder at
/// growing intervals.
struct ElectionLog {
    /// What the core looked like after a loop iteration.
    struct State: Equatable {
        var role = RaftRole.follower
        var term: Term = 0
        var leader: MemberID?
        var isTransferring = false
        /// False before the cluster is founded or joined, and after this node is removed.
        var isMember = false
    }

    /// Campaigns that are logged while there is no leader. A split vote or two is part of a normal failover.
    private static let maxLoggedCampaigns = 3

    private let logger: Logger
    private let members: MemberDirectory
    private var last = State()
    private var observedAt: NodeInstant = .start
    /// The leader and term that were last logged.
    private var followed: (leader: MemberID, term: Term)?
    /// The tick since which this member has had no leader; nil while it has one.
    private var leaderlessSince: NodeInstant?
    /// Whether a line has said that there is no leader, so that the next one must be logged even if it is the same.
    private var isVacancyLogged = false
    /// A lossy link causes one failed pre-vote after another, in the same term.
    private var termOfLoggedPreVote: Term?
    private var campaigns = 0
    private var reminder: Reminder<NodeClock>
    /// The time without a leader before the first warning.
    private let patience: NodeDuration

    init(_ logger: Logger, members: MemberDirectory, options: NodeOptions) {
        self.logger = logger
        self.members = members
        patience = 10 * options.raft.electionTimeouts.upperBound
        reminder = Reminder(first: options.reminderInterval, longest: options.maxReminderInterval)
    }

    /// Collecting the state is too expensive for every loop iteration. A role changes only on a tick, or together with
    /// the term or the leader.
    func isDue(term: Term, leader: MemberID?, now: NodeInstant) -> Bool {
        now != observedAt || term != last.term || leader != last.leader
    }

    /// A transfer can be over before the next tick.
    mutating func noteTransfer() { last.isTransferring = true }

    /// - Parameters:
    ///   - isLeaderNamed: whether the leader's name is known. Until then it is not logged.
    ///   - peers: the links, which may be the reason why this node knows no leader.
    ///   - whyNotLeading: why this node would step down of its own accord.
    mutating func observe(
        _ state: State, isLeaderNamed: Bool, peers: [PeerStatus], now: NodeInstant, whyNotLeading: () -> String
    ) {
        observedAt = now
        if state != last {
            if last.role == .leader, state.role != .leader { steppedDown(state, whyNotLeading) }
            if state.role != last.role || state.term != last.term { noteRole(state) }
            last = state
        }
        guard let leader = state.leader else { return noteVacancy(state, peers, now: now) }
        leaderlessSince = nil
        campaigns = 0
        guard isLeaderNamed, isVacancyLogged || followed?.leader != leader || followed?.term != state.term else {
            return
        }
        if state.role != .leader { log("following the leader", state, ["leader": name(of: leader)]) }
        followed = (leader, state.term)
        isVacancyLogged = false
        _ = reminder.isDue(nil, at: now)
    }

    /// Also for a node that does not campaign: a learner, or one that is not connected to a majority.
    private mutating func noteVacancy(_ state: State, _ peers: [PeerStatus], now: NodeInstant) {
        leaderlessSince = state.isMember ? leaderlessSince ?? now : nil
        guard let since = leaderlessSince, now - since >= patience, reminder.isDue("", at: now) else { return }
        isVacancyLogged = true
        var metadata: Logger.Metadata = ["term": "\(state.term)", "seconds": "\((now - since).seconds)"]
        let cutOff = peers.filter { !$0.isConnected && !$0.isStopped }
        guard !cutOff.isEmpty else {
            return logger.warning(
                "no leader has been elected: check that a majority of the voters is running and connected",
                metadata: metadata)
        }
        metadata["peers"] = "\(cutOff.map(\.address).joined(separator: ","))"
        logger.warning(
            "no leader is known here, but peers behind broken links may have one: vikdb status shows the links",
            metadata: metadata)
    }

    private func steppedDown(_ state: State, _ whyNotLeading: () -> String) {
        let cause =
            state.term == last.term
            ? whyNotLeading() : last.isTransferring ? "leadership was transferred" : "another node has a higher term"
        log("stepped down: \(cause)", last)
    }

    private mutating func noteRole(_ state: State) {
        switch state.role {
        case .preCandidate where !isVacancyLogged && termOfLoggedPreVote != state.term:
            isVacancyLogged = true
            termOfLoggedPreVote = state.term
            if let leader = last.leader {
                log("starting an election: the leader has gone silent", state, ["leader": name(of: leader)])
            } else {
                log("starting an election: no leader is known", state)
            }
        case .candidate:
            campaigns += 1
            guard campaigns <= Self.maxLoggedCampaigns else { return }
            // Only a transfer skips the pre-vote.
            let isTransfer = last.role == .follower && last.leader != nil
            log("campaigning: " + (isTransfer ? "the leader is handing over" : "a majority would vote"), state)
        case .leader: log("won the election", state)
        case .follower, .preCandidate: break
        }
    }

    private func name(of member: MemberID) -> Logger.MetadataValue { "\(members.nodeName(of: member))" }

    private func log(_ message: String, _ state: State, _ metadata: Logger.Metadata = [:]) {
        logger.notice("\(message)", metadata: metadata.merging(["term": "\(state.term)"]) { $1 })
    }
}
