import VikPlatform
import VikWire

/// Idempotent writes: the result of the first run is stored, and replayed for retries.
extension TransactionEvaluation {
    /// How many old keys are evicted for a new one. More than one, so that a memory over its limit shrinks.
    private static let maxEvictions = 2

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
        if let first = try firstRun(of: key) { return first.replay(for: key) }
        // Until tokens are enforced, a retry may arrive without its token, so new keys have no owner.
        let owner = principal?.isEnforced == true ? principal?.token : nil
        var memory = try idempotencyMemory()
        var share = if let principal { try idempotencyShare(of: principal.token) } else { IdempotencyShare() }
        // If keys from after `since` were forgotten, this one may be among them, and the write could run twice.
        let mayBeForgotten = key.since != 0 && key.since < max(memory.forgotten, share.forgotten)
        guard !mayBeForgotten else { return Decision(.keyForgotten) }
        guard let evicted = try evictions(for: key, of: owner, memory, share) else { return Decision(.tooManyKeys) }
        // From here on the outcome is remembered, even if the transaction is rejected.
        let decision = try write(&self)
        for item in evicted.keys { try forget(item, &memory) }
        if !evicted.areOfOneToken { memory.continueAfter(evicted) }
        let remembered = RememberedKey(key.bytes, of: owner, time: time, end: time + key.memory.maxAge)
        set(remembered.firstRun, IdempotencyRecord(index: index, key, decision).bytes)
        set(.idempotencyKey(index), remembered.bytes)
        if let owner {
            let own = evicted.keys.filter { $0.key.owner == owner }
            share.count -= min(share.count, UInt64(own.count))
            share.count += 1
            share.forgotten = own.last?.index ?? share.forgotten
            set(.ownedIdempotencyKey(owner, index), [])
            set(.idempotencyShare(owner), share.bytes)
        }
        if memory.count == 0 {
            memory.oldest = time
            memory.end = remembered.end
            list(memory.deadline)
        }
        memory.count += 1
        keep(memory)
        return decision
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

    /// The keys to evict for a new one; nil if the limit is reached and none may be evicted.
    ///
    /// A token may always use an equal share of the limit, so the cluster may hold about twice as many keys.
    /// Beyond its share a token evicts its own keys first, and never other tokens' once it has half of the limit.
    private mutating func evictions(
        for key: IdempotencyKey, of owner: TokenID?, _ memory: IdempotencyMemory, _ share: IdempotencyShare
    ) throws(StorageError) -> OldestKeys? {
        let limit = UInt64(key.memory.maxKeys)
        let tokens = UInt64(max(1, tokenCount))
        let equalShare: UInt64 = max(1, limit / tokens)
        let isWithinShare = owner != nil && share.count < equalShare
        guard memory.count >= limit, !isWithinShare else { return OldestKeys() }
        // Younger keys are never evicted.
        let evictableBefore = time - key.memory.minAge
        if let owner {
            let list = try oldestKeys(of: owner, after: max(memory.forgotten, share.forgotten))
            var own = OldestKeys(list, atMost: Self.maxEvictions) { $0.time < evictableBefore }
            own.areOfOneToken = true
            if !own.keys.isEmpty { return own }
        }
        let sparesOthers = owner != nil && share.count > limit / 2
        // One more key is read, to learn which is the oldest that remains.
        let candidates = try oldestKeys(memory, atMost: Self.maxEvictions + 1)
        let evicted = OldestKeys(candidates, atMost: Self.maxEvictions) { candidate in
            let isSpared = sparesOthers && candidate.owner != nil
            return candidate.time < evictableBefore && !isSpared
        }
        return evicted.keys.isEmpty ? nil : evicted
    }

    /// Forgets the oldest keys, which have expired.
    mutating func forgetIdempotencyKeys(due deadline: Deadline) throws(StorageError) {
        set(.deadline(deadline), nil)
        var memory = try idempotencyMemory()
        let limit = level.maxDeletedKeys
        let candidates = try oldestKeys(memory, atMost: limit + 1)
        let expired = OldestKeys(candidates, atMost: limit) { [time] in $0.end < time }
        for item in expired.keys { try forget(item, &memory) }
        memory.continueAfter(expired)
        if memory.count > 0 { list(memory.deadline) }
        keep(memory)
    }

