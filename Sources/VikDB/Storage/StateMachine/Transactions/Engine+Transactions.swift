import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// Applies entries whose effect depends on the current state. Runs on the apply lane.
extension Engine {
    /// Evaluates a transaction, applies the result, and writes a node-local record of its effects.
    ///
    /// - Parameters:
    ///   - along: the transaction's reads, if the client sent it to this node.
    ///   - reads: incremented by the number of keys looked up.
    /// - Throws: ``StorageError`` if a table cannot be read or is damaged. Nothing may be applied then.
    func apply(
        _ transaction: Transaction, _ along: TransactionReads?, at index: LogIndex, by author: TokenID?,
        _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) -> CommandResult {
        let clock = try clock(&writer)
        var evaluation = try evaluation(at: index, clock, &writer, for: transaction.principal)
        // Swapped in and out, because copying the gaps would cost more than they save.
        swap(&evaluation.gaps, &writer.gaps)
        let decision = try evaluation.decideOnce(transaction, along)
        swap(&evaluation.gaps, &writer.gaps)
        // Large results end the run early too, because all of them wait in memory until their clients take them.
        reads += evaluation.resultBytes / TransactionEvaluation.bytesPerRead
        write(evaluation, TransactionEffects(decision, puts: evaluation.puts), by: author, &writer)
        writer.stateMachine.clientWrites += UInt64(evaluation.writes.count)
        reads += evaluation.reads
        return .decided(decision, evaluation.results)
    }

    /// Advances the cluster's clock and expires everything that is due.
    func apply(
        _ entry: ClockEntry, at index: LogIndex, _ term: Term, _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) {
        var clock = try clock(&writer)
        clock.advance(to: entry.served, in: term)
        var evaluation = try evaluation(at: index, clock, &writer)
        let ended = try evaluation.end(entry.due)
        evaluation.set(.clock, clock.bytes)
        write(evaluation, TransactionEffects(expired: ended.expired, leased: ended.leased), &writer)
        writer.stateMachine.endedKeys += UInt64(evaluation.writes.count)
        reads += evaluation.reads
        writer.stateMachine.clock = clock
        writer.stateMachine.hasNews = true
    }

    func apply(
        _ command: LeaseCommand, _ key: IdempotencyKey?, of principal: Principal?, at index: LogIndex,
        by author: TokenID?, _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) -> CommandResult {
        let clock = try clock(&writer)
        var evaluation = try evaluation(at: index, clock, &writer, for: principal)
        let result: CommandResult
        if let key {
            let decision = try evaluation.once(key) { evaluation throws(StorageError) in
                Decision(try evaluation.carryOut(command))
            }
            result = .decided(decision, [])
        } else {
            result = .leased(try evaluation.carryOut(command))
        }
        write(evaluation, TransactionEffects(expired: [], leased: evaluation.writes.map(\.key)), by: author, &writer)
        writer.stateMachine.endedKeys += UInt64(evaluation.writes.count)
        reads += evaluation.reads
        return result
    }

    func apply(
        _ entry: CleanupEntry, at index: LogIndex, _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) {
        let clock = try clock(&writer)
        var evaluation = try evaluation(at: index, clock, &writer)
        writer.stateMachine.staleRecords += UInt64(try evaluation.clean(entry))
        write(evaluation, nil, &writer)
        reads += evaluation.reads
    }

    func apply(_ command: TokenCommand, at index: LogIndex, _ writer: inout Writer) throws(StorageError)
        -> CommandResult
    {
        var evaluation = try evaluation(at: index, try clock(&writer), &writer)
        if case .delete(let name) = command, evaluation.level >= .history, let token = tokens.token(named: name) {
            // History still shows the name as the author of earlier versions.
            evaluation.set(.deletedToken(token.id), Array(name.utf8))
        }
        let outcome = tokens.apply(command, at: index)
        if outcome == .done, let name = command.name { evaluation.set(.token(name), tokens.token(named: name)?.bytes) }
        evaluation.set(.tokenPolicy, tokens.policy.bytes)
        write(evaluation, nil, &writer)
        return .token(outcome)
    }

    func evaluation(
        at index: LogIndex, _ clock: ClusterClock, _ writer: inout Writer, for principal: Principal? = nil
    ) throws(StorageError) -> TransactionEvaluation {
        let state = published.withLock { $0.state }
        let level = if let known = writer.stateMachine.level { known } else { try level(in: state, before: index) }
        writer.stateMachine.level = level
        var evaluation = TransactionEvaluation(state, at: index, level, time: clock.time)
        if principal != nil {
            evaluation.principal = principal
            evaluation.tokenCount = tokens.count
        }
        return evaluation
    }

    func clock(_ writer: inout Writer) throws(StorageError) -> ClusterClock {
        let clock = if let known = writer.stateMachine.clock { known } else { try view().clock() }
        writer.stateMachine.clock = clock
        return clock
    }

