import NIOCore
import VikPlatform
import VikWire

/// A key or a range that applying an entry will look up.
package struct KeyLookup: Sendable {
    /// A range's keys are next to each other, so it takes about as long as this many scattered ones.
    private static let weightOfRange: Int = 64

    let key: [UInt8]
    /// How much of the value is needed.
    var valueBytes: Int = 0
    /// For a range that begins at `key`: its end, and the most keys that are needed.
    package var range: (end: [UInt8], limit: Int)?
    /// For expiry: the position of the deadline that needs it.
    package var deadlinePosition: Int = 0

    /// Its work, in lookups of single keys.
    package var weight: Int { range == nil ? 1 : Self.weightOfRange }
}

/// What a trial run of a write has read and written.
package struct MeasuredWork: Sendable {
    package var keys: Int = 0
    /// Of the keys and values that it writes or returns.
    package var bytes: Int = 0
    /// What was read from tables for it.
    package var readBytes: Int = 0
    package private(set) var isUnreadable: Bool = false

    /// For a write whose keys could not be read.
    package static var unreadable: MeasuredWork {
        var work = MeasuredWork()
        work.isUnreadable = true
        return work
    }

    package init(keys: Int = 0, bytes: Int = 0, readBytes: Int = 0) {
        self.keys = keys
        self.bytes = bytes
        self.readBytes = readBytes
    }
}

/// Reads ahead of the apply lane. Nothing here changes the state, and most of it may wait for the disk.
extension EngineView {
    /// The most that ``isCheap(_:_:)`` copies from the page cache, and a value that is too large for it.
    private static let maxCheapReadBytes: Int = 16 << 10
    private static let largeValueBytes: Int = 4 << 10

    /// The keys and ranges that applying an entry looks up.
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

    /// The keys that a client's write looks up, including its reads, which are not part of its entry. Ranges are left
    /// to its trial run.
    package func lookups(of proposal: Proposal) throws(StorageError) -> [KeyLookup] {
        let reads = proposal.reads.map { $0.then + $0.otherwise } ?? []
        let ofEntry: [KeyLookup] =
            switch proposal.outline {
            case .transaction(let outline): Self.lookups(of: outline).filter { $0.range == nil }
            case .lease(.end(let id)): try lookups(ofLease: id)
            case .lease, .command, .token, .record, .upkeep: []
            }
        return ofEntry + reads.map { KeyLookup(key: $0.key) }
    }

    /// The keys that expire with these deadlines, as far as one entry gets.
    package func lookups(of due: [Deadline]) throws(StorageError) -> [KeyLookup] {
        var lookups: [KeyLookup] = []
        for (position, deadline) in due.enumerated() where lookups.count < Level.newest.maxDeletedKeys {
            switch deadline.subject {
            case .key(let key): lookups.append(KeyLookup(key: key, deadlinePosition: position))
            case .lease(let id):
                let lease = try get(.system, ClusterRecord.lease(id).key).flatMap { LeaseRecord($0.bytes) }
                // A lease that was renewed is merely listed again.
                guard let lease, lease.keys > 0, lease.deadline <= deadline.time else { continue }
                lookups += try self.lookups(ofLease: id).map { KeyLookup(key: $0.key, deadlinePosition: position) }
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
        // Applying looks at one key more than it may use, to learn whether there are more.
        var lookups = transaction.conditions.map { condition in
            var lookup = KeyLookup(key: condition.key, valueBytes: condition.test.neededBytes)
            if let end = condition.end { lookup.range = (end, Level.newest.maxRangeKeys + 1) }
            return lookup
        }
        for operation in [transaction.then, transaction.otherwise].joined() {
            switch operation {
            case .put where transaction.isBlind, .delete: break
            case .deleteRange(let start, let end, let limit) where operation.rangeOfManyKeys != nil:
                lookups.append(KeyLookup(key: start, range: (end, (limit ?? Level.newest.maxDeletedKeys) + 1)))
            case .put, .increment, .deleteRange: lookups.append(KeyLookup(key: operation.key))
            case .touch: lookups.append(KeyLookup(key: operation.key, valueBytes: .max))
            }
        }
        return lookups
    }

    /// Loads the cache with the blocks that these lookups need.
    package func prefetch(_ lookups: some Sequence<KeyLookup>) throws(StorageError) {
        for lookup in lookups { try prefetch(lookup) }
    }

    package func prefetch(_ lookup: KeyLookup) throws(StorageError) {
        guard let range = lookup.range else {
            _ = try state.find(SearchKey(.user, lookup.key, bound: index, valueBytes: lookup.valueBytes))
            return
        }
        var evaluation = TransactionEvaluation(state, at: index + 1, .newest)
        evaluation.gaps = gaps
        _ = try evaluation.keys(from: lookup.key, to: range.end, atMost: range.limit)
    }

    /// Whether a transaction of a few single keys finds them all in memory, and gets no large value. This neither waits
    /// for the disk nor reads much, so the node's loop may call it.
    package func isCheap(_ transaction: Transaction, _ reads: TransactionReads?) -> Bool {
        let view = withoutWaiting
        let gets = reads.map { $0.then + $0.otherwise } ?? []
        var getsLargeValue = false
        do throws(StorageError) {
            _ = try ReadMeter.measure(limit: Self.maxCheapReadBytes) { () throws(StorageError) in
                try view.prefetch(Self.lookups(of: transaction))
                for read in gets where !getsLargeValue {
                    let target = SearchKey(.user, read.key, bound: index, valueBytes: Self.largeValueBytes)
                    let valueBytes = try view.state.find(target)?.bytes.count ?? 0
                    getsLargeValue = valueBytes >= Self.largeValueBytes
                }
            }
        } catch {
            // If a table is damaged, the prefetch finds that again and reports it.
            return false
        }
        return !getsLargeValue
    }

    /// Whether none of these lookups has to wait for the disk.
    package func hasInMemory(_ lookups: some Sequence<KeyLookup>) throws(StorageError) -> Bool {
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
    package func trialRun(of proposal: Proposal) throws(StorageError) -> MeasuredWork? {
        guard case .transaction(let outline) = proposal.outline, outline.hasVariableCost(with: proposal.reads) else {
            return nil
        }
        // It needs the values, and so reads the payload as the state machine will. A proposal's is valid.
        let transaction = try! Transaction(from: proposal.payload)
        var evaluation = TransactionEvaluation(state, at: index + 1, .newest, time: try clock().time)
        evaluation.gaps = gaps
        let readBytes = try ReadMeter.measure { () throws(StorageError) in
            _ = try evaluation.decide(transaction, proposal.reads)
        }
        let bytes = evaluation.writtenBytes + evaluation.resultBytes
        return MeasuredWork(keys: evaluation.reads, bytes: bytes, readBytes: readBytes)
    }
}
