import NIOCore
import VikWire

/// Expiring keys and leases. They expire only when an entry is applied, never during a read, flush or merge.
extension TransactionEvaluation {
    // MARK: Records

    mutating func set(_ record: ClusterRecord, _ value: [UInt8]?) {
        records.updateValue(value, forKey: record.key)
    }

    mutating func list(_ deadline: Deadline) {
        set(.deadline(deadline), [])
        firstDeadline = min(firstDeadline, deadline.time)
    }

    /// The value of a record, including this entry's changes.
    mutating func record(_ record: ClusterRecord) throws(StorageError) -> [UInt8]? {
        let key = record.key
        if let written = records[key] { return written }
        return try storedRecord(key)
    }

    private mutating func lease(_ id: LogIndex) throws(StorageError) -> LeaseRecord? {
        guard let stored = try record(.lease(id)) else { return nil }
        guard let record = LeaseRecord(stored) else { throw .damagedRecord("lease \(id)") }
        return record
    }

    // MARK: Keys

    /// Why a key cannot be attached to a lease.
    struct LeaseRefusal: Error {
        let outcome: Decision.Outcome
        let lease: LogIndex
    }

    /// Records the expiry of a key that is being put.
    ///
    /// - Parameter before: its previous expiry.
    mutating func expiration(
        of key: [UInt8], before: Expiration?, _ lifetime: Lifetime
    ) throws(StorageError) -> Result<Expiration?, LeaseRefusal> {
        let expiration: Expiration?
        switch lifetime {
        case .kept: return .success(before)
        case .unlimited: expiration = nil
        case .limited(let milliseconds): expiration = .at(time.adding(milliseconds: milliseconds))
        case .leased(let id):
            if let principal, let lease = try lease(id), !principal.mayUseLease(of: lease.owner) {
                return .failure(LeaseRefusal(outcome: .leaseForbidden, lease: id))
            }
            if before?.lease == id { return .success(before) }
            if let refusal = try add(key, to: id) { return .failure(refusal) }
            expiration = .withLease(try lease(id)?.etcdID ?? id.rawValue)
        }
        try unlist(key, before)
        if case .at(let time) = expiration { list(Deadline(time, .key(key))) }
        return .success(expiration)
    }

    private mutating func unlist(_ key: [UInt8], _ expiration: Expiration?) throws(StorageError) {
        switch expiration {
        case .at(let time): set(.deadline(Deadline(time, .key(key))), nil)
        case .withLease(let etcdID):
            let id = LeaseID.from(etcdID: etcdID)
            set(.leasedKey(id, key), nil)
            guard var lease = try lease(id) else { return }
            lease.keys -= min(lease.keys, 1)
            set(.lease(id), lease.bytes)
        case .after, nil: break
        }
    }

    private mutating func add(_ key: [UInt8], to id: LogIndex) throws(StorageError) -> LeaseRefusal? {
        guard var lease = try lease(id) else { return LeaseRefusal(outcome: .leaseOver, lease: id) }
        // One count costs no more than a range delete, so every entry may have one.
        let mayCount = level >= .cleanup && counted.isEmpty || lease.mayCountKeys(at: index)
        if lease.keys >= LeaseRecord.maxKeys, mayCount { try countKeys(of: id, &lease) }
        guard lease.keys < LeaseRecord.maxKeys else { return LeaseRefusal(outcome: .leaseFull, lease: id) }
        lease.keys += 1
        set(.lease(id), lease.bytes)
        set(.leasedKey(id, key), [])
        return nil
    }

