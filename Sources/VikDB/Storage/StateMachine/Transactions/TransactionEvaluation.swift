import VikPlatform
import VikWire

/// Evaluates one entry against the state before it, and collects its writes.
///
/// The result depends only on the live keys, never on how they are stored. Every node therefore reaches the same
/// result, whatever its tables and memtables look like (invariant 39).
struct TransactionEvaluation {
    struct Write {
        var key: [UInt8]
        /// Nil for a delete.
        var value: StoredValue?
        /// The position of the operation.
        var ordinal: UInt32
    }

    let state: ReadState
    /// The entry's index.
    let index: LogIndex
    let level: Level
    /// The cluster's clock.
    let time: ClusterTime
    /// The token behind the entry, if it names one, and how many tokens there are in that case.
    var principal: Principal?
    var tokenCount = 0
    /// Whether it runs on a node's loop. It then throws ``StorageError/wouldWait`` rather than scan, look up or write
    /// many keys, or copy a large value.
    var isBrief: Bool = false
    private static let maxBriefKeys: Int = 16
    private static let maxBriefValueBytes: Int = 8 << 10
    private(set) var writes: [Write] = []
    /// The cluster records that the entry writes, by key; nil deletes the record.
    var records: [[UInt8]: [UInt8]?] = [:]
    /// The earliest deadline that the entry adds.
    var firstDeadline = ClusterTime.never
    /// The results of recounting leases' keys, which are written even if the entry is rejected.
    var counted: [[UInt8]: [UInt8]?] = [:]
    /// For each key that was written, the position of its newest version in ``writes``. Empty while there are so few
    /// that a search is faster.
    private var written: [[UInt8]: Int] = [:]
    private static let fewWrites = 8
    /// Caches the last lookup in the state, with the number of value bytes requested. Most conditional writes look up
    /// the same key twice.
    private var lastFound: (key: [UInt8], value: StoredValue?, bytes: Int)?
    /// The new summary of each ``IdempotencyList`` that the entry has changed.
    var keyMemory: IdempotencyMemory?
    var slotMemory: IdempotencyMemory?
    /// See ``StateMachine/ApplyState/earlierKeysBefore``.
    var earlierKeysBefore: LogIndex = 0
    /// Key ranges known to be empty in the state.
    var gaps = KeyGaps()
    /// The work done so far: keys looked up or deleted, plus the cost of finding them.
    var reads = 0
    /// Skipping this many deleted keys costs as much as one lookup.
    private static let stepsPerRead = 4
    /// So does copying this many bytes of a value.
    static let bytesPerRead = 8_192
    /// A scan of cluster records checks for its end each time it has skipped this many entries.
    private static let recordSteps = 1_000
    /// The results of the transaction's reads.
    var results: [TransactionReadResult] = []
    private(set) var resultBytes = 0
    /// The keys of the ranges among them.
    private var resultKeys = 0
    /// The metadata of the key after each put and increment, for watchers. Empty below ``/VikWire/Level/counters``.
    private(set) var puts: [KeyMetadata] = []

    /// - Parameter level: the cluster's level before the entry, which determines what a transaction may do.
    init(_ state: ReadState, at index: LogIndex, _ level: Level, time: ClusterTime = .start) {
        self.state = state
        self.index = index
        self.level = level
        self.time = time
    }

    /// The size of the keys and values in ``writes``.
    var writtenBytes: Int { writes.reduce(0) { $0 + $1.key.count + ($1.value?.bytes.count ?? 0) } }