    /// Inserts an evaluation's keys, its cluster records and the entry's effects into the memtable.
    func write(
        _ evaluation: TransactionEvaluation, _ effects: TransactionEffects?, by author: TokenID? = nil,
        _ writer: inout Writer
    ) {
        let index = evaluation.index
        let effects = effects?.encoded()
        let bytes = evaluation.writtenBytes
        let headBytes = evaluation.writes.count * ValueHead.maxBytes
        let recordBytes = evaluation.records.reduce(0) { $0 + $1.key.count + ($1.value?.count ?? 0) }
        // The effects are one more operation, whose key is the index.
        let effectsBytes: Int = effects.map { $0.count + MemoryLayout<LogIndex>.size } ?? 0
        let operations = evaluation.writes.count + evaluation.records.count + 1
        makeRoom(payloadBytes: bytes + headBytes + recordBytes + effectsBytes, operations: operations, &writer)
        for write in evaluation.writes { insert(write, at: index, by: author, into: writer.memtable) }
        for (key, value) in evaluation.records {
            key.withUnsafeBytes { key in
                guard let value else { return writer.memtable.insert(.system, key, nil, index: index, ordinal: 0) }
                value.withUnsafeBytes { writer.memtable.insert(.system, key, $0, index: index, ordinal: 0) }
            }
        }
        if !writer.gaps.isEmpty {
            for write in evaluation.writes where write.value != nil {
                write.key.withUnsafeBytes { writer.gaps.fill($0, at: index) }
            }
        }
        if let effects {
            withUnsafeBytes(of: index.rawValue.bigEndian) { key in
                effects.withUnsafeBytes { writer.memtable.insert(.effects, key, $0, index: index, ordinal: 0) }
            }
        }
        writer.appliedBytes += UInt64(bytes)
        writer.stateMachine.firstNewDeadline = min(writer.stateMachine.firstNewDeadline, evaluation.firstDeadline)
        if let memory = evaluation.memory {
            writer.stateMachine.memory = memory
            writer.stateMachine.hasNews = true
        }
    }

    /// The earliest deadline added since the last call, or `.never` if there was none. Thread-safe.
    package func takeFirstNewDeadline() -> ClusterTime {
        let deadline = stateMachine.firstNewDeadline.exchange(.max, ordering: .acquiring)
        return deadline == .max ? .never : ClusterTime(rawValue: UInt64(deadline))
    }

    private func level(in state: ReadState, before index: LogIndex) throws(StorageError) -> Level {
        let target = SearchKey(.system, ClusterRecord.configuration.key, bound: index - 1)
        // Every log of a node begins with a configuration (invariant 7).
        guard let stored = try state.find(target) else { return .newest }
        do throws(WireError) {
            return try Configuration(from: ByteBuffer(bytes: stored.bytes)).level
        } catch {
            throw .incompatible(path: storage.directory, reason: "the stored configuration cannot be read: \(error)")
        }
    }

    private func insert(
        _ write: TransactionEvaluation.Write, at index: LogIndex, by author: TokenID?, into memtable: Memtable
    ) {
        write.key.withUnsafeBytes { key in
            guard let value = write.value else {
                let head = author.map(ValueHead.tombstone) ?? []
                return memtable.insert(.user, key, nil, index: index, ordinal: write.ordinal, head: head)
            }
            // A touch keeps the version, and is not the value's author.
            let isTouch = value.version != index
            let head = ValueHead(
                created: value.created, writes: value.writes, expiration: value.expiration,
                version: isTouch ? value.version : nil, author: isTouch ? nil : author)
            // A value without a head counts as written by a plain put, so that head need not be stored.
            let isPlain = head == ValueHead(created: index, writes: 1)
            value.bytes.withUnsafeBytes {
                memtable.insert(
                    .user, key, $0, index: index, ordinal: write.ordinal, head: isPlain ? [] : head.with([]))
            }
        }
    }

    /// The changes that an applied entry made to user keys.
    ///
    /// - Parameter view: a view at the entry's index, or at a later one while the log still has the entry.
    /// - Returns: nil if the record of its effects was trimmed.
    package func changes(of entry: Entry, _ view: EngineView) throws(StorageError) -> [Change]? {
        switch entry.kind {
        case .noOp, .configuration, .cleanup, .token, .history, .archive: return []
        case .command:
            return try decode(entry) { () throws(WireError) in try Command.changes(in: entry.payload, at: entry.index) }
        case .transaction, .clock, .lease: break
        }
        let stored: StoredValue?
        do throws(StorageError) {
            stored = try view.effects(of: entry.index)
        } catch {
            throw unreadable(entry, .invalid("\(error)"))
        }
        var effects: TransactionEffects?
        if let stored {
            guard stored.bytes != TransactionEffects.trimmed else { return nil }
            effects = stored.bytes.withUnsafeBytes { TransactionEffects($0) }
            guard effects != nil else { throw unreadable(entry, .invalid("the record of its effects is damaged")) }
        }
        guard entry.kind == .transaction else { return effects?.ends ?? [] }
        let transaction = try decode(entry) { () throws(WireError) in try Transaction(from: entry.payload) }
        return (effects ?? TransactionEffects()).changes(of: transaction, at: entry.index)
    }

    /// How many keys clients have put or deleted since the engine was opened. Each may have left a stale record.
    package var clientWriteCount: UInt64 { stateMachine.clientWrites.load(ordering: .acquiring) }

    /// Allows the effects of entries up to `index` to be dropped, because the log no longer has them. Thread-safe.
    package func forgetEffects(through index: LogIndex) {
        effectsFloor.store(index, ordering: .relaxed)
    }

    /// Sets whether flushes and merges trim large effects. The log keeps the tiny entry of a range delete for a long
    /// time, and its effects are as large as the deleted keys. Thread-safe.
    package func trimEffects(_ isOn: Bool) {
        trimsEffects.store(isOn, ordering: .relaxed)
    }
}
