import DequeModule
import VikPlatform
import VikService
import VikWire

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
        var token: TokenID = 0
        var isStale: Bool = false
        /// The arrival time, on ``MonotonicClock``. Used only for metrics.
        let since: MonotonicInstant
        let deadline: NodeInstant

        var isGet: Bool { if case .query(.get, _) = request { true } else { false } }

        var isForChanges: Bool {
            switch request {
            case .query(.changes, _), .query(.changesWithPrevious, _): true
            default: false
            }
        }

        /// The start of a watch only checks a position.
        var readsChangesFromLog: Bool {
            if case .query(.changes(_, maxBytes: 0), _) = request { return false }
            return isForChanges
        }

        /// Rejects a read that has waited for a lane until it timed out or its client left.
        ///
        /// - Returns: whether it did.
        func rejectIfUnwanted(at now: NodeInstant, _ replies: inout ReplyBatch) -> Bool {
            guard case .query(_, let caller) = request, now > deadline || caller.hasLeft else { return false }
            reject(.notReady("its disk or its readers are too slow to serve this read in time"), &replies)
            return true
        }

        func reject(_ rejection: Rejection, _ replies: inout ReplyBatch) {
            switch request {
            case .query(_, let caller): replies.append(.notServed(rejection), to: caller)
            case .backup(_, let caller): replies.append(.notServed(rejection), to: caller)
            }
        }
    }

    private struct Asking {
        let request: UInt64
        /// An index that was confirmed before the request was sent. No correct leader replies with a lower one.
        let floor: LogIndex
        var reads: Deque<Pending>
    }

    private struct Confirmed {
        let index: LogIndex
        var reads: Deque<Pending>
    }

    private var gathering: Deque<Pending> = []
    private var asking: Deque<Asking> = []
    private var confirmed: Deque<Confirmed> = []
    /// Whether the indexes in `confirmed` are non-decreasing. False if requests overtook each other, or a leader
    /// violates the protocol.
    private var isInOrder = true
    private(set) var count = 0

    var isGathering: Bool { !gathering.isEmpty }
    /// The number of unanswered requests that reads wait for.
    var awaitedRequests: Int { asking.count }

    mutating func append(_ read: Pending) {
        gathering.append(read)
        count += 1
    }

    /// All gathered reads share the request with this number.
    mutating func startAsking(request: UInt64) {
        guard isGathering else { return }
        let floor = confirmed.last?.index ?? 0
        asking.append(Asking(request: request, floor: floor, reads: exchange(&gathering, with: [])))
    }

    /// Gives the index to the reads of `request` and of earlier requests. Later reads may have begun after the leader
    /// chose it (invariant 5).
    ///
    /// - Returns: a higher index that earlier reads were given, if no correct leader then gives this one. Each read
    ///   still waits for its own index.
    mutating func confirm(through request: UInt64, at index: LogIndex) -> LogIndex? {
        if confirmed.isEmpty { isInOrder = true }
        var floor: LogIndex = 0
        while let group = asking.first, group.request <= request {
            asking.removeFirst()
            floor = max(floor, group.floor)
            if let last = confirmed.last, last.index > index { isInOrder = false }
            confirmed.append(Confirmed(index: index, reads: group.reads))
        }
        return floor > index ? floor : nil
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
    mutating func popFirst(expiredAt now: NodeInstant) -> (read: Pending, isConfirmed: Bool)? {
        while let first = confirmed.first, first.reads.isEmpty { confirmed.removeFirst() }
        if !confirmed.isEmpty, confirmed[0].reads[0].deadline <= now {
            count -= 1
            return (confirmed[0].reads.removeFirst(), isConfirmed: true)
        }
        if let deadline = asking.first?.reads.first?.deadline, deadline <= now {
            count -= 1
            let read = asking[0].reads.removeFirst()
            if asking[0].reads.isEmpty { asking.removeFirst() }
            return (read, isConfirmed: false)
        }
        if let first = gathering.first, first.deadline <= now {
            count -= 1
            return (gathering.removeFirst(), isConfirmed: false)
        }
        return nil
    }

    mutating func takeAll() -> [Pending] {
        var all = confirmed.flatMap { $0.reads }
        all.append(contentsOf: asking.flatMap { $0.reads })
        all.append(contentsOf: gathering)
        self = PendingReads()
        return all
    }
}