    /// Tests the conditions, and collects the writes and read results of the branch that they choose.
    ///
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. The entry must then wait, because
    ///   treating the key as missing could change the outcome.
    mutating func decide(
        _ transaction: Transaction, _ along: TransactionReads? = nil
    ) throws(StorageError) -> Decision {
        var decision = try test(transaction.conditions)
        guard !decision.outcome.isRejection else { return decision }
        let operations = decision.outcome == .then ? transaction.then : transaction.otherwise
        try requireTime(if: operations.count > Self.maxBriefKeys)
        var deletedKeys = 0
        let branchReads = decision.outcome == .then ? along?.then : along?.otherwise
        var pendingReads = branchReads?[...] ?? []
        for (ordinal, operation) in zip(UInt32(0)..., operations) {
            while let read = pendingReads.first, read.place <= ordinal {
                try appendResult(of: pendingReads.removeFirst(), along)
            }
            switch operation {
            case .put(let key, let value, _) where transaction.isBlind:
                write(key, StoredValue(bytes: value, version: index), ordinal)
            case .put(let key, let value, let lifetime):
                // The key may have just expired, and would then come back as a permanent one.
                if lifetime == .kept, level >= .safeDefaults, try find(key, bytes: 0) == nil,
                    !transaction.requiresAbsence(of: key, for: decision.outcome)
                {
                    return reject(Decision(.keyMissing))
                }
                if let rejection = try put(key, value, lifetime, ordinal) {
                    return reject(Decision(rejection.outcome, found: decision.found, lease: rejection.lease))
                }
            case .increment(let key, let amount, let ttl):
                let before = try find(key, bytes: Counter.maxBytes + 1)
                guard let number = Counter.value(of: before) else {
                    return reject(Decision(.notANumber, found: before?.version ?? 0))
                }
                let (sum, overflows) = number.addingReportingOverflow(amount)
                guard !overflows else { return reject(Decision(.overflow, found: before?.version ?? 0)) }
                // The TTL applies only to a counter that this operation creates.
                let lifetimeIfNew: Lifetime = ttl.map(Lifetime.limited) ?? .unlimited
                let lifetime: Lifetime = before == nil ? lifetimeIfNew : .kept
                _ = try put(key, Counter.bytes(sum), lifetime, ordinal)
                decision.numbers.append(sum)
            case .touch(let key, let ttl, let version):
                if let rejection = try touch(key, ttl, version, ordinal) { return reject(rejection) }
            case .delete(let key): write(key, nil, ordinal)
            case .deleteRange(let start, let end, let limit):
                let most = limit ?? level.maxDeletedKeys
                var keys = try keys(from: start, to: end, atMost: most + 1)
                let next = keys.count > most ? keys.removeLast() : nil
                deletedKeys += keys.count
                // Only a range delete with a limit of its own may leave keys behind.
                let isIncomplete = limit == nil && next != nil
                guard !isIncomplete, deletedKeys <= level.maxDeletedKeys else {
                    return reject(Decision(.rejected, found: decision.found))
                }
                for key in keys { write(key, nil, ordinal) }
                decision.deletions.append(Decision.Deletion(keys: keys, next: next))
            }
        }
        for read in pendingReads { try appendResult(of: read, along) }
        return decision
    }

    /// - Returns: why the key cannot have this lifetime, if so.
    private mutating func put(
        _ key: [UInt8], _ value: [UInt8], _ lifetime: Lifetime, _ ordinal: UInt32
    ) throws(StorageError) -> LeaseRejection? {
        let before = try find(key, bytes: 0)
        let writes: UInt64 = min((before?.writes ?? 0) + 1, ValueHead.maxWrites)
        var newExpiration: Expiration?
        if lifetime != .unlimited || before?.expiration != nil {
            switch try expiration(of: key, before: before?.expiration, lifetime) {
            case .success(let expiration): newExpiration = expiration
            case .failure(let rejection): return rejection
            }
        }
        let isFirstPutOfEntry: Bool = before?.version != index
        let etcdVersion: UInt64 = min((before?.etcdVersion ?? 0) + (isFirstPutOfEntry ? 1 : 0), ValueHead.maxWrites)
        let stored = StoredValue(
            bytes: value, version: index, created: before?.created ?? index, writes: writes, expiration: newExpiration,
            etcdVersion: storable(etcdVersion: etcdVersion))
        write(key, stored, ordinal)
        if level >= .counters { puts.append(stored.relative(to: time).metadata) }
        return nil
    }

    /// - Returns: the rejection, if the key must not be touched.
    private mutating func touch(
        _ key: [UInt8], _ ttl: ClusterDuration, _ version: LogIndex?, _ ordinal: UInt32
    ) throws(StorageError) -> Decision? {
        guard let stored = try find(key, bytes: .max) else { return Decision(.keyMissing) }
        reads += stored.bytes.count / Self.bytesPerRead
        if let version, version != stored.version {
            return Decision(.versionDiffers, found: stored.version)
        }
        if let lease = stored.expiration?.lease {
            return Decision(.keyLeased, found: stored.version, lease: lease)
        }
        // Only a lease can reject a key.
        guard case .success(let new) = try expiration(of: key, before: stored.expiration, .limited(ttl)) else {
            return nil
        }
        let touched = StoredValue(
            bytes: stored.bytes, version: stored.version, created: stored.created, writes: stored.writes,
            expiration: new, etcdVersion: storable(etcdVersion: stored.etcdVersion))
        write(key, touched, ordinal)
        return nil
    }

