import NIOCore
import VikPlatform
import VikWire

/// Expiring keys and leases. They expire only when an entry is applied, never during a read, flush or merge.
extension TransactionEvaluation {
    // MARK: Records

    /// Writes a cluster record, or deletes it if `value` is nil.
    mutating func set(_ record: ClusterRecord, _ value: [UInt8]?) {
        records.updateValue(value, forKey: record.key)
    }

    /// Adds a deadline to the records that the leader scans for expiry.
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

    mutating func lease(_ id: LeaseID) throws(StorageError) -> LeaseRecord? {
        guard let stored = try record(.lease(id)) else { return nil }
        guard let record = LeaseRecord(stored) else { throw .damagedRecord("lease \(id)") }
        return record
    }

    // MARK: Keys

    /// Why a key cannot be attached to a lease.
    struct LeaseRejection: Error {
        let outcome: Decision.Outcome
        let lease: LeaseID
    }

    /// Records the expiry of a key that is being put.
    ///
    /// - Parameter before: its previous expiry.
    mutating func expiration(
        of key: [UInt8], before: Expiration?, _ lifetime: Lifetime
    ) throws(StorageError) -> Result<Expiration?, LeaseRejection> {
        let expiration: Expiration?
        switch lifetime {
        case .kept: return .success(before)
        case .unlimited: expiration = nil
        case .limited(let ttl): expiration = .at(time + ttl)
        case .leased(let id):
            if let principal, let lease = try lease(id), !principal.mayUseLease(of: lease.owner) {
                return .failure(LeaseRejection(outcome: .leaseForbidden, lease: id))
            }
            if before?.lease == id { return .success(before) }
            if let rejection = try add(key, to: id) { return .failure(rejection) }
            let etcdID = try lease(id)?.etcdID
            expiration = .withLease(etcdID ?? id.rawValue)
        }
        try unlist(key, before)
        if case .at(let time) = expiration { list(Deadline(time, .key(key))) }
        return .success(expiration)
    }

    /// Removes the record of a key's previous expiry: its deadline, or its attachment to a lease.
    private mutating func unlist(_ key: [UInt8], _ expiration: Expiration?) throws(StorageError) {
        switch expiration {
        case .at(let time): set(.deadline(Deadline(time, .key(key))), nil)
        case .withLease(let etcdID):
            let id = LeaseID(etcdID: etcdID)
            set(.leasedKey(id, key), nil)
            guard var lease = try lease(id) else { return }
            lease.keys -= min(lease.keys, 1)
            set(.lease(id), lease.bytes)
        case .after, nil: break
        }
    }

    /// Attaches a key to a lease. The count of a full lease may include detached keys, so it is recounted first.
    private mutating func add(_ key: [UInt8], to id: LeaseID) throws(StorageError) -> LeaseRejection? {
        guard var lease = try lease(id) else { return LeaseRejection(outcome: .leaseOver, lease: id) }
        // One count costs no more than a range delete, so every entry may have one.
        let isFirstCountOfEntry = level >= .cleanup && counted.isEmpty
        let mayCount = isFirstCountOfEntry || lease.mayCountKeys(at: index)
        if lease.keys >= LeaseRecord.maxKeys, mayCount { try countKeys(of: id, &lease) }
        guard lease.keys < LeaseRecord.maxKeys else { return LeaseRejection(outcome: .leaseFull, lease: id) }
        lease.keys += 1
        set(.lease(id), lease.bytes)
        set(.leasedKey(id, key), [])
        return nil
    }

