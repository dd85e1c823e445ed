import DequeModule
import VikWire

/// Client reads and join requests that are waiting for a read index. One index serves all those that arrived while the
/// previous index was pending.
struct ReadQueue {
    private(set) var reads = PendingReads()
    private(set) var joins = PendingJoins()
    /// Reads that could be served, but whose clients want a later index than is applied. The lowest index comes last.
    private var early: [PendingReads.Pending] = []
    /// Identifies the newest request. Starts at a random number, so that no reply to an earlier process of this node
    /// matches.
    private var context: UInt64
    /// Whether a request that will return the commit index is in flight. The next tick clears this in case it is lost.
    private var isAskingForCommit = false

    init(firstContext: UInt64) {
        context = firstContext
    }

    mutating func append(_ read: PendingReads.Pending) {
        reads.append(read)
    }

    /// Adds a read that needs no read index, and waits for its ``PendingReads/Pending/minIndex`` alone.
    mutating func appendStale(_ read: PendingReads.Pending) {
        var (low, high) = (0, early.count)
        while low < high {
            let middle = (low + high) / 2
            if early[middle].minIndex < read.minIndex { high = middle } else { low = middle + 1 }
        }
        early.insert(read, at: low)
    }

    var count: Int { reads.count + early.count }
    /// Whether a watcher is waiting for the next change.
    var awaitsChanges: Bool { early.contains { $0.isForChanges } }

    mutating func append(_ join: PendingJoins.Pending) {
        joins.append(join)
    }

    /// - Parameters:
    ///   - isDue: whether to request an index even if no read needs one. Reads that arrive in the meantime do not wait
    ///     for that reply.
    ///   - forCommit: whether a watcher is waiting for just the commit index.
    mutating func askForIndex(of core: inout RaftCore, isDue: Bool, forCommit: Bool) {
        let isAwaited = reads.isGathering || joins.isGathering || isDue || forCommit && !isAskingForCommit
        guard isAwaited, !reads.isAsking, !joins.isAsking else { return }
        isAskingForCommit = true
        reads.startAsking()
        joins.startAsking()
        context &+= 1
        core.requestReadIndex(context)
    }

    /// - Returns: the violation, if no correct leader gives this index.
    mutating func confirm(_ read: ConfirmedRead) -> PeerViolation? {
        guard read.context == context else { return nil }
        isAskingForCommit = false
        joins.confirm(at: read.index)
        return reads.confirm(at: read.index).map { .readIndexWentBack(from: $0, to: read.index) }
    }

    /// The reads that may be served, in jobs of at most `maxReads` gets. Any other query may take long, so it gets a
    /// job of its own.
    mutating func takeServable(applied: LogIndex, maxReads: Int) -> [[PendingReads.Pending]] {
        var servable = reads.takeServable(applied: applied)
        if servable.contains(where: { $0.minIndex > applied }) {
            for read in servable where read.minIndex > applied { appendStale(read) }
            servable.removeAll { $0.minIndex > applied }
        }
        while let read = early.last, read.minIndex <= applied { servable.append(early.removeLast()) }
        guard !servable.isEmpty else { return [] }
        var jobs: [[PendingReads.Pending]] = []
        var gets: [PendingReads.Pending] = []
        for read in servable {
            guard case .query(.get, _) = read.request else {
                jobs.append([read])
                continue
            }
            gets.append(read)
            if gets.count == maxReads {
                jobs.append(gets)
                gets = []
            }
        }
        if !gets.isEmpty { jobs.append(gets) }
        return jobs
    }

    mutating func takeAnswerableJoins(commit: LogIndex) -> [PendingJoins.Pending] {
        joins.takeConfirmed(through: commit)
    }

    /// Responds to the requests that have timed out.
    mutating func expire(at now: UInt64, _ replies: inout ReplyBatch) {
        isAskingForCommit = false
        while let (read, isConfirmed) = reads.popFirst(expiredAt: now) {
            read.reject(isConfirmed ? .behind : .noQuorum, &replies)
        }
        if !early.isEmpty {
            for read in early where read.deadline <= now { read.reject(.behind, &replies) }
            early.removeAll { $0.deadline <= now }
        }
        if joins.count > 0 {
            for join in joins.takeExpired(at: now) { join.answer(nil) }
        }
    }