    /// Nil below the level at which keys store that number.
    private func storable(etcdVersion: UInt64) -> UInt64? { level >= .safeDefaults ? etcdVersion : nil }

    /// Rolls back a rejected entry, keeping only ``counted``.
    private mutating func reject(_ decision: Decision) -> Decision {
        writes = []
        results = []
        puts = []
        records = counted
        firstDeadline = .never
        return decision
    }

    /// Executes one of the transaction's reads. Its result is omitted if it exceeds the size limit of all results.
    private mutating func appendResult(of read: TransactionReads.Read, _ along: TransactionReads?)
        throws(StorageError)
    {
        let maxBytes = along?.maxBytes ?? 0
        guard resultBytes < maxBytes else { return results.append(.omitted) }
        if let range = read.range { return results.append(try items(range, read.isKeysOnly, maxBytes: maxBytes)) }
        let value = try find(read.key, bytes: .max)?.relative(to: time)
        resultBytes += value?.bytes.count ?? 0
        results.append(resultBytes <= maxBytes ? .value(value) : .omitted)
    }

    private mutating func items(_ range: KeyRange, _ isKeysOnly: Bool, maxBytes: Int) throws(StorageError)
        -> TransactionReadResult
    {
        // One key beyond the limit shows that the range is too large.
        let maxKeys: Int = max(0, level.maxRangeKeys + 1 - resultKeys)
        let keys = try keys(from: range.start, to: range.end, atMost: maxKeys)
        resultKeys += keys.count
        guard resultKeys <= level.maxRangeKeys else { return .omitted }
        var items: [RangePage.Item] = []
        for key in keys {
            guard var value = try find(key, bytes: isKeysOnly ? 0 : .max)?.relative(to: time) else { continue }
            if isKeysOnly { value.bytes = [] }
            resultBytes += TransactionReadResult.itemOverhead + key.count + value.bytes.count
            guard resultBytes <= maxBytes else { return .omitted }
            items.append(RangePage.Item(key: key, value))
        }
        return .range(items)
    }

    mutating func write(_ key: [UInt8], _ value: StoredValue?, _ ordinal: UInt32) {
        writes.append(Write(key: key, value: value, ordinal: ordinal))
        if !written.isEmpty {
            written[key] = writes.count - 1
        } else if writes.count > Self.fewWrites {
            for (position, write) in writes.enumerated() { written[write.key] = position }
        }
    }

    mutating func reserveWrites(_ count: Int) {
        guard count > Self.fewWrites else { return }
        writes.reserveCapacity(count)
        written.reserveCapacity(count)
    }

    /// For each key that was written, the position of its newest version in ``writes``.
    private var newestWrites: [[UInt8]: Int] {
        guard written.isEmpty else { return written }
        return Dictionary(zip(writes.map(\.key), 0...)) { _, later in later }
    }

    func newestWrite(of key: [UInt8]) -> Write? {
        let position = written.isEmpty ? writes.lastIndex { $0.key == key } : written[key]
        return position.map { writes[$0] }
    }

    /// - Parameter bytes: how much of the value is needed; the rest may be missing.
    mutating func find(_ key: [UInt8], bytes: Int) throws(StorageError) -> StoredValue? {
        if let write = newestWrite(of: key) { return write.value }
        if let lastFound, lastFound.bytes >= bytes, lastFound.key == key { return lastFound.value }
        try countLookup()
        let copied: Int = isBrief ? min(bytes, Self.maxBriefValueBytes) : bytes
        let value = try state.find(SearchKey(.user, key, bound: index - 1, valueBytes: copied))
        try requireTime(if: copied < bytes && value?.bytes.count ?? 0 >= copied)
        lastFound = (key, value, bytes)
        return value
    }

    /// The value of `key` in the system space, as of before the entry.
    mutating func storedRecord(_ key: [UInt8]) throws(StorageError) -> [UInt8]? {
        try countLookup()
        let target = SearchKey(.system, key, bound: index - 1)
        return try state.find(target)?.bytes
    }

