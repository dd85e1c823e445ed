import DequeModule
import NIOCore
import VikPlatform
import VikWire

/// What a leader knows about another member's log, and what it sends next.
///
/// *Probing*, one append at a time, finds where the two logs agree. *Replicating* streams appends ahead of their
/// acknowledgements, inside a window that is bounded in messages and bytes (dissertation §10.2.2), and batches entries
/// for a member that is not needed for the majority. *Installing* sends no appends, because the member needs entries
/// that this log no longer has and is sent a snapshot.
struct Progress {
    enum Mode: Equatable {
        case probing
        case replicating
        case installing
    }

    let member: MemberID
    var mode: Mode = .probing
    /// The member's durable log is known to equal this one up to here. Invariant: `match < next`, `match <= lastIndex`.
    var match: LogIndex = 0
    /// The first index to send next. Invariant: `next <= lastIndex + 1`; while replicating, `next - 1` is the last
    /// index in flight, or `match` if nothing is.
    private(set) var next: LogIndex
    /// Probing: an append is in flight, and nothing more is sent before it or the next heartbeat is answered.
    var isPaused = false
    /// Replicating: entries for the next append are being read from disk.
    private var isFetching = false

    /// An operation is waiting for the member's log to reach this index.
    var awaited: LogIndex = 0

    /// Whether anything arrived since the leader last counted its quorum.
    var isActive = true
    /// The tick at which something last arrived, or at which this leader began to wait for it.
    private(set) var heardAt: NodeInstant
    private(set) var wasHeard = false
    /// Whether its last reply to a heartbeat reported a full disk; nil if there was none.
    private(set) var isDiskFull: Bool?
    /// From the same reply.
    private(set) var health = HealthReport()
    /// The newest read-index round that it confirmed.
    private(set) var confirmedRound: UInt64 = 0
    /// `match` when the last heartbeat was answered. If it has not changed since, and appends are in flight, one may be
    /// lost.
    private var matchAtHeartbeat: LogIndex = 0

    /// `match` when the connection for entries last timed out although the member was responding on the other one.
    var matchAtTimeout: LogIndex?
    /// Whether no entry has arrived since then, as on a path that loses only large packets.
    var losesEntries: Bool { matchAtTimeout == match }

    /// The tick before which no snapshot is sent, and how many transfers in a row have failed.
    private var snapshotRetryAt: NodeInstant = .start
    private var snapshotFailures = 0
    /// The pause after a failed transfer grows to at most 64 times its first length.
    private static let maxBackoffDoublings: Int = 6

    /// Set for a removed member, which receives the log until it learns of its removal; nil for a current member.
    var departure: Departure?

    /// For a learner: the last log index and the tick at the start of its current catch-up round.
    private var round: (last: LogIndex, since: NodeInstant)?
    /// The duration of the last round.
    private var lastRoundTime: NodeDuration?

    struct Departure {
        /// The member as recorded in the previous configuration.
        let member: Member
        /// The entry that removed it.
        let index: LogIndex
        /// The tick at which the leader stops waiting for the member to learn of its removal; nil until the entry is
        /// committed.
        var until: NodeInstant?
    }

    private struct InFlight {
        let lastIndex: LogIndex
        let bytes: Int
    }
    /// Appends that are not acknowledged yet. Invariant: `match < lastIndex` of each, ascending.
    private var window: Deque<InFlight> = []
    /// Invariant: the sum of `bytes` in the window.
    private var windowBytes = 0

    init(member: MemberID, next: LogIndex, heardAt: NodeInstant) {
        self.member = member
        self.next = next
        self.heardAt = heardAt
    }

    // MARK: Sending

    /// What to send next; nil if the member has everything, or must answer first.
    mutating func nextTransmission(
        log: RaftLog, term: Term, commit: LogIndex, options: RaftOptions
    ) -> Transmission? {
        guard next <= log.lastIndex, canSend(options), !gathers(log, commit: commit, options) else { return nil }
        guard let previousTerm = log.term(at: next - 1) else { return .snapshot }
        if let entries = log.entries(
            from: next, through: log.lastIndex, maxBytes: options.appendBytes, maxCount: WireLimits.maxEntriesPerAppend)
        {
            return append(entries, previousTerm: previousTerm, term: term, commit: commit)
        }
        // A probe needs no entries. Reading them from disk is only worthwhile once the match point is known.
        if mode == .probing { return append([], previousTerm: previousTerm, term: term, commit: commit) }
        isFetching = true
        return .fetch(
            FetchRequest(
                member: member, from: next,
                through: min(log.stable, next + WireLimits.maxEntriesPerAppend - 1),
                maxBytes: options.appendBytes))
    }

