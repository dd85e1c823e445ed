import VikPlatform
import VikService
import VikWire

/// Client reads and join requests that are waiting for a read index. Those that arrive while a request is pending share
/// the next one, which is sent when the reply comes or the ``ReadPacer`` allows it.
struct ReadQueue {
    private(set) var reads = PendingReads()
    private(set) var joins = PendingJoins()
    /// Reads that could be served, but whose clients want a later index than is applied. The lowest index comes last.
    private var early: [PendingReads.Pending] = []
    /// Added to a request's number to give its context. Random, so that no reply to an earlier process matches.
    private let firstContext: UInt64
    /// The number of the newest request.
    private var newest: UInt64 = 0
    private var pacer = ReadPacer()
    /// The number of the request that `joins` wait for.
    private var requestOfJoins: UInt64 = 0
    /// Whether a request that will return the commit index is in flight. The next tick clears this in case it is lost.
    private var isAskingForCommit = false

    init(firstContext: UInt64) {
        self.firstContext = firstContext
    }

    mutating func append(_ read: PendingReads.Pending) {
        reads.append(read)
    }

    /// Adds a read that needs no read index, and waits for its ``PendingReads/Pending/minIndex`` alone.
    mutating func appendStale(_ read: PendingReads.Pending) {
        let position = early.partitioningIndex { $0.minIndex < read.minIndex }
        early.insert(read, at: position)
    }

    var count: Int { reads.count + early.count }
    /// Whether a watcher is waiting for the next change.
    var awaitsChanges: Bool { early.contains { $0.isForChanges } }

    mutating func append(_ join: PendingJoins.Pending) {
        joins.append(join)
    }

    /// Requests a read index for the reads and joins that have gathered, unless too many requests are in flight.
    ///
    /// - Parameters:
    ///   - isDue: whether to request an index even if no read needs one. Reads that arrive in the meantime do not wait
    ///     for that reply.
    ///   - forCommit: whether a watcher is waiting for just the commit index.
    mutating func askForIndex(of core: inout RaftCore, isDue: Bool, forCommit: Bool, now: NodeInstant) {
        // Joins wait for one request at a time.
        let joinsNeedRequest = joins.isGathering && !joins.isAsking
        let isAwaited = reads.isGathering || joinsNeedRequest
        let isRequestInFlight = reads.awaitedRequests > 0 || joins.isAsking
        if isRequestInFlight {
            guard isAwaited, pacer.mayOverlap(inFlight: reads.awaitedRequests, at: now) else { return }
        } else {
            let needsCommit = forCommit && !isAskingForCommit
            guard isAwaited || isDue || needsCommit else { return }
        }
        isAskingForCommit = true
        newest += 1
        pacer.begin(round: newest, at: now)
        reads.startAsking(request: newest)
        if !joins.isAsking {
            joins.startAsking()
            requestOfJoins = newest
        }
        core.requestReadIndex(firstContext &+ newest)
    }

    /// - Returns: the violation, if no correct leader gives this index.
    mutating func confirm(_ read: ConfirmedRead, at now: NodeInstant) -> PeerViolation? {
        let request = read.context &- firstContext
        pacer.finish(through: request, at: now)
        if request == newest { isAskingForCommit = false }
        if request >= requestOfJoins { joins.confirm(at: read.index) }
        guard let earlierIndex = reads.confirm(through: request, at: read.index) else { return nil }
        return .readIndexWentBack(from: earlierIndex, to: read.index)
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
        if servable.count <= maxReads, servable.allSatisfy(\.isGet) { return [servable] }
        var jobs: [[PendingReads.Pending]] = []
        var gets: [PendingReads.Pending] = []
        for read in servable {
            guard read.isGet else {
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
    mutating func expire(at now: NodeInstant, _ replies: inout ReplyBatch) {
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

    /// A stop does not wait for the next change.
    mutating func rejectWatchers(_ replies: inout ReplyBatch) {
        for read in early where read.isForChanges { read.reject(.stopping, &replies) }
        early.removeAll(where: \.isForChanges)
    }

    mutating func rejectAll(_ rejection: Rejection, _ replies: inout ReplyBatch) {
        for read in reads.takeAll() + early { read.reject(rejection, &replies) }
        early = []
        for join in joins.takeExpired(at: .never) { join.answer(nil) }
    }
}