    mutating func refuseAll(_ refusal: Refusal, _ replies: inout ReplyBatch) {
        for read in reads.takeAll() + early { read.reject(refusal, &replies) }
        early = []
        for join in joins.takeExpired(at: .max) { join.answer(nil) }
    }
}

/// Reads in progress, in three stages: gathering for the next read index, waiting for that index, and waiting for the
/// engine to apply it. Each stage is in order of arrival, so the oldest read comes first.
struct PendingReads {
    enum Request: Sendable {
        case query(Query, Caller<ReadOutcome>)
        /// A backup waits here until the state is fresh enough to begin.
        case backup(isStale: Bool, Caller<BackupOutcome>)
    }

    struct Pending: Sendable {
        let request: Request
        /// The lowest applied index that the client accepts.
        var minIndex: LogIndex = 0
        /// The arrival time, on ``MonotonicClock``. Used only for metrics.
        let since: UInt64
        let deadline: UInt64

        var isForChanges: Bool { if case .query(.changes, _) = request { true } else { false } }

        func reject(_ refusal: Refusal, _ replies: inout ReplyBatch) {
            switch request {
            case .query(_, let caller): replies.append(.notServed(refusal), to: caller)
            case .backup(_, let caller): replies.append(.notServed(refusal), to: caller)
            }
        }
    }

    private struct Confirmed {
        let index: LogIndex
        var reads: Deque<Pending>
    }

    private var gathering: Deque<Pending> = []
    private var asking: Deque<Pending> = []
    private var confirmed: Deque<Confirmed> = []
    /// Whether the indexes in `confirmed` are non-decreasing. False only if a leader violates the protocol.
    private var isInOrder = true
    private(set) var count = 0

    var isGathering: Bool { !gathering.isEmpty }
    var isAsking: Bool { !asking.isEmpty }

    mutating func append(_ read: Pending) {
        gathering.append(read)
        count += 1
    }

    /// All gathered reads share the next read index.
    mutating func startAsking() {
        precondition(asking.isEmpty, "one read index at a time")
        swap(&asking, &gathering)
    }

    /// Takes the read index that `asking` has waited for.
    ///
    /// - Returns: the index of earlier pending reads if it is higher than this one, which never happens with a correct
    ///   leader. Each read still waits for its own index.
    mutating func confirm(at index: LogIndex) -> LogIndex? {
        guard !asking.isEmpty else { return nil }
        if confirmed.isEmpty { isInOrder = true }
        let highest = confirmed.last.map(\.index) ?? 0
        confirmed.append(Confirmed(index: index, reads: asking))
        asking.removeAll()
        guard highest > index else { return nil }
        isInOrder = false
        return highest
    }

    /// Removes and returns the reads whose index is applied. Only now may a view be opened for them (invariant 5).
    mutating func takeServable(applied: LogIndex) -> [Pending] {
        var servable: [Pending] = []
        while let first = confirmed.first, first.index <= applied {
            servable.append(contentsOf: first.reads)
            confirmed.removeFirst()
        }
        if !isInOrder {
            for group in confirmed where group.index <= applied { servable.append(contentsOf: group.reads) }
            confirmed.removeAll { $0.index <= applied }
        }
        count -= servable.count
        return servable
    }

    /// Removes and returns a read that has timed out, the oldest of its stage. `isConfirmed` says that it had its
    /// index: a majority had answered, and it waited for the engine.
    mutating func popFirst(expiredAt now: UInt64) -> (read: Pending, isConfirmed: Bool)? {
        while let first = confirmed.first, first.reads.isEmpty { confirmed.removeFirst() }
        if !confirmed.isEmpty, confirmed[0].reads[0].deadline <= now {
            count -= 1
            return (confirmed[0].reads.removeFirst(), isConfirmed: true)
        }
        if let first = asking.first, first.deadline <= now {
            count -= 1
            return (asking.removeFirst(), isConfirmed: false)
        }
        if let first = gathering.first, first.deadline <= now {
            count -= 1
            return (gathering.removeFirst(), isConfirmed: false)
        }
        return nil
    }

    mutating func takeAll() -> [Pending] {
        var all = confirmed.flatMap { $0.reads }
        all.append(contentsOf: asking)
        all.append(contentsOf: gathering)
        self = PendingReads()
        return all
    }
}
