import NIOCore

/// Asks for a vote or, as a pre-vote, whether one would be granted. Raft §5.2, dissertation §9.6.
package struct VoteRequest: Equatable, Sendable {
    /// The candidate's term; in a pre-vote the term it would campaign in.
    package var term: Term
    package var isPreVote: Bool
    /// The leader requested this election (dissertation §3.10), so voters respond even if they still hear from it.
    package var isLeadershipTransfer: Bool
    /// Index and term of the candidate's last durable entry.
    package var lastIndex: LogIndex
    package var lastTerm: Term

    package init(term: Term, isPreVote: Bool, isLeadershipTransfer: Bool = false, lastIndex: LogIndex, lastTerm: Term) {
        self.term = term
        self.isPreVote = isPreVote
        self.isLeadershipTransfer = isLeadershipTransfer
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
    }
}

package struct VoteReply: Equatable, Sendable {
    /// Granted: the term asked for. Rejected: the voter's own term.
    package var term: Term
    package var isPreVote: Bool
    package var isGranted: Bool

    package init(term: Term, isPreVote: Bool, isGranted: Bool) {
        self.term = term
        self.isPreVote = isPreVote
        self.isGranted = isGranted
    }
}

/// Entries that follow `previousIndex` in the leader's log. Raft §5.3.
package struct AppendRequest: Equatable, Sendable {
    package var term: Term
    package var previousIndex: LogIndex
    package var previousTerm: Term
    /// The leader's commit index. The receiver commits at most what this request has verified to match.
    package var commit: LogIndex
    /// Consecutive, starting at `previousIndex + 1`; may be empty (a probe).
    package var entries: [Entry]

    package init(term: Term, previousIndex: LogIndex, previousTerm: Term, commit: LogIndex, entries: [Entry]) {
        self.term = term
        self.previousIndex = previousIndex
        self.previousTerm = previousTerm
        self.commit = commit
        self.entries = entries
    }
}

package struct AppendReply: Equatable, Sendable {
    package enum Outcome: Equatable, Sendable {
        /// Everything up to here is durable at the follower and equal to the leader's log.
        case matched(LogIndex)
        /// The entry at `previousIndex` was missing or had a different term. The hint is the index and term of the
        /// follower's last entry that may match, or (0, 0) if there is none.
        case rejected(previousIndex: LogIndex, hintIndex: LogIndex, hintTerm: Term)
    }

    package var term: Term
    package var outcome: Outcome

    package init(term: Term, outcome: Outcome) {
        self.term = term
        self.outcome = outcome
    }
}

/// Asserts leadership, carries the commit index, and opens a read-index round. Dissertation §6.4.
package struct Heartbeat: Equatable, Sendable {
    package var term: Term
    /// min(commit, what this follower is known to match), because a heartbeat may overtake appends (invariant 6).
    package var commit: LogIndex
    /// Number of the newest read-index round; the reply confirms this round and all before it.
    package var round: UInt64

    package init(term: Term, commit: LogIndex, round: UInt64) {
        self.term = term
        self.commit = commit
        self.round = round
    }
}

package struct HeartbeatReply: Equatable, Sendable {
    package var term: Term
    package var round: UInt64
    /// How far the sender knows its log to match this leader's. After a restart this is less than it has acknowledged.
    package var verified: LogIndex
    /// The sender's disk is full. Only sent to a leader that understands ``HelloFeatures/diskReports``.
    package var isDiskFull: Bool
    /// Left at its default for a leader that does not understand ``HelloFeatures/healthReports``.
    package var health: HealthReport

    package init(
        term: Term, round: UInt64, verified: LogIndex, isDiskFull: Bool = false, health: HealthReport = HealthReport()
    ) {
        self.term = term
        self.round = round
        self.verified = verified
        self.isDiskFull = isDiskFull
        self.health = health
    }
}

/// How well a follower's disks and engine keep up.
package struct HealthReport: Equatable, Sendable {
    /// It is stalled, or was a moment ago, and so should not become the leader.
    package var isUnhealthy: Bool
    /// The rate of writes that it can sustain, in KiB per second; nil if it has no backlog.
    package var pace: UInt32?
    /// How much of its disk reserve is free, at most ``maxReservePercent``; nil unless its disk is full. Only sent to a
    /// leader that understands ``HelloFeatures/spaceReports``.
    package var reservePercent: UInt8?

    package static let maxReservePercent: UInt8 = 99

    package init(isUnhealthy: Bool = false, pace: UInt32? = nil, reservePercent: UInt8? = nil) {
        self.reservePercent = reservePercent
        self.isUnhealthy = isUnhealthy
        self.pace = pace
    }
}