    /// Recounts a lease's keys. Plain writes detach a key without updating the list, so it may have stale items.
    private mutating func countKeys(of id: LogIndex, _ lease: inout LeaseRecord) throws(StorageError) {
        // Count in the state before the entry, which may still be rejected.
        var before = TransactionEvaluation(state, at: index, level)
        let (living, others) = try before.keys(of: id)
        reads += before.reads
        let start = ClusterRecord.leasedKey(id, []).key
        for other in others {
            counted.updateValue(nil, forKey: start + other)
            if records[start + other] == nil { set(.leasedKey(id, other), nil) }
        }
        if var record = try before.lease(id) {
            record.countedKeys(living.count, at: index)
            counted[ClusterRecord.lease(id).key] = record.bytes
        }
        // Account for keys that this entry has attached to the lease or detached from it.
        let added = records.filter { $0.value != nil && $0.key.starts(with: start) }
        let listed = Set(living).union(added.map { Array($0.key.dropFirst(start.count)) })
        let count = listed.count { key in
            guard let write = newestWrite(of: key) else { return true }
            return write.value?.expiration?.lease == id
        }
        lease.countedKeys(count, at: index)
    }

    // MARK: Leases

    /// Executes a client's lease command. Deleted keys are added to ``writes``.
    mutating func carryOut(_ command: LeaseCommand) throws(StorageError) -> LeaseOutcome {
        switch command {
        case .grant(let milliseconds):
            let id = try nextLeaseID()
            grant(id ?? index, milliseconds)
            return .granted(id: id)
        case .grantChosen(let etcdID, let milliseconds):
            let id = LeaseID.from(etcdID: etcdID)
            guard try lease(id) == nil else { return .exists }
            grant(id, milliseconds, etcdID: etcdID == id.rawValue ? nil : etcdID)
            return .granted(id: id)
        case .renew(let ids):
            var (shortest, gone): (UInt64?, [LogIndex]) = (nil, [])
            records.reserveCapacity(ids.count)
            for id in ids {
                guard var lease = try lease(id) else {
                    gone.append(id)
                    continue
                }
                guard principal?.mayUseLease(of: lease.owner) != false else {
                    records = [:]
                    return .forbidden(id)
                }
                lease.deadline = time.adding(milliseconds: lease.milliseconds)
                set(.lease(id), lease.bytes)
                shortest = min(shortest ?? .max, lease.milliseconds)
            }
            return .renewed(milliseconds: shortest ?? 0, gone: gone)
        case .end(let id):
            if let principal, let lease = try lease(id), !principal.controlsLease(of: lease.owner) {
                return .forbidden(id)
            }
            return .ended(keys: try end(id)?.count)
        }
    }

    private mutating func grant(_ id: LogIndex, _ milliseconds: UInt64, etcdID: UInt64? = nil) {
        let lease = LeaseRecord(milliseconds, from: time, owner: principal?.token, etcdID: etcdID)
        set(.lease(id), lease.bytes)
        list(Deadline(lease.deadline, .lease(id)))
    }

    /// An id above all generated ones that no client has chosen; nil where the entry's index is the id.
    private mutating func nextLeaseID() throws(StorageError) -> LogIndex? {
        guard level >= .leaseIDs else { return nil }
        let stored = try record(.leaseOffset)
        let known: UInt64? = if let stored { try Self.leaseOffset(stored) } else { try firstLeaseOffset() }
        guard var offset = known else { return nil }
        while try lease(index + Int(offset)) != nil { offset = LeaseID.offset(after: offset, at: index) }
        if case let bytes = [UInt8](bigEndian: offset), bytes != stored { set(.leaseOffset, bytes) }
        return index + Int(offset)
    }

    private static func leaseOffset(_ stored: [UInt8]) throws(StorageError) -> UInt64 {
        guard let offset = LeaseRecord.offset(stored) else { throw .damagedRecord("the offset of lease ids") }
        return offset
    }

    /// Nil for an engine that belongs to no cluster.
    private mutating func firstLeaseOffset() throws(StorageError) -> UInt64? {
        guard let stored = try record(.configuration) else { return nil }
        guard let configuration = try? Configuration(from: ByteBuffer(bytes: stored)) else {
            throw .damagedRecord("the configuration")
        }
        return LeaseID.firstOffset(in: configuration.clusterID)
    }

    /// - Returns: the keys deleted with the lease; nil if there is no such lease.
    private mutating func end(_ id: LogIndex) throws(StorageError) -> [[UInt8]]? {
        guard let lease = try lease(id) else { return nil }
        let (living, others) = try keys(of: id)
        for key in living { write(key, nil, 0) }
        for key in living + others { set(.leasedKey(id, key), nil) }
        set(.lease(id), nil)
        set(.deadline(Deadline(lease.listedDeadline, .lease(id))), nil)
        return living
    }

