import NIOCore
import VikPlatform
import VikWire

/// Raft (Ongaro and Ousterhout 2014; Ongaro's dissertation for pre-vote §9.6, check-quorum §6.2 and read index §6.4),
/// as a pure value: no I/O, no clock, no thread, no global randomness.
///
/// The shell feeds it messages, ticks and completions, then takes a ``Ready`` that says what to write, send and fetch.
/// RaftCore itself holds back what must not leave before it is durable, so a shell cannot send too early.
///
/// This file has the state and the inputs. Each topic has its own extension: `RaftCore+Election`, `+Replication`,
/// `+Persistence`, `+ReadIndex`, `+Membership`, `+MembershipChange`, `+Stores`, `+Snapshot`, `+Violations`.
/// `Invariants` checks the formulas that the fields document.
package struct RaftCore {
    package let id: MemberID
    package let store: StoreID
    package let options: RaftOptions

    // MARK: State on every node (Raft figure 2)

    /// The latest term that this node has seen. Invariant: never decreases.
    package internal(set) var term: Term
    /// The member that has this node's vote in `term`. Invariant: once set, it stays until the term ends.
    var vote: MemberID
    var log: RaftLog
    /// The highest index known to be committed. Invariant: never decreases; `baseIndex <= commit <= lastIndex`.
    package internal(set) var commit: LogIndex

    // MARK: Role

    /// The leader of `term`, if known. Invariant: `leader == id` exactly while this node leads.
    package internal(set) var leader: MemberID?
    /// Nil unless this node is a candidate or pre-candidate. Invariant: nil while this node leads.
    var candidacy: Candidacy?
    /// Nil unless this node leads.
    var leadership: Leadership?
    /// The index up to which this log is known to match the current leader's. Invariant: `verified <= lastIndex`.
    var verified: LogIndex = 0
    /// The leader has not been told yet how much of `verified` is durable.
    var owesAcknowledgement = false

    // MARK: Members

    var membership: Membership
    var stores = StoreRecords()
    /// The connections that carry entries, as the transport last reported them.
    var appendConnections: [MemberID: AppendConnection] = [:]
    /// Why this node must stop using its store. Once this is set, the node accepts no more messages.
    package internal(set) var storeLoss: StoreLoss?

    // MARK: Time, in ticks

    var now: NodeInstant = .start
    var electionElapsed = NodeDuration.zero
    var electionTimeout = NodeDuration.zero
    var random: SplitMix64

    // MARK: Local disk

    var durability: Durability
    /// Whether a snapshot is replacing the log and state. No appends are accepted in the meantime.
    package internal(set) var isInstalling = false
    /// The tick since which the log store has had no room: entries stay in memory, votes are still saved.
    var logIsFullSince: NodeInstant?
    /// Reported to the leader. It does not affect votes, because similar nodes fill up together.
    package var isDiskFull = false
    /// Reported to the leader too.
    package var health = HealthReport()

    /// Whether the shell could not serve clients yet, because of a large backlog of committed entries or a job that
    /// hangs. If so, this node stands for election later than the others and declines leadership transfers.
    package var isBehind = false
    /// While set, this node neither votes nor stands for election.
    package var abstains: Bool = false
    /// Until then this node leaves elections to the others, because its entries were lost while it led (invariant 56).
    var yieldsUntil: NodeInstant = .start

    // MARK: Output

    /// The read indexes that this node's shell waits for.
    var ownReads: OwnReads?
    /// What the next ``Ready`` will carry, except groups and messages, which ``Durability`` keeps.
    var output = Ready()

    /// - Parameters:
    ///   - state: the state recovered from disk.
    ///   - seed: for the election timeouts. Must differ on every node.
    package init(id: MemberID, store: StoreID, options: RaftOptions, restoring state: RestoredState, seed: UInt64) {
        self.id = id
        self.store = store
        self.options = options
        self.term = state.hardState.term
        self.vote = state.hardState.vote
        self.log = RaftLog(
            baseIndex: state.baseIndex, baseTerm: state.baseTerm, lastIndex: state.lastIndex, runs: state.termRuns)
        self.commit = max(state.baseIndex, min(state.hardState.commit, state.lastIndex))
        self.durability = Durability(savedCommit: commit)
        self.membership = Membership(configurations: state.configurations)
        self.random = SplitMix64(seed: seed)
        precondition(log.lastTerm <= max(term, state.baseTerm), "no entry is of a later term than the node has seen")
        resetElectionTimer()
    }

    // MARK: Queries

    package var role: RaftRole {
        if leadership != nil { return .leader }
        guard let candidacy else { return .follower }
        return candidacy.isPreVote ? .preCandidate : .candidate
    }
    package var isLeader: Bool { leadership != nil }
    package var lastIndex: LogIndex { log.lastIndex }
    /// The last entry that this node's disk has.
    package var durableIndex: LogIndex { log.stable }
    /// The entry before the first one that this log holds.
    package var baseIndex: LogIndex { log.baseIndex }
    /// Entries up to here may be applied: committed, and durable in this node's own log (invariant 3).
    package var applicable: LogIndex { min(commit, log.stable) }
    /// Bytes proposed and not yet committed, or committed by the others' disks and not yet on this node's own.
    package var unsettledBytes: Int { log.cachedBytes(after: applicable) }

    /// The term of the entry at `index`, if the log has it.
    package func termOfEntry(at index: LogIndex) -> Term? { log.term(at: index) }

    /// Every entry from here on is cached.
    package var firstCachedIndex: LogIndex { log.cacheStart }

    /// Cached entries from `first` on; nil if they must be read from disk.
    package func cachedEntries(from first: LogIndex, through last: LogIndex, maxBytes: Int, maxCount: Int) -> [Entry]? {
        log.entries(from: first, through: last, maxBytes: maxBytes, maxCount: maxCount)
    }

    /// The ticks until a heartbeat, quorum check or election is due; 1 while any other timeout may be running.
    package var ticksUntilTimeout: Int {
        guard leader != nil, ownReads == nil, !isTransferringLeadership, !isInstalling else { return 1 }
        guard let elapsed = leadership?.heartbeatElapsed else {
            return max(1, (electionTimeout - electionElapsed).ticks)
        }
        let untilHeartbeat = options.heartbeatInterval - elapsed
        let untilQuorumCheck = options.electionTimeouts.lowerBound - electionElapsed
        return max(1, min(untilHeartbeat, untilQuorumCheck).ticks)
    }

    /// Whether a node that does not lead should stand for election now.
    private var isElectionDue: Bool {
        // A node that is behind waits longer, so that a fitter one goes first.
        let extraWait: NodeDuration = isBehind ? options.electionTimeouts.lowerBound : .zero
        if electionElapsed >= electionTimeout + extraWait { return true }
        // The only member has nobody to wait for.
        return isOnlyMember && candidacy == nil
    }

    // MARK: Inputs

    /// Advances time by one tick, the only unit of time here.
    package mutating func tick() {
        now += .tick
        electionElapsed += .tick
        if isLeader {
            tickLeader()
        } else if candidacy?.ownVoteSequence != nil {
            // This node's own vote is still being written to a slow disk. A higher term would only queue behind it.
        } else if isElectionDue {
            campaignIfAllowed()
        }
        tickOwnRead()
    }

    /// Proposes entries in order, all or none.
    ///
    /// - Returns: the index of the first entry and the term of all; nil if nothing was proposed, because this node does
    ///   not lead, is transferring leadership, or has too many bytes waiting to be committed.
    package mutating func propose(_ proposals: [Proposal]) -> (first: LogIndex, term: Term)? {
        guard isLeader, !isTransferringLeadership, !proposals.isEmpty, unsettledBytes < options.maxUncommittedBytes
        else {
            return nil
        }
        let first = log.lastIndex + 1
        log.append(Entry.batch(from: first, term: term, proposals))
        return (first, term)
    }

    /// Handles a message from the store `sender` of member `from`.
    ///
    /// - Returns: whether the shell must handle the message too, because it is part of a snapshot from the leader, or a
    ///   reply to one that this leader sends. The core has then checked its sender and term.
    /// - Throws: ``PeerViolation``, without changing any state, if no correct member sends this message.
    @discardableResult
    package mutating func step(
        _ message: Message, from: MemberID, store sender: StoreID
    ) throws(PeerViolation) -> Bool {
        guard from != id, stores.shown(by: from) == sender, message.term <= WireLimits.maxTerm, storeLoss == nil,
            !isDistrusted(from)
        else {
            heard(from, store: sender)
            return false
        }
        if message.term >= term, let violation = checkTermJump(to: message.term) ?? violation(of: message, from: from) {
            throw violation
        }
        heard(from, store: sender)
        if case .voteRequest(let request) = message {
            // Vote requests come first, because this node may reject one without adopting its term.
            stepVoteRequest(request, from: from)
            return false
        }
        if message.term < term {
            stepStale(message, from: from)
            return false
        }
        if message.term > term, !message.isGrantedPreVote {
            becomeFollower(term: message.term, leader: nil)
        }
        switch message {
        case .voteRequest: break
        case .voteReply(let reply): stepVoteReply(reply, from: from)
        case .append(let request): stepAppend(request, from: from)
        case .appendReply(let reply): stepAppendReply(reply, from: from)
        case .heartbeat(let heartbeat): stepHeartbeat(heartbeat, from: from)
        case .heartbeatReply(let reply): stepHeartbeatReply(reply, from: from)
        case .readIndexRequest(let request): stepReadIndexRequest(request, from: from)
        case .readIndexReply(let reply): stepReadIndexReply(reply, from: from)
        case .snapshotOffer(let offer): return stepSnapshotOffer(offer, from: from)
        case .snapshotChunk, .snapshotEnd: return stepSnapshotPart(from: from)
        case .snapshotReply: return stepSnapshotReply(from: from)
        case .timeoutNow: stepTimeoutNow(from: from)
        case .storeVerdict(let verdict): stepStoreVerdict(verdict, from: from)
        case .forwardedWrite, .forwardedReply, .peerRequest, .peerReply, .labelRequest, .labelReply:
            preconditionFailure("the shell handles messages that are not for the core")
        }
        return false
    }

    /// Replies to a message from an earlier term with this node's term. Otherwise a node that was partitioned and has a
    /// higher term could neither follow nor be elected (etcd#8243).
    private mutating func stepStale(_ message: Message, from: MemberID) {
        switch message {
        case .append, .heartbeat:
            sendOnceTermIsDurable(.heartbeatReply(HeartbeatReply(term: term, round: 0, verified: 0)), to: from)
        case .voteRequest, .voteReply, .appendReply, .heartbeatReply, .readIndexRequest, .readIndexReply,
            .snapshotOffer, .snapshotChunk, .snapshotEnd, .snapshotReply, .timeoutNow, .storeVerdict, .forwardedWrite,
            .forwardedReply, .peerRequest, .peerReply, .labelRequest, .labelReply:
            break
        }
    }

    // MARK: Output

    /// Returns the work that has accumulated since the last call.
    package mutating func takeReady() -> Ready {
        if isLeader { continueTransfer() }
        if isLeader {
            startReadRound()
            replicateToAll()
        }
        var ready = Ready()
        swap(&ready, &output)
        ready.persist = takePersistGroup()
        ready.messages = durability.takeMessages()
        log.trimCache(to: options.entryCacheBytes, notAfter: commit)
        return ready
    }

    mutating func send(_ message: Message, to member: MemberID) {
        durability.send(message, to: member)
    }

    /// Sends a message that claims term and vote, once both are durable.
    mutating func sendOnceTermIsDurable(_ message: Message, to member: MemberID) {
        durability.sendOnceTermIsDurable(message, to: member)
    }
}

package enum RaftRole: Sendable {
    case follower
    case preCandidate
    case candidate
    case leader
}

/// RaftCore's initial state: the hard state and a summary of the recovered log.
package struct RestoredState: Sendable {
    package var hardState = HardState()
    package var baseIndex: LogIndex = 0
    package var baseTerm: Term = 0
    package var lastIndex: LogIndex = 0
    package var termRuns: [TermRun] = []
    /// In log order, starting with the configuration stored in the engine.
    package var configurations: [IndexedConfiguration] = []

    package init() {}

    /// The last configuration with this store, if the newest removes its member and is not known to be committed. The
    /// others may then still need its vote, or its log (invariant 8).
    package func configurationBeforePendingRemoval(of store: StoreID) -> IndexedConfiguration? {
        guard let newest = configurations.last, newest.index > hardState.commit,
            let previous = configurations.dropLast().last,
            let own = previous.configuration.members.first(where: { $0.store == store }),
            newest.configuration.member(own.id) == nil
        else { return nil }
        return previous
    }
}

extension Message {
    fileprivate var isGrantedPreVote: Bool {
        if case .voteReply(let reply) = self { reply.isPreVote && reply.isGranted } else { false }
    }
}