    /// Recounts a lease's keys. Plain writes detach a key without updating the list, so it may have stale items.
    private mutating func countKeys(of id: LeaseID, _ lease: inout LeaseRecord) throws(StorageError) {
        try requireTime()
        // Count in the state before the entry, which may still be rejected.
        var before = TransactionEvaluation(state, at: index, level)
        let (attached, detached) = try before.keys(of: id)
        reads += before.reads
        let start = ClusterRecord.leasedKey(id, []).key
        for key in detached {
            let recordKey = start + key
            counted.updateValue(nil, forKey: recordKey)
            let isChangedByEntry = records[recordKey] != nil
            if !isChangedByEntry { set(.leasedKey(id, key), nil) }
        }
        if var record = try before.lease(id) {
            record.countedKeys(attached.count, at: index)
            counted[ClusterRecord.lease(id).key] = record.bytes
        }
        // Account for keys that this entry has attached to the lease or detached from it.
        let added = records.filter { $0.value != nil && $0.key.starts(with: start) }
        let addedKeys = added.map { Array($0.key.dropFirst(start.count)) }
        let listed = Set(attached).union(addedKeys)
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
        case .grant(let ttl):
            let id = try nextLeaseID()
            grant(id ?? LeaseID(grantedAt: index), ttl)
            return .granted(id: id)
        case .grantChosen(let etcdID, let ttl):
            let id = LeaseID(etcdID: etcdID)
            guard try lease(id) == nil else { return .exists }
            grant(id, ttl, etcdID: etcdID == id.rawValue ? nil : etcdID)
            return .granted(id: id)
        case .renew(let ids): return try renew(ids)
        case .end(let id):
            if let principal, let lease = try lease(id), !principal.controlsLease(of: lease.owner) {
                return .forbidden(id)
            }
            return .ended(keys: try end(id)?.count)
        }
    }

    /// Renews those of the leases that exist, or none at all if the token may not use one of them.
    ///
    /// The listed deadline stays as it is. When it is due, the lease is listed again with its new deadline.
    private mutating func renew(_ ids: [LeaseID]) throws(StorageError) -> LeaseOutcome {
        var shortest: ClusterDuration? = nil
        var gone: [LeaseID] = []
        records.reserveCapacity(ids.count)
        for id in ids {
            guard var lease = try lease(id) else {
                gone.append(id)
                continue
            }
            if let principal, !principal.mayUseLease(of: lease.owner) {
                records = [:]
                return .forbidden(id)
            }
            lease.deadline = time + lease.ttl
            set(.lease(id), lease.bytes)
            shortest = min(shortest ?? .max, lease.ttl)
        }
        return .renewed(shortestTTL: shortest ?? .zero, gone: gone)
    }

    private mutating func grant(_ id: LeaseID, _ ttl: ClusterDuration, etcdID: UInt64? = nil) {
        let lease = LeaseRecord(ttl: ttl, from: time, owner: principal?.token, etcdID: etcdID)
        set(.lease(id), lease.bytes)
        list(Deadline(lease.deadline, .lease(id)))
    }

    /// An id above all generated ones that no client has chosen; nil where the entry's index is the id.
    private mutating func nextLeaseID() throws(StorageError) -> LeaseID? {
        guard level >= .leaseIDs else { return nil }
        let stored = try record(.leaseOffset)
        let known: UInt64? = if let stored { try Self.leaseOffset(stored) } else { try firstLeaseOffset() }
        guard var offset = known else { return nil }
        while try lease(LeaseID(grantedAt: index, offset: offset)) != nil {
            offset = LeaseID.offset(after: offset, at: index)
        }
        let bytes = [UInt8](bigEndian: offset)
        if bytes != stored { set(.leaseOffset, bytes) }
        return LeaseID(grantedAt: index, offset: offset)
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

    /// Deletes a lease with its keys and records. ``LeaseHazards`` must know every kind of entry that gets here.
    ///
    /// - Returns: the keys deleted with the lease; nil if there is no such lease.
    private mutating func end(_ id: LeaseID) throws(StorageError) -> [[UInt8]]? {
        guard let lease = try lease(id) else { return nil }
        let (living, others) = try keys(of: id)
        for key in living { write(key, nil, 0) }
        for key in living + others { set(.leasedKey(id, key), nil) }
        set(.lease(id), nil)
        set(.deadline(Deadline(lease.listedDeadline, .lease(id))), nil)
        return living
    }

    /// The keys attached to a lease, and the detached keys that are still listed.
    mutating func keys(of id: LeaseID) throws(StorageError) -> (living: [[UInt8]], others: [[UInt8]]) {
        let start = ClusterRecord.leasedKey(id, []).key
        var listed = try storedRecords(from: start, while: { $0.starts(with: start) }).map(\.key)
        if !records.isEmpty {
            // Apply this entry's own changes to the stored list. A nil value in `records` is a deletion.
            let stored = Set(listed)
            listed.removeAll { records[$0] == .some(nil) }
            let added = records.filter { key, value in value != nil && key.starts(with: start) && !stored.contains(key)
            }
            listed += added.keys.sorted { $0.precedes($1) }
        }
        var living: [[UInt8]] = []
        var others: [[UInt8]] = []
        for record in listed {
            let key = Array(record.dropFirst(start.count))
            let isAttached = try find(key, bytes: 0)?.expiration?.lease == id
            if isAttached { living.append(key) } else { others.append(key) }
        }
        return (living, others)
    }

    // MARK: Cleanup

    /// Removes the stale records in the entry's ranges.
    ///
    /// - Returns: how many there were.
    mutating func clean(_ entry: CleanupEntry) throws(StorageError) -> Int {
        var removed = 0
        // Ranges may overlap, so a record that this entry has already removed is skipped.
        for record in try storedRecords(in: entry) where records[record.key] == nil {
            guard let (key, recorded) = record.attachment else { continue }
            let actual: Expiration? = try find(key, bytes: 0)?.expiration
            guard !actual.matches(recorded) else { continue }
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
        // The leader takes its next step when the lane reports this one.
        try requireTime(if: !due.isEmpty)
        var expired: [[UInt8]] = []
        var leased: [[UInt8]] = []
        // A renewed lease changes three records: itself, its old deadline and its new one.
        records.reserveCapacity(3 * due.count + 1)
        reserveWrites(due.count)
        // A lease may have many keys. Deadlines beyond the limit stay listed for the next entry.
        for deadline in due where deadline.time < time {
            guard expired.count + leased.count < level.maxDeletedKeys else { break }
            switch deadline.subject {
            case .key(let key):
                set(.deadline(deadline), nil)
                // A plain put or delete leaves the deadline of its key behind.
                guard try find(key, bytes: 0)?.expiration == .at(deadline.time) else { continue }
                write(key, nil, 0)
                expired.append(key)
            case .lease(let id):
                guard var lease = try lease(id), lease.listedDeadline == deadline.time else {
                    set(.deadline(deadline), nil)
                    continue
                }
                if lease.hasExpired(at: time) {
                    leased += try end(id) ?? []
                    continue
                }
                // The lease was renewed, so it is listed again with its new deadline.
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
