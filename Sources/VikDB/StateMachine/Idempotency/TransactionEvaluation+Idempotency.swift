import VikWire

/// Idempotent writes: the result of the first run is stored, and replayed for retries.
extension TransactionEvaluation {
    /// How many old keys are evicted for a new one. More than one, so that a memory over its limit shrinks.
    private static let forgottenForOne = 2

    mutating func decideOnce(
        _ transaction: Transaction, _ along: TransactionReads?
    ) throws(StorageError) -> Decision {
        guard let key = transaction.idempotencyKey else { return try decide(transaction, along) }
        let decision = try once(key) { evaluation throws(StorageError) in
            var decision = try evaluation.decide(transaction, along)
            if let rest = key.fingerprint?.continuation, !rest.isEmpty, decision.deletions.count == 1 {
                decision.deletions[0].next = decision.deletions[0].next ?? rest
            }
            return decision
        }
        guard decision.firstRun != 0 else { return decision }
        // Read results are not stored, so a replay omits them.
        results = [ReadAlong](repeating: .omitted, count: along?.reads(for: decision.outcome).count ?? 0)
        return decision
    }

    /// Runs `write` and stores its decision, unless the key is known or cannot be remembered.
    mutating func once(
        _ key: IdempotencyKey, _ write: (inout TransactionEvaluation) throws(StorageError) -> Decision
    ) throws(StorageError) -> Decision {
        if let stored = try storedRecord(ClusterRecord.firstRun(key.bytes).key) {
            guard let first = IdempotencyRecord(stored) else { throw .damagedRecord("an idempotency key") }
            return first.replay(for: key)
        }
        var memory = try idempotencyMemory()
        guard key.since == 0 || key.since >= memory.forgotten else { return Decision(.keyForgotten) }
        var forgotten: [ClusterRecord] = []
        if memory.count >= key.memory.maxKeys {
            let least = time - min(time, UInt64(key.memory.leastMilliseconds))
            forgotten = try forget(&memory, atMost: Self.forgottenForOne) { $0.time < least }
            guard !forgotten.isEmpty else { return Decision(.tooManyKeys) }
        }
        // From here on the outcome is remembered, even if the transaction is rejected.
        let decision = try write(&self)
        for record in forgotten { set(record, nil) }
        let remembered = RememberedKey(key.bytes, time: time, end: time + UInt64(key.memory.milliseconds))
        set(.firstRun(key.bytes), IdempotencyRecord(index: index, key, decision).bytes)
        set(.idempotencyKey(index), remembered.bytes)
        if memory.count == 0 {
            (memory.oldest, memory.end) = (time, remembered.end)
            list(memory.deadline)
        }
        memory.count += 1
        keep(memory)
        return decision
    }

    /// Forgets the oldest keys, which have expired.
    mutating func forgetIdempotencyKeys(due deadline: Deadline) throws(StorageError) {
        set(.deadline(deadline), nil)
        var memory = try idempotencyMemory()
        let now = time
        for record in try forget(&memory, atMost: level.maxDeletedKeys, where: { $0.end < now }) { set(record, nil) }
        if memory.count > 0 { list(memory.deadline) }
        keep(memory)
    }

    /// - Returns: the records to delete.
    private mutating func forget(
        _ memory: inout IdempotencyMemory, atMost limit: Int, where mayGo: (RememberedKey) -> Bool
    ) throws(StorageError) -> [ClusterRecord] {
        var forgotten: [ClusterRecord] = []
        let first = ClusterRecord.idempotencyKey(memory.forgotten + 1).key
        let oldest = try storedRecords(from: first, atMost: limit + 1) { $0[0] == first[0] }
        for (place, record) in oldest.enumerated() {
            guard let key = RememberedKey(record.value), case .idempotencyKey(let index) = ClusterRecord(record.key)
            else { throw .damagedRecord("an idempotency key") }
            (memory.oldest, memory.end) = (key.time, key.end)
            guard place < limit, mayGo(key) else { break }
            forgotten += [.idempotencyKey(index), .firstRun(key.key)]
            memory.count -= min(memory.count, 1)
            memory.forgotten = index
        }
        return forgotten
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