    /// Deletes the records of a key, and subtracts it from the cluster's count and its owner's.
    private mutating func forget(_ item: ListedKey, _ memory: inout IdempotencyMemory) throws(StorageError) {
        // An entry may name the deadline of the keys more than once, but the owner's count must fall only once.
        let isCounted = records[ClusterRecord.idempotencyKey(item.index).key] == nil
        set(.idempotencyKey(item.index), nil)
        set(item.key.firstRun, nil)
        memory.count -= min(memory.count, 1)
        guard let owner = item.key.owner, isCounted else { return }
        var share = try idempotencyShare(of: owner)
        share.count -= min(share.count, 1)
        share.forgotten = item.index
        set(.ownedIdempotencyKey(owner, item.index), nil)
        set(.idempotencyShare(owner), share.count == 0 ? nil : share.bytes)
    }

    private mutating func oldestKeys(_ memory: IdempotencyMemory, atMost limit: Int) throws(StorageError) -> [ListedKey]
    {
        let first = ClusterRecord.idempotencyKey(memory.forgotten + 1).key
        // The first byte of a key identifies the kind of record.
        let stored = try storedRecords(from: first, atMost: limit) { $0[0] == first[0] }
        return try stored.map { record throws(StorageError) in
            guard let key = RememberedKey(record.value), case .idempotencyKey(let index) = ClusterRecord(record.key)
            else { throw .damagedRecord("an idempotency key") }
            return ListedKey(index: index, key: key)
        }
    }

    private mutating func oldestKeys(of owner: TokenID, after index: LogIndex) throws(StorageError) -> [ListedKey] {
        let first = ClusterRecord.ownedIdempotencyKey(owner, index + 1).key
        let prefix = first.dropLast(MemoryLayout<LogIndex>.size)
        var keys: [ListedKey] = []
        let stored = try storedRecords(from: first, atMost: Self.maxEvictions) { $0.starts(with: prefix) }
        for record in stored {
            guard case .ownedIdempotencyKey(_, let index) = ClusterRecord(record.key),
                let key = try storedRecord(ClusterRecord.idempotencyKey(index).key).flatMap(RememberedKey.init)
            else { throw .damagedRecord("an idempotency key") }
            keys.append(ListedKey(index: index, key: key))
        }
        return keys
    }

    private mutating func idempotencyShare(of owner: TokenID) throws(StorageError) -> IdempotencyShare {
        guard let stored = try record(.idempotencyShare(owner)) else { return IdempotencyShare() }
        guard let share = IdempotencyShare(stored) else { throw .damagedRecord("a token's idempotency keys") }
        return share
    }

    private mutating func idempotencyMemory() throws(StorageError) -> IdempotencyMemory {
        guard let stored = try storedRecord(ClusterRecord.idempotencyMemory.key) else { return IdempotencyMemory() }
        guard let memory = IdempotencyMemory(stored) else { throw .damagedRecord("the idempotency keys") }
        return memory
    }

    private mutating func keep(_ memory: IdempotencyMemory) {
        set(.idempotencyMemory, memory.bytes)
        self.memory = memory
    }
}

/// A remembered key, with the entry that first used it.
private struct ListedKey {
    let index: LogIndex
    let key: RememberedKey
}

/// The keys to forget from the front of a list.
private struct OldestKeys {
    var keys: [ListedKey] = []
    /// The first key of the list that remains or, if all of them are forgotten, the last one.
    var oldest: RememberedKey?
    /// Whether the list is a token's, rather than the cluster's.
    var areOfOneToken = false

    init() {}

    /// Takes keys from the front of `list` for as long as `mayForget` holds.
    init(_ list: [ListedKey], atMost limit: Int, where mayForget: (RememberedKey) -> Bool) {
        keys = Array(list.prefix(limit).prefix { mayForget($0.key) })
        let firstRemaining = list.dropFirst(keys.count).first
        oldest = (firstRemaining ?? list.last)?.key
    }
}

extension IdempotencyMemory {
    /// Records that the cluster's oldest keys were forgotten.
    fileprivate mutating func continueAfter(_ gone: OldestKeys) {
        forgotten = gone.keys.last?.index ?? forgotten
        if let key = gone.oldest {
            oldest = key.time
            end = key.end
        }
    }
}

extension RememberedKey {
    fileprivate var firstRun: ClusterRecord { owner.map { .ownedFirstRun($0, key) } ?? .firstRun(key) }
}
