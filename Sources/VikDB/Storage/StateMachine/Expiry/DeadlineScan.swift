import VikPlatform
import VikWire

/// One step of a leader's search for due deadlines. Its work is bounded, however many are due or were removed.
package struct DeadlineScan: Sendable {
    /// Where a scan starts, as keys of the system space.
    package struct Start: Sendable {
        /// No deadline is listed before this.
        var all = ClusterRecord.deadlines()
        /// No lease's deadline is listed before this either.
        var leases = ClusterRecord.deadlines()

        /// The time on the cluster's clock at the previous scan.
        var time = ClusterTime.start
        /// Whether the previous scan has left its keys to this one.
        var hasPostponedKeys: Bool = false

        package init() {}

        /// Allows for a new deadline at `time`.
        package mutating func rewind(to time: ClusterTime) {
            let key = ClusterRecord.deadlines(from: time)
            if key.precedes(all) { all = key }
            if key.precedes(leases) { leases = key }
        }
    }

    /// The maximum size of the due keys, the tombstones that a scan steps over, and the seeks in search of leases.
    private static let maxBytes = 256 << 10
    private static let maxSkipped = 20_000
    private static let maxSeeks = 1_000

    /// The clock of the state that was scanned.
    package let clock: ClusterClock
    package private(set) var due: [Deadline] = []
    /// Whether more may be due.
    package private(set) var isCut = false
    /// Whether more is due than one entry can expire: the scan was cut, or the last entry reached its limit of keys.
    package private(set) var hasBacklog = false
    /// How long ago the oldest of ``due`` passed.
    package private(set) var lateness: ClusterDuration = .zero
    /// Lower bounds for the first deadline that is not due, and for the first such of a key or a lease.
    package private(set) var next = ClusterTime.never
    package private(set) var nextExpiry = ClusterTime.never
    /// The start of the next scan. It revisits ``due``, because an entry may leave some of them for later.
    package private(set) var start: Start
    private let followsPostponement: Bool

    /// Finds up to `limit` deadlines that are due once the leader of `term` has served for `served`.
    package init(
        _ view: EngineView, from start: Start, after served: ClusterDuration, in term: Term, limit: Int
    ) throws(StorageError) {
        clock = try view.clock()
        self.start = start
        self.start.hasPostponedKeys = false
        followsPostponement = start.hasPostponedKeys
        let now = clock.time(after: served, in: term)
        let stop = try findOldest(view, before: now, limit: limit)
        self.start.all = due.first.map { ClusterRecord.deadline($0).key } ?? stop
        lateness = due.first.map { now.duration(since: $0.time) } ?? .zero
        hasBacklog = isCut || due.first.map { $0.time < start.time } == true
        self.start.time = now
        guard hasBacklog else { return }
        // Leases guard locks, so they overtake the backlog, and those with few keys overtake those with many.
        if isCut {
            if self.start.leases.precedes(stop) { self.start.leases = stop }
            due += try findLeases(view, before: now, limit: (limit + 1) / 2)
        }
        var sized: [(keys: UInt64, deadline: Deadline)] = []
        for deadline in due { sized.append((try view.keyCount(ofLeaseWith: deadline) ?? .max, deadline)) }
        due = sized.sorted { $0.keys < $1.keys }.prefix(limit).map(\.deadline)
    }

    /// Leaves all but the first `count` deadlines to later entries.
    package mutating func cut(to count: Int) {
        guard count < due.count else { return }
        due.removeLast(due.count - count)
        isCut = true
        hasBacklog = true
    }

    /// Whether both leases and keys are due. It is false after a postponement, or a steady flow of leases would keep
    /// keys from expiring.
    package var mayPostponeKeys: Bool {
        !followsPostponement && due.contains(where: \.isOfLease) && !due.allSatisfy(\.isOfLease)
    }

    /// Leaves all but the leases to the next entry.
    package mutating func postponeKeys() {
        due.removeAll { !$0.isOfLease }
        isCut = true
        hasBacklog = true
        start.hasPostponedKeys = true
    }

    /// - Returns: the key at which the due deadlines that it found end.
    private mutating func findOldest(_ view: EngineView, before now: ClusterTime, limit: Int) throws(StorageError)
        -> [UInt8]
    {
        var cursor = view.cursor(pausingAfter: Self.maxSkipped)
        try cursor.seek(.system, start.all)
        var bytes = 0
        var stop: [UInt8]?
        while let deadline = cursor.deadline {
            if deadline.time >= now {
                stop = stop ?? [UInt8](cursor.userKey)
                next = min(next, deadline.time)
                guard !cursor.isPaused, deadline.subject == .idempotencyKeys else {
                    nextExpiry = deadline.time
                    break
                }
            } else if cursor.isPaused || due.count == limit || bytes >= Self.maxBytes {
                isCut = true
                return [UInt8](cursor.userKey)
            } else {
                due.append(deadline)
                bytes += cursor.userKey.count
            }
            try cursor.next()
        }
        return stop ?? ClusterRecord.deadlinesEnd
    }

    /// Within one millisecond the leases follow the keys, so one seek skips any number of those.
    private mutating func findLeases(
        _ view: EngineView, before now: ClusterTime, limit: Int
    ) throws(StorageError) -> [Deadline] {
        var leases: [Deadline] = []
        var cursor = view.cursor(pausingAfter: 1)
        var position = start.leases
        for _ in 0..<Self.maxSeeks where leases.count < limit {
            try cursor.seek(.system, position)
            guard let deadline = cursor.deadline, deadline.time < now else { break }
            switch deadline.subject {
            case .key: position = ClusterRecord.deadline(Deadline(deadline.time, .lease(0))).key
            case .idempotencyKeys: position = ClusterRecord.deadlines(from: deadline.time + .milliseconds(1))
            case .lease where cursor.isPaused: position = [UInt8](cursor.userKey)
            case .lease:
                leases.append(deadline)
                position = [UInt8](cursor.userKey) + [0]
            }
        }
        start.leases = leases.first.map { ClusterRecord.deadline($0).key } ?? position
        return leases
    }
}

extension Deadline {
    fileprivate var isOfLease: Bool { if case .lease = subject { true } else { false } }
}

extension EngineView {
    /// An upper bound; nil if the deadline is not a lease's.
    fileprivate func keyCount(ofLeaseWith deadline: Deadline) throws(StorageError) -> UInt64? {
        guard case .lease(let id) = deadline.subject else { return nil }
        return try get(.system, ClusterRecord.lease(id).key).flatMap { LeaseRecord($0.bytes) }?.keys ?? 0
    }
}

extension VisibleCursor {
    /// The deadline at which the cursor stands or has paused; nil once it has left the list.
    fileprivate var deadline: Deadline? {
        guard case .deadline(let deadline)? = record else { return nil }
        return deadline
    }

    /// The cluster record at which the cursor stands or has paused, if any.
    var record: ClusterRecord? {
        guard isValid || isPaused, stem[0] == KeySpace.system.rawValue else { return nil }
        return ClusterRecord(key: userKey)
    }
}
