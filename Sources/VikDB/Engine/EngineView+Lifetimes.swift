import VikWire

/// Reads leases for clients, and upcoming deadlines for the leader.
extension EngineView {
    func clock() throws(StorageError) -> ClusterClock {
        guard let stored = try get(.system, ClusterRecord.clock.key) else { return ClusterClock() }
        guard let clock = ClusterClock(stored.bytes) else {
            preconditionFailure("records are checked before they get here")
        }
        return clock
    }

    func idempotencyMemory() throws(StorageError) -> IdempotencyMemory {
        guard let stored = try get(.system, ClusterRecord.idempotencyMemory.key) else { return IdempotencyMemory() }
        guard let memory = IdempotencyMemory(stored.bytes) else {
            preconditionFailure("records are checked before they get here")
        }
        return memory
    }

    func lease(_ id: LogIndex) throws(StorageError) -> LeaseState? {
        guard let stored = try get(.system, ClusterRecord.lease(id).key), let record = LeaseRecord(stored.bytes) else {
            return nil
        }
        var evaluation = TransactionEvaluation(state, at: index + 1, .newest)
        let keys = try evaluation.keys(of: id).living
        return LeaseState(id: id, record, at: try clock().time, keys: keys)
    }

    /// - Returns: a page of up to `limit` leases, and the id at which the next page begins.
    func leases(from first: LogIndex, limit: Int) throws(StorageError) -> ([LeaseState], next: LogIndex?) {
        var leases: [LeaseState] = []
        let time = try clock().time
        var cursor = cursor()
        try cursor.seek(.system, ClusterRecord.lease(first).key)
        while cursor.isValid, cursor.key[0] == KeySpace.system.rawValue,
            case .lease(let id)? = ClusterRecord(key: cursor.userKey), let record = LeaseRecord(cursor.value)
        {
            guard leases.count < limit else { return (leases, id) }
            leases.append(LeaseState(id: id, record, at: time))
            try cursor.next()
        }
        return (leases, nil)
    }

    /// Returns up to `limit` deadlines, starting at `place`, that are due once the leader of `term` has served for
    /// `served` milliseconds, and the deadline that follows them.
    ///
    /// - Parameter place: the key of a ``ClusterRecord/deadline(_:)``, or a prefix of one.
    package func deadlines(
        from place: [UInt8], after served: UInt64, in term: Term, limit: Int, maxBytes: Int
    ) throws(StorageError) -> ListedDeadlines {
        let clock = try clock()
        let time = clock.time(after: served, in: term)
        var listed = ListedDeadlines(clock: clock)
        var bytes = 0
        var cursor = cursor()
        try cursor.seek(.system, place)
        while cursor.isValid, cursor.key[0] == KeySpace.system.rawValue,
            case .deadline(let deadline)? = ClusterRecord(key: cursor.userKey)
        {
            guard deadline.time < time, listed.due.count < limit, bytes < maxBytes else {
                listed.next = deadline
                listed.isCut = deadline.time < time
                break
            }
            listed.due.append(deadline)
            bytes += cursor.userKey.count
            try cursor.next()
        }
        return listed
    }
}

/// The result of a leader's scan of the list of deadlines.
package struct ListedDeadlines: Sendable {
    /// The clock of the state that was scanned.
    package var clock: ClusterClock
    package var due: [Deadline] = []
    /// The first deadline after ``due``; nil if there are no more.
    package var next: Deadline?
    /// Whether ``next`` is due too.
    package var isCut = false

    init(clock: ClusterClock) { self.clock = clock }

    /// Where the list begins.
    package static let start = place(from: 0)

    /// The position just before the first deadline at or after `time`.
    static func place(from time: UInt64) -> [UInt8] { ClusterRecord.deadlines(from: time) }

    static func place(of deadline: Deadline) -> [UInt8] { ClusterRecord.deadline(deadline).key }
}

extension LeaseState {
    fileprivate init(id: LogIndex, _ record: LeaseRecord, at time: UInt64, keys: [[UInt8]]? = nil) {
        self.init(
            id: id, milliseconds: record.milliseconds, left: record.deadline - min(record.deadline, time), keys: keys)
    }
}