    private func canSend(_ options: RaftOptions) -> Bool {
        if isFetching { return false }
        return switch mode {
        case .installing: false
        case .probing: !isPaused
        case .replicating: window.count < options.maxInflightAppends && windowBytes < options.maxInflightBytes
        }
    }

    /// Whether to hold entries until the next acknowledgement and send them as one batch. This applies to a member that
    /// is not needed for the majority: its oldest unacknowledged append is already committed. Each append costs the
    /// member one loop iteration, and the reply costs this leader another.
    private func gathers(_ log: RaftLog, commit: LogIndex, _ options: RaftOptions) -> Bool {
        guard mode == .replicating, next > awaited, window.count >= 2, window[0].lastIndex <= commit else {
            return false
        }
        // A member that is far behind gets full appends as fast as it accepts them, unless it is silent.
        return !isActive || next >= log.cacheStart && log.cachedBytes(after: next - 1) < options.appendBytes
    }

    /// An append without entries, which finds out where the logs agree.
    mutating func probe(log: RaftLog, term: Term, commit: LogIndex) -> Transmission {
        guard let previousTerm = log.term(at: next - 1) else { return .snapshot }
        return append([], previousTerm: previousTerm, term: term, commit: commit)
    }

    /// Takes entries that were read from disk.
    ///
    /// - Returns: nil if they are no longer the next entries to send, or could not be read.
    mutating func fetched(_ entries: [Entry], log: RaftLog, term: Term, commit: LogIndex) -> Transmission? {
        guard isFetching else { return nil }
        isFetching = false
        guard mode == .replicating, let first = entries.first, let last = entries.last, first.index == next,
            log.term(at: first.index) == first.term, log.term(at: last.index) == last.term,
            let previousTerm = log.term(at: next - 1)
        else { return nil }
        return append(entries, previousTerm: previousTerm, term: term, commit: commit)
    }

    private mutating func append(
        _ entries: [Entry], previousTerm: Term, term: Term, commit: LogIndex
    ) -> Transmission {
        let request = AppendRequest(
            term: term, previousIndex: next - 1, previousTerm: previousTerm, commit: commit, entries: entries)
        if mode == .probing {
            isPaused = true
        } else if let last = entries.last?.index {
            let bytes = entries.reduce(0) { $0 + $1.bytes.readableBytes }
            window.append(InFlight(lastIndex: last, bytes: bytes))
            windowBytes += bytes
            next = last + 1
        }
        return .append(request)
    }

    // MARK: Replies

    /// What the leader must do after a reply to an append.
    enum AppendReplyAction {
        /// The member has more of the log than was known.
        case matchGrew
        /// It needs entries that this log no longer has.
        case needsSnapshot
    }

    mutating func answered(_ outcome: AppendReply.Outcome, log: RaftLog) -> AppendReplyAction? {
        switch outcome {
        case .matched(let index):
            if mode == .installing {
                guard index >= log.baseIndex else { return nil }
                // It has caught up without a snapshot, perhaps from an earlier leader.
                probe(from: index + 1)
            }
            return acknowledge(index) ? .matchGrew : nil
        case .rejected(let previousIndex, let hintIndex, let hintTerm):
            switch mode {
            case .installing:
                return nil
            case .replicating:
                if previousIndex > match { probe(from: match + 1) }
                return nil
            case .probing:
                guard previousIndex == next - 1 else { return nil }
                let place = log.lastPossibleMatch(index: min(hintIndex, previousIndex), term: hintTerm).index
                let candidate = min(place + 1, previousIndex)
                // The logs can agree only before the first entry that this one still has.
                if candidate <= log.baseIndex { return .needsSnapshot }
                probe(from: candidate)
                return nil
            }
        }
    }

    /// - Returns: false if the acknowledgement says nothing new.
    private mutating func acknowledge(_ index: LogIndex) -> Bool {
        while let first = window.first, first.lastIndex <= index {
            window.removeFirst()
            windowBytes -= first.bytes
        }
        let isNews = index > match
        match = max(match, index)
        if mode == .probing {
            mode = .replicating
            isPaused = false
            next = match + 1
        } else {
            next = max(next, match + 1)
        }
        return isNews
    }

