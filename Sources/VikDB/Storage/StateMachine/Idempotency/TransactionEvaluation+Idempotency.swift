import VikPlatform
import VikWire

/// Idempotent writes: the result of the first run is stored, and replayed for retries.
extension TransactionEvaluation {
    /// Decides a transaction, or replays its first decision if its idempotency key is known.
    mutating func decideOnce(
        _ transaction: Transaction, _ along: TransactionReads?
    ) throws(StorageError) -> Decision {
        guard let key = transaction.idempotencyKey else { return try decide(transaction, along) }
        let decision = try once(key) { evaluation throws(StorageError) in
            var decision = try evaluation.decide(transaction, along)
            if let rest = key.fingerprint?.continuation, !rest.isEmpty, decision.deletions.count == 1 {
                if decision.deletions[0].next == nil { decision.deletions[0].next = rest }
            }
            return decision
        }
        let isReplay = decision.firstRun != 0
        guard isReplay else { return decision }
        // Read results are not stored, so a replay omits them.
        let readCount: Int = along?.reads(for: decision.outcome).count ?? 0
        results = [TransactionReadResult](repeating: .omitted, count: readCount)
        return decision
    }

    /// Runs `write` and stores its decision, unless the key is known or cannot be remembered.
    mutating func once(
        _ key: IdempotencyKey, _ write: (inout TransactionEvaluation) throws(StorageError) -> Decision
    ) throws(StorageError) -> Decision {
        if level >= .slots, let slot = SlotKey(key.bytes) { return try once(key, in: slot, write) }
        if let first = try firstRun(of: key) { return first.replay(for: key) }
        guard try !mayHaveForgotten(key, in: .keys) else { return Decision(.keyForgotten) }
        guard let room = try findRoom(in: .keys, key.memory) else { return Decision(.tooManyKeys) }
        // From here on the outcome is remembered, even if the transaction is rejected.
        let decision = try write(&self)
        let item = RememberedKey(key.bytes, of: owner, time: time, end: time + key.memory.maxAge)
        try add(item, to: room)
        set(IdempotencyList.keys.result(of: item), IdempotencyRecord(index: index, key, decision).bytes)
        return decision
    }

    /// The same for a key that names a slot. The slot is found by its id alone, whoever sends the write.
    private mutating func once(
        _ key: IdempotencyKey, in slot: SlotKey, _ write: (inout TransactionEvaluation) throws(StorageError) -> Decision
    ) throws(StorageError) -> Decision {
        if try mayHaveEarlierKeys(), let first = try firstRun(of: key) { return first.replay(for: key) }
        let recordKey: [UInt8] = ClusterRecord.slot(slot.id).key
        let last: SlotRecord? = try storedRecord(recordKey).map { stored throws(StorageError) in
            guard let record = SlotRecord(stored) else { throw .damagedRecord("a slot") }
            return record
        }
        if let last, last.number >= slot.number {
            guard last.number == slot.number, last.tail == slot.tail else { return Decision(.keySuperseded) }
            guard let first = last.run else { throw .damagedRecord("a slot") }
            return first.replay(for: key)
        }
        // Before the cluster had slots, an attempt was remembered among the ordinary keys.
        guard try !mayHaveForgotten(key, in: .slots), try !mayHaveForgotten(key, in: .keys) else {
            return Decision(.keyForgotten)
        }
        let room: Room? = last == nil ? try findRoom(in: .slots, key.memory) : nil
        guard last != nil || room != nil else { return Decision(.tooManyKeys) }
        let decision = try write(&self)
        let listing: SlotRecord.Listing = try list(slot, for: key, after: last?.listing, room)
        records[recordKey] = SlotRecord.encode(slot, listing, IdempotencyRecord(index: index, key, decision))
        return decision
    }

    /// Lists a slot with a time that lies ahead, so that it need not move in the list until that has passed.
    ///
    /// - Parameter room: for a slot that is new.
    private mutating func list(
        _ slot: SlotKey, for key: IdempotencyKey, after old: SlotRecord.Listing?, _ room: Room?
    ) throws(StorageError) -> SlotRecord.Listing {
        // `since` is compared with the indexes of forgotten items, so such a write needs one at its own index.
        if let old, old.time >= time, old.owner == owner, key.since == 0 { return old }
        let until: ClusterTime = min(time + key.memory.minAge / 4, .latest)
        let item = RememberedKey(slot.id, of: owner, time: until, end: until + key.memory.maxAge)
        if let room { try add(item, to: room) }
        if let old { try move(item, in: .slots, from: old.index, of: old.owner) }
        return SlotRecord.Listing(index: index, time: until, owner: owner)
    }

    /// Whether the cluster may remember a key from before it had slots, when it stored those as ordinary keys.
    private mutating func mayHaveEarlierKeys() throws(StorageError) -> Bool {
        guard earlierKeysBefore > 0 else { return false }
        let memory: IdempotencyMemory = try self.memory(of: .keys)
        if memory.count == 0 || memory.forgotten >= earlierKeysBefore { earlierKeysBefore = 0 }
        return earlierKeysBefore > 0
    }

    /// A key without an owner matches for every token, so that a retry across the start of enforcement runs once.
    private mutating func firstRun(of key: IdempotencyKey) throws(StorageError) -> IdempotencyRecord? {
        var stored: [UInt8]?
        if let principal { stored = try storedRecord(ClusterRecord.ownedFirstRun(principal.token, key.bytes).key) }
        if stored == nil { stored = try storedRecord(ClusterRecord.firstRun(key.bytes).key) }
        guard let stored else { return nil }
        guard let first = IdempotencyRecord(stored) else { throw .damagedRecord("an idempotency key") }
        return first
    }
}
