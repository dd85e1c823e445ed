import VikPlatform
import VikService
import VikWire

/// Operators' requests in progress. Each waits until a membership change is committed, or until another node leads.
struct MembershipRequests {
    enum Goal: Equatable {
        /// The entry at this index is committed and still has this term.
        case entry(LogIndex, Term)
        case otherLeader
    }

    struct Pending {
        let goal: Goal
        /// The tick at which the wait ends.
        let deadline: NodeInstant
        let caller: Caller<AdminOutcome>
    }

    private var pending: [Pending] = []

    var isEmpty: Bool { pending.isEmpty }

    mutating func append(_ request: Pending) {
        pending.append(request)
    }

    /// Answers each request for which `outcome` returns a result.
    ///
    /// - Returns: whether any request was answered.
    mutating func answer(_ replies: inout ReplyBatch, _ outcome: (Pending) -> AdminOutcome?) -> Bool {
        let before = pending.count
        pending.removeAll { request in
            guard let outcome = outcome(request) else { return false }
            replies.append(outcome, to: request.caller)
            return true
        }
        return pending.count < before
    }
}

/// Join requests that wait for a read index. They come from nodes that do not know their member id: new ones, and those
/// that have lost their disk.
struct PendingJoins {
    struct Pending {
        let request: JoinRequest
        let deadline: NodeInstant
        let answer: (JoinReply?) -> Void
    }

    /// The maximum number of requests. Each holds a connection open.
    static let limit = 64

    private var gathering: [Pending] = []
    private var asking: [Pending] = []
    private var confirmed: [(index: LogIndex, joins: [Pending])] = []

    var isGathering: Bool { !gathering.isEmpty }
    var isAsking: Bool { !asking.isEmpty }
    var count: Int { gathering.count + asking.count + confirmed.reduce(0) { $0 + $1.joins.count } }

    mutating func append(_ join: Pending) { gathering.append(join) }

    mutating func startAsking() { swap(&asking, &gathering) }

    mutating func confirm(at index: LogIndex) {
        guard !asking.isEmpty else { return }
        confirmed.append((index, asking))
        asking = []
    }

    mutating func takeConfirmed(through commit: LogIndex) -> [Pending] {
        let due = confirmed.filter { $0.index <= commit }.flatMap(\.joins)
        confirmed.removeAll { $0.index <= commit }
        return due
    }

    mutating func takeExpired(at now: NodeInstant) -> [Pending] {
        var expired: [Pending] = []
        func keep(_ joins: [Pending]) -> [Pending] {
            expired += joins.filter { $0.deadline <= now }
            return joins.filter { $0.deadline > now }
        }
        gathering = keep(gathering)
        asking = keep(asking)
        confirmed = confirmed.map { ($0.index, keep($0.joins)) }.filter { !$0.joins.isEmpty }
        return expired
    }
}
