import NIOCore
import VikPlatform
import VikWire

/// Chooses the feature that evaluates an entry. That happens under the lock of the engine's writer.
extension StateMachine {
    /// Whether such an entry may be evaluated in a view that does not wait. The others change records in memory, and so
    /// could not be given up afterwards.
    static func mayBeBrief(_ kind: EntryKind) -> Bool { kind == .transaction || kind == .lease || kind == .clock }

    /// Decides what an entry does whose effect depends on the state, and updates the records in memory.
    ///
    /// - Parameters:
    ///   - along: the reads that this node's clients attached to their transactions, by entry index.
    ///   - view: the state just before the entry. If it does not wait for the disk, the evaluation is
    ///     ``TransactionEvaluation/isBrief``.
    /// - Throws: ``StorageError`` if the entry does not decode, or a table cannot be read. Each feature reads
    ///   before it changes a record in memory, so the caller need only discard `state`.
    func evaluate(
        _ entry: Entry, _ along: [LogIndex: TransactionReads], in view: EngineView, _ state: inout ApplyState,
        _ gaps: inout KeyGaps
    ) throws(StorageError) -> EntryUpdate {
        let payload = entry.payload
        let update: EntryUpdate
        switch entry.kind {
        case .noOp, .configuration, .command: preconditionFailure("these do not depend on the state")
        case .transaction:
            let transaction = try decode(entry) { () throws(WireError) in try Transaction(from: payload) }
            update = try runTransaction(transaction, along[entry.index], by: entry.author, in: view, &state, &gaps)
        case .clock:
            let clock = try decode(entry) { () throws(WireError) in try ClockEntry(from: payload) }
            update = try advanceClock(clock, entry.term, in: view, &state)
        case .lease:
            let command = try decode(entry) { () throws(WireError) in try LeaseCommand(from: payload) }
            var rest = payload
            let prefixes: (principal: Principal?, key: IdempotencyKey?) = try decode(entry) { () throws(WireError) in
                try LeaseCommand.removePrefixes(from: &rest)
            }
            update = try changeLeases(command, prefixes.key, of: prefixes.principal, by: entry.author, in: view, &state)
        case .token:
            let command = try decode(entry) { () throws(WireError) in try TokenCommand(from: payload) }
            update = try changeTokens(command, in: view, &state)
        case .cleanup:
            let cleanup = try decode(entry) { () throws(WireError) in try CleanupEntry(from: payload) }
            update = try removeStaleRecords(cleanup, in: view, &state)
        case .history:
            let command = try decode(entry) { () throws(WireError) in try HistoryCommand(from: payload) }
            update = try changeHistory(command, in: view, &state)
        case .archive:
            let command = try decode(entry) { () throws(WireError) in try ArchiveCommand(from: payload) }
            update = try recordArchiveReport(command, in: view, &state)
        }
        state.firstNewDeadline = min(state.firstNewDeadline, update.evaluation.firstDeadline)
        state.earlierKeysBefore = update.evaluation.earlierKeysBefore
        if let memory = update.evaluation.keyMemory {
            state.memory = memory
            state.hasNews = true
        }
        if let memory = update.evaluation.slotMemory {
            state.slots = memory.count
            state.hasNews = true
        }
        return update
    }

    /// Begins to evaluate the entry that follows `view`.
    func beginEvaluation(in view: EngineView, _ state: inout ApplyState, for principal: Principal? = nil)
        throws(StorageError) -> TransactionEvaluation
    {
        let time = try clock(in: view, &state).time
        if state.level == nil { state.earlierKeysBefore = try view.storedConfiguration()?.version ?? 0 }
        let level = if let known = state.level { known } else { try level(in: view) }
        state.level = level
        var evaluation = TransactionEvaluation(view.state, at: view.index + 1, level, time: time)
        evaluation.earlierKeysBefore = state.earlierKeysBefore
        evaluation.isBrief = view.state.access == .withoutWaiting
        if principal != nil {
            evaluation.principal = principal
            evaluation.tokenCount = tokens.count
        }
        return evaluation
    }

    func clock(in view: EngineView, _ state: inout ApplyState) throws(StorageError) -> ClusterClock {
        let clock = if let known = state.clock { known } else { try view.clock() }
        state.clock = clock
        return clock
    }

    /// Runs `body`, which decodes a part of `entry`, and reports its failure as an entry that cannot be applied.
    func decode<Value>(_ entry: Entry, _ body: () throws(WireError) -> Value) throws(StorageError) -> Value {
        do throws(WireError) {
            return try body()
        } catch {
            throw unreadable(entry, error)
        }
    }

    func unreadable(_ entry: Entry, _ error: WireError) -> StorageError {
        .incompatible(
            path: directory, reason: "the \(entry.kind) in log entry \(entry.index) cannot be applied: \(error)"
        )
    }
}
