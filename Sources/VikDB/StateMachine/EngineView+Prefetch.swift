import NIOCore
import VikWire

/// A key that applying an entry will look up.
package struct KeyLookup: Sendable {
    let key: [UInt8]
    /// How much of the value is needed.
    var valueBytes: Int = 0
}

/// What a trial run of a write has read and written.
package struct MeasuredWork: Sendable {
    var keys: Int = 0
    var bytes: Int = 0
}

/// Reads ahead of the apply lane. Nothing here changes the state, and all of it may wait for the disk.
extension EngineView {
    /// The keys that applying an entry looks up, except for those in a transaction's ranges.
    package func lookups(of kind: EntryKind, _ payload: ByteBuffer) throws(StorageError) -> [KeyLookup] {
        switch kind {
        case .transaction:
            guard let transaction = try? Transaction(from: payload) else { return [] }
            return Self.lookups(of: transaction)
        case .clock:
            guard let entry = try? ClockEntry(from: payload) else { return [] }
            return try lookups(of: entry.due)
        case .lease:
            guard case .end(let id)? = try? LeaseCommand(from: payload) else { return [] }
            return try lookups(ofLease: id)
        case .cleanup:
            guard let entry = try? CleanupEntry(from: payload) else { return [] }
            var evaluation = TransactionEvaluation(state, at: index + 1, .newest)
            let attachments = try evaluation.storedRecords(in: entry).compactMap(\.attachment)
            return attachments.map { KeyLookup(key: $0.key) }
        case .noOp, .command, .configuration, .token, .history, .archive: return []
        }
    }

    /// The keys that a client's write looks up, including its reads, which are not part of its entry.
    func lookups(of proposal: Proposal) throws(StorageError) -> [KeyLookup] {
        let reads = proposal.reads.map { $0.then + $0.otherwise } ?? []
        return try lookups(of: proposal.kind, proposal.payload) + reads.map { KeyLookup(key: $0.key) }
    }

    /// The keys that expire with these deadlines, as far as one entry gets.
    func lookups(of due: [Deadline]) throws(StorageError) -> [KeyLookup] {
        var lookups: [KeyLookup] = []
        for deadline in due where lookups.count < Level.newest.maxDeletedKeys {
            switch deadline.subject {
            case .key(let key): lookups.append(KeyLookup(key: key))
            case .lease(let id):
                let lease = try get(.system, ClusterRecord.lease(id).key).flatMap { LeaseRecord($0.bytes) }
                // A lease that was renewed is merely listed again.
                guard let lease, lease.keys > 0, lease.deadline <= deadline.time else { continue }
                lookups += try self.lookups(ofLease: id)
            case .idempotencyKeys: break
            }
        }
        return lookups
    }

    private func lookups(ofLease id: LeaseID) throws(StorageError) -> [KeyLookup] {
        var evaluation = TransactionEvaluation(state, at: index + 1, .newest)
        let start = ClusterRecord.leasedKey(id, []).key
        let records = try evaluation.storedRecords(from: start) { $0.starts(with: start) }
        return records.map { KeyLookup(key: Array($0.key.dropFirst(start.count))) }
    }

    private static func lookups(of transaction: Transaction) -> [KeyLookup] {
        var lookups = transaction.conditions.map { KeyLookup(key: $0.key, valueBytes: $0.test.neededBytes) }
        for operation in [transaction.then, transaction.otherwise].joined() {
            switch operation {
            case .put where transaction.isBlind, .delete: break
            case .put, .increment, .deleteRange: lookups.append(KeyLookup(key: operation.key))
            case .touch: lookups.append(KeyLookup(key: operation.key, valueBytes: .max))
            }
        }
        return lookups
    }

    /// Loads the cache with the blocks that these lookups need.
    package func prefetch(_ lookups: some Sequence<KeyLookup>) throws(StorageError) {
        for lookup in lookups {
            _ = try state.find(SearchKey(.user, lookup.key, bound: index, valueBytes: lookup.valueBytes))
        }
    }

    /// Whether none of these lookups has to wait for the disk.
    func hasInMemory(_ lookups: some Sequence<KeyLookup>) throws(StorageError) -> Bool {
        do throws(StorageError) {
            try withoutWaiting.prefetch(lookups)
            return true
        } catch .wouldWait {
            return false
        }
    }

    /// Evaluates a transaction whose cost depends on the state, and discards the result.
    ///
    /// - Returns: nil for any other write.
    func trialRun(of proposal: Proposal) throws(StorageError) -> MeasuredWork? {
        guard proposal.kind == .transaction, let transaction = try? Transaction(from: proposal.payload),
            transaction.hasVariableCost(with: proposal.reads)
        else { return nil }
        var evaluation = TransactionEvaluation(state, at: index + 1, .newest, time: try clock().time)
        evaluation.gaps = gaps
        _ = try evaluation.decide(transaction, proposal.reads)
        return MeasuredWork(keys: evaluation.reads, bytes: evaluation.writtenBytes)
    }
}