/// A follower asks the leader for a read index. One request serves all reads that were waiting.
package struct ReadIndexRequest: Equatable, Sendable {
    package var term: Term
    /// Chosen by the follower; a process never reuses one.
    package var context: UInt64

    package init(term: Term, context: UInt64) {
        self.term = term
        self.context = context
    }
}

package struct ReadIndexReply: Equatable, Sendable {
    package var term: Term
    package var context: UInt64
    package var index: LogIndex

    package init(term: Term, context: UInt64, index: LogIndex) {
        self.term = term
        self.context = context
        self.index = index
    }
}

/// The leader transfers leadership: the receiver stands for election at once (dissertation §3.10).
package struct TimeoutNow: Equatable, Sendable {
    package var term: Term

    package init(term: Term) {
        self.term = term
    }
}

/// A leader tells a member that its store has lost data, or holds data that a majority has lost. The member must
/// neither vote nor serve with it.
package struct StoreVerdict: Equatable, Sendable {
    package enum Finding: Equatable, Sendable {
        /// The store acknowledged everything up to here in this term, but now holds less.
        case lost(LogIndex)
        /// The store knows the entry at this index to be committed, but the leader has none there (`leaderTerm` 0) or
        /// one of another term.
        case contradicted(LogIndex, leaderTerm: Term)
    }

    package var term: Term
    package var finding: Finding

    package init(term: Term, finding: Finding) {
        self.term = term
        self.finding = finding
    }
}

/// A message from one node to another. All but the last four are for the Raft core.
package enum Message: Equatable, Sendable {
    case voteRequest(VoteRequest)
    case voteReply(VoteReply)
    case append(AppendRequest)
    case appendReply(AppendReply)
    case heartbeat(Heartbeat)
    case heartbeatReply(HeartbeatReply)
    case readIndexRequest(ReadIndexRequest)
    case readIndexReply(ReadIndexReply)
    case snapshotOffer(SnapshotOffer)
    case snapshotChunk(SnapshotChunk)
    case snapshotEnd(SnapshotEnd)
    case snapshotReply(SnapshotReply)
    case timeoutNow(TimeoutNow)
    case storeVerdict(StoreVerdict)
    case forwardedWrite(ForwardedWrite)
    case forwardedReply(ForwardedReply)
    case peerRequest(PeerRequest)
    case peerReply(PeerReply)
    case labelRequest(LabelRequest)
    case labelReply(LabelReply)

    /// The sender's term; 0 for messages that are not for the Raft core.
    package var term: Term {
        switch self {
        case .voteRequest(let message): message.term
        case .voteReply(let message): message.term
        case .append(let message): message.term
        case .appendReply(let message): message.term
        case .heartbeat(let message): message.term
        case .heartbeatReply(let message): message.term
        case .readIndexRequest(let message): message.term
        case .readIndexReply(let message): message.term
        case .snapshotOffer(let message): message.term
        case .snapshotChunk(let message): message.term
        case .snapshotEnd(let message): message.term
        case .snapshotReply(let message): message.term
        case .timeoutNow(let message): message.term
        case .storeVerdict(let message): message.term
        case .forwardedWrite, .forwardedReply, .peerRequest, .peerReply, .labelRequest, .labelReply: 0
        }
    }
}

/// The type byte of a frame.
package enum MessageType: UInt8, Sendable, CaseIterable {
    case hello = 1
    case helloReply = 2
    /// Both sides prove that they know the cluster's secret before they send anything else.
    case authenticationProof = 5
    case voteRequest = 16
    case voteReply = 17
    case append = 18
    case appendReply = 19
    case heartbeat = 20
    case heartbeatReply = 21
    case readIndexRequest = 22
    case readIndexReply = 23
    case snapshotOffer = 32
    case snapshotChunk = 33
    case snapshotReply = 34
    case snapshotEnd = 35
    /// Sent instead of a Hello by a joining node that does not know its member id yet.
    case joinRequest = 48
    case joinReply = 49
    case timeoutNow = 50
    case addressRequest = 52
    case addressReply = 53
    /// Only sent to members that understand ``HelloFeatures/logEnd``.
    case storeVerdict = 56
    case labelRequest = 57
    case labelReply = 58
    case forwardedWrite = 64
    case forwardedReply = 65
    /// Only sent to members that understand ``HelloFeatures/questions``.
    case peerRequest = 66
    case peerReply = 67
    /// A ``ForwardedReply`` on the control channel.
    case expeditedReply = 68
}