    private mutating func countLookup() throws(StorageError) {
        reads += 1
        try requireTime(if: reads > Self.maxBriefKeys)
    }

    /// Gives up a brief evaluation before work that may take long.
    func requireTime(if isLong: @autoclosure () -> Bool = true) throws(StorageError) {
        if isBrief, isLong() { throw .wouldWait }
    }

    /// The stored system records from `start` until `isIncluded` returns false.
    mutating func storedRecords(
        from start: [UInt8], atMost limit: Int = .max, while isIncluded: (UnsafeRawBufferPointer) -> Bool
    ) throws(StorageError) -> [(key: [UInt8], value: [UInt8])] {
        try requireTime()
        var records: [(key: [UInt8], value: [UInt8])] = []
        // The cursor pauses, so that it does not scan all the tombstones after the wanted records.
        var cursor = VisibleCursor(state.cursor(), bound: index - 1, maxSkipped: Self.recordSteps)
        try cursor.seek(.system, start)
        while records.count < limit, cursor.isValid || cursor.isPaused {
            guard cursor.stem[0] == KeySpace.system.rawValue, isIncluded(cursor.userKey) else { break }
            if cursor.isPaused {
                reads += Self.recordSteps / Self.stepsPerRead
                try cursor.resume(over: KeyGaps())
            } else {
                records.append(([UInt8](cursor.userKey), [UInt8](cursor.storedValue)))
                reads += 1
                try cursor.next()
            }
        }
        return records
    }

    /// The first keys that exist in `[start, end)`, in ascending order.
    mutating func keys(
        from start: [UInt8], to end: [UInt8], atMost limit: Int
    ) throws(StorageError) -> [[UInt8]] {
        let written = newestWrites
        // This entry may have deleted some stored keys, and inserted others between them.
        let deleted = written.values.count { writes[$0].value == nil }
        var keys = try storedKeys(from: start, to: end, atMost: limit + deleted)
        guard !written.isEmpty else { return keys }
        keys.removeAll { written[$0] != nil }
        for (key, position) in written where writes[position].value != nil {
            let isInRange = !key.precedes(start) && (end.isEmpty || key.precedes(end))
            if isInRange { keys.append(key) }
        }
        keys.sort { $0.precedes($1) }
        return Array(keys.prefix(limit))
    }

    /// Like ``keys(from:to:atMost:)``, but in the state before the entry.
    private mutating func storedKeys(
        from start: [UInt8], to end: [UInt8], atMost limit: Int
    ) throws(StorageError) -> [[UInt8]] {
        try requireTime()
        gaps.noteUse(at: index)
        guard let first = gaps.beginning(of: start, to: end) else { return [] }
        var keys: [[UInt8]] = []
        var cursor = VisibleCursor(state.cursor(), bound: index - 1, maxSkipped: gaps.minSteps)
        try cursor.seek(.user, first)
        while keys.count < limit {
            if cursor.isPaused {
                // Appending a zero byte gives the first possible key after the last one found.
                let gapStart: [UInt8] = keys.last.map { $0 + [0] } ?? start
                try cross(&cursor, from: gapStart, to: end)
            }
            guard cursor.isValid else { break }
            let key = [UInt8](cursor.userKey)
            guard end.isEmpty || key.precedes(end) else { break }
            keys.append(key)
            reads += 1
            try cursor.next()
        }
        return keys
    }

    /// Skips deleted keys up to the next live key or the end of the range, and remembers the gap.
    ///
    /// - Parameter start: no key exists between here and where `cursor` has paused.
    private mutating func cross(
        _ cursor: inout VisibleCursor, from start: [UInt8], to end: [UInt8]
    ) throws(StorageError) {
        var steps = 0
        var reached: [UInt8]
        repeat {
            reached = [UInt8](cursor.userKey)
            guard end.isEmpty || reached.precedes(end) else { break }
            try cursor.resume(over: gaps)
            steps += gaps.minSteps
        } while cursor.isPaused
        reads += steps / Self.stepsPerRead
        if !cursor.isPaused { reached = cursor.isValid ? [UInt8](cursor.userKey) : [] }
        // A single pause may be due to scattered deleted keys.
        if steps > gaps.minSteps { gaps.insert(from: start, to: reached, steps: steps) }
    }
}
