import Synchronization
import VikPlatform
import VikWire

/// The cluster's clock, leases, and the records of deadlines.
extension StateMachine {
    /// Advances the cluster's clock and expires everything that is due.
    func advanceClock(_ entry: ClockEntry, _ term: Term, in view: EngineView, _ state: inout ApplyState)
        throws(StorageError) -> EntryUpdate
    {
        var clock = try clock(in: view, &state)
        clock.advance(to: entry.served, in: term)
        state.clock = clock
        state.hasNews = true
        var evaluation = try beginEvaluation(in: view, &state)
        let ended = try evaluation.end(entry.due)
        evaluation.set(.clock, clock.bytes)
        state.endedKeys += UInt64(evaluation.writes.count)
        return EntryUpdate(evaluation, effects: TransactionEffects(expired: ended.expired, leased: ended.leased))
    }

    /// Grants, renews or revokes leases.
    func changeLeases(
        _ command: LeaseCommand, _ key: IdempotencyKey?, of principal: Principal?, by author: TokenID?,
        in view: EngineView, _ state: inout ApplyState
    ) throws(StorageError) -> EntryUpdate {
        var evaluation = try beginEvaluation(in: view, &state, for: principal)
        let result: CommandResult
        if let key {
            let decision = try evaluation.once(key) { evaluation throws(StorageError) in
                Decision(try evaluation.carryOut(command))
            }
            result = .decided(decision, [])
        } else {
            result = .leased(try evaluation.carryOut(command))
        }
        state.endedKeys += UInt64(evaluation.writes.count)
        let effects = TransactionEffects(expired: [], leased: evaluation.writes.map(\.key))
        return EntryUpdate(evaluation, result: result, effects: effects, author: author)
    }

    func removeStaleRecords(_ entry: CleanupEntry, in view: EngineView, _ state: inout ApplyState)
        throws(StorageError) -> EntryUpdate
    {
        var evaluation = try beginEvaluation(in: view, &state)
        state.staleRecords += UInt64(try evaluation.clean(entry))
        return EntryUpdate(evaluation)
    }

    /// The earliest deadline added since the last call, or `.never` if there was none. Thread-safe.
    package func takeFirstNewDeadline() -> ClusterTime {
        let deadline = firstNewDeadline.exchange(.max, ordering: .acquiring)
        return deadline == .max ? .never : ClusterTime(rawValue: UInt64(deadline))
    }

    /// How many keys clients have put or deleted since the engine was opened. Each may have left a stale record.
    package var clientWriteCount: UInt64 { clientWrites.load(ordering: .acquiring) }
}