    /// The keys attached to a lease, and the detached keys that are still listed.
    mutating func keys(of id: LogIndex) throws(StorageError) -> (living: [[UInt8]], others: [[UInt8]]) {
        let start = ClusterRecord.leasedKey(id, []).key
        var listed = try storedRecords(from: start, while: { $0.starts(with: start) }).map(\.key)
        if !records.isEmpty {
            let stored = Set(listed)
            listed.removeAll { records[$0] == .some(nil) }
            listed += records.filter { $0.value != nil && $0.key.starts(with: start) && !stored.contains($0.key) }
                .map(\.key).sorted { $0.precedes($1) }
        }
        var (living, others): ([[UInt8]], [[UInt8]]) = ([], [])
        for record in listed {
            let key = Array(record.dropFirst(start.count))
            if try find(key, bytes: 0)?.expiration?.lease == id { living.append(key) } else { others.append(key) }
        }
        return (living, others)
    }

    // MARK: Cleanup

    /// Removes the stale records in the entry's ranges.
    ///
    /// - Returns: how many there were.
    mutating func clean(_ entry: CleanupEntry) throws(StorageError) -> Int {
        var removed = 0
        // Ranges may overlap.
        for record in try storedRecords(in: entry) where records[record.key] == nil {
            guard let (key, expiration) = record.attachment,
                try !(find(key, bytes: 0)?.expiration).matches(expiration)
            else { continue }
            // The lease's count stays an upper bound: a recount may have subtracted this key already.
            set(record, nil)
            removed += 1
        }
        return removed
    }

    /// The stored records that a cleanup entry examines.
    mutating func storedRecords(in entry: CleanupEntry) throws(StorageError) -> [ClusterRecord] {
        var keys: [[UInt8]] = []
        for range in entry.ranges where keys.count < CleanupEntry.maxRecords {
            let stored = try storedRecords(from: range.first, atMost: CleanupEntry.maxRecords - keys.count) { key in
                range.last.withUnsafeBytes { InternalKey.compareUserKeys(key, $0) <= 0 }
            }
            keys += stored.map(\.key)
        }
        return keys.compactMap { ClusterRecord($0) }
    }

    // MARK: Time

    /// Expires the subjects of the deadlines that the clock has passed. The comparison is strict because the clock
    /// counts whole milliseconds, so at the deadline itself a fraction may remain.
    ///
    /// - Returns: the keys that expired, and the keys whose lease expired.
    mutating func end(_ due: [Deadline]) throws(StorageError) -> (expired: [[UInt8]], leased: [[UInt8]]) {
        var (expired, leased): ([[UInt8]], [[UInt8]]) = ([], [])
        // A renewed lease changes three records: itself, its old deadline and its new one.
        records.reserveCapacity(3 * due.count + 1)
        reserveWrites(due.count)
        // A lease may have many keys. Deadlines beyond the limit stay listed for the next entry.
        for deadline in due where deadline.time < time && expired.count + leased.count < level.maxDeletedKeys {
            switch deadline.subject {
            case .key(let key):
                set(.deadline(deadline), nil)
                guard try find(key, bytes: 0)?.expiration == .at(deadline.time) else { continue }
                write(key, nil, 0)
                expired.append(key)
            case .lease(let id):
                guard var lease = try lease(id), lease.listedDeadline == deadline.time else {
                    set(.deadline(deadline), nil)
                    continue
                }
                guard lease.deadline >= time else {
                    leased += try end(id) ?? []
                    continue
                }
                set(.deadline(deadline), nil)
                lease.listedDeadline = lease.deadline
                set(.lease(id), lease.bytes)
                list(Deadline(lease.deadline, .lease(id)))
            case .idempotencyKeys: try forgetIdempotencyKeys(due: deadline)
            }
        }
        return (expired, leased)
    }
}