    /// Handles the reply to a heartbeat.
    ///
    /// - Returns: whether to send an append without entries, to find out where the logs agree.
    mutating func answered(_ reply: HeartbeatReply, lastIndex: LogIndex, commit: LogIndex) -> Bool {
        isPaused = false
        isDiskFull = reply.isDiskFull
        health = reply.health
        defer { matchAtHeartbeat = match }
        switch mode {
        case .installing:
            return false
        case .probing:
            // There is no entry left to probe with. A follower that restarted must be probed although it has
            // acknowledged everything, because it accepts no commit index beyond what it knows to match.
            return next > lastIndex
        case .replicating where window.isEmpty:
            // The follower restarted, and a late acknowledgement of its earlier process ended the probing too soon.
            return reply.verified < min(commit, match)
        case .replicating:
            // No progress since the last heartbeat, although appends are in flight: one may be lost.
            return match == matchAtHeartbeat
        }
    }

    /// - Returns: whether the member had not confirmed the round before.
    mutating func confirm(round: UInt64) -> Bool {
        guard round > confirmedRound else { return false }
        confirmedRound = round
        return true
    }

    /// Something arrived from the member.
    mutating func heard(at tick: NodeInstant) {
        isActive = true
        wasHeard = true
        heardAt = tick
    }

    /// What arrived from its old address says nothing about the new one.
    mutating func moved() { wasHeard = false }

    /// The connection broke: what was in flight may be lost.
    mutating func disconnected() {
        switch mode {
        case .installing: break  // The transfer notices by itself.
        case .probing: isPaused = false  // Keep `next`: from `match`, it might need a snapshot.
        case .replicating: probe(from: match + 1)
        }
    }

    /// Forgets the appends in flight and probes again for the point where the logs agree, starting at `next`.
    mutating func probe(from next: LogIndex) {
        mode = .probing
        isPaused = false
        isFetching = false
        self.next = max(next, match + 1)
        window.removeAll()
        windowBytes = 0
    }

    // MARK: Snapshots

    /// The member needs a snapshot.
    ///
    /// - Returns: whether to start a transfer now; false during a transfer and during the backoff after a failed one.
    mutating func beginInstalling(at now: NodeInstant) -> Bool {
        guard mode != .installing else { return false }
        guard now >= snapshotRetryAt else {
            isPaused = true
            return false
        }
        probe(from: match + 1)
        mode = .installing
        return true
    }

    /// - Parameters:
    ///   - installed: the member has everything up to here; nil if the transfer failed.
    ///   - pause: the wait before the next transfer after a failure. It doubles with each failure, up to 64 times.
    mutating func endInstalling(through installed: LogIndex?, at now: NodeInstant, pause: NodeDuration) {
        if let installed {
            match = max(match, installed)
            probe(from: installed + 1)
            snapshotFailures = 0
        } else {
            probe(from: match + 1)
            isPaused = true
            let backoffFactor: Int = 1 << min(snapshotFailures, Self.maxBackoffDoublings)
            snapshotRetryAt = now + backoffFactor * pause
            snapshotFailures += 1
        }
    }

    // MARK: Learners

    /// A learner catches up in rounds. A round ends once the learner has every entry that the log held when the round
    /// began (dissertation §4.2.1).
    mutating func followRound(last: LogIndex, now: NodeInstant) {
        if let round {
            guard match >= round.last else { return }
            lastRoundTime = now - round.since
        }
        round = (last, now)
        awaited = last
    }

    /// Whether it gets the newest entries, and both the last round and the current one took less than `limit`.
    func keepsUp(within limit: NodeDuration, now: NodeInstant) -> Bool {
        guard mode == .replicating, let last = lastRoundTime, let round else { return false }
        return last < limit && now - round.since < limit
    }

    // MARK: Invariants

    /// The first violated invariant, as a formula; nil if all hold.
    func violatedInvariant(lastIndex: LogIndex) -> String? {
        firstViolated([
            ("match < next", match < next),
            ("match <= lastIndex", match <= lastIndex),
            ("next <= lastIndex + 1", next <= lastIndex + 1),
            ("next - 1 is in flight or match", mode != .replicating || next - 1 == window.last?.lastIndex ?? match),
            ("match < lastIndex in flight", window.first.map { match < $0.lastIndex } ?? true),
            ("the window ascends", window.map(\.lastIndex).isStrictlyAscending),
            ("windowBytes is the sum of the window", windowBytes == window.reduce(0) { $0 + $1.bytes }),
            ("only replicating fills the window", mode == .replicating || window.isEmpty && !isFetching),
        ])
    }
}

/// What a leader sends a member next.
enum Transmission {
    case append(AppendRequest)
    /// Entries that must be read from disk first.
    case fetch(FetchRequest)
    /// The member needs entries that this log no longer has.
    case snapshot
}
