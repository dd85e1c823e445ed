import VikPlatform
import VikWire

/// Reads the cluster's clock, its idempotency keys and leases.
extension EngineView {
    func clock() throws(StorageError) -> ClusterClock {
        guard let stored = try get(.system, ClusterRecord.clock.key) else { return ClusterClock() }
        guard let clock = ClusterClock(stored.bytes) else { throw .damagedRecord("the clock") }
        return clock
    }

    package func clusterTime() throws(StorageError) -> ClusterTime { try clock().time }

    func memory(of list: IdempotencyList) throws(StorageError) -> IdempotencyMemory {
        guard let stored = try get(.system, list.summary.key) else { return IdempotencyMemory() }
        guard let memory = IdempotencyMemory(stored.bytes) else { throw .damagedRecord("the idempotency keys") }
        return memory
    }

    func lease(_ id: LeaseID) throws(StorageError) -> LeaseState? {
        guard let stored = try get(.system, ClusterRecord.lease(id).key), let record = LeaseRecord(stored.bytes) else {
            return nil
        }
        var evaluation = TransactionEvaluation(state, at: index + 1, .newest)
        let keys = try evaluation.keys(of: id).living
        return LeaseState(id: id, record, at: try clock().time, keys: keys)
    }

    /// - Returns: a page of up to `limit` leases, and the id at which the next page begins.
    func leases(from first: LeaseID, limit: Int) throws(StorageError) -> ([LeaseState], next: LeaseID?) {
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
}

extension LeaseState {
    fileprivate init(id: LeaseID, _ record: LeaseRecord, at time: ClusterTime, keys: [[UInt8]]? = nil) {
        self.init(id: id, ttl: record.ttl, left: record.deadline.duration(since: time), keys: keys)
        owner = record.owner
        etcdID = record.etcdID ?? id.rawValue
    }
}
