import Synchronization
import VikPlatform
import VikWire

/// The cluster's clock, leases, and the records of deadlines.
extension StateMachine {
    /// Advances the cluster's clock and expires everything that is due.
    func advanceClock(
        _ entry: ClockEntry, at index: LogIndex, _ term: Term, in engine: Engine, _ writer: inout Writer,
        _ reads: inout Int
    ) throws(StorageError) {
        var clock = try clock(in: engine, &writer)
        clock.advance(to: entry.served, in: term)
        var evaluation = try beginEvaluation(at: index, time: clock.time, in: engine, &writer)
        let ended = try evaluation.end(entry.due)
        evaluation.set(.clock, clock.bytes)
        write(evaluation, TransactionEffects(expired: ended.expired, leased: ended.leased), in: engine, &writer)
        writer.stateMachine.endedKeys += UInt64(evaluation.writes.count)
        reads += evaluation.reads
        writer.stateMachine.clock = clock
        writer.stateMachine.hasNews = true
    }

    /// Grants, renews or revokes leases.
    func applyLeaseCommand(
        _ command: LeaseCommand, _ key: IdempotencyKey?, of principal: Principal?, at index: LogIndex,
        by author: TokenID?, in engine: Engine, _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) -> CommandResult {
        var evaluation = try beginEvaluation(at: index, in: engine, &writer, for: principal)
        let result: CommandResult
        if let key {
            let decision = try evaluation.once(key) { evaluation throws(StorageError) in
                Decision(try evaluation.carryOut(command))
            }
            result = .decided(decision, [])
        } else {
            result = .leased(try evaluation.carryOut(command))
        }
        write(
            evaluation, TransactionEffects(expired: [], leased: evaluation.writes.map(\.key)), by: author, in: engine,
            &writer)
        writer.stateMachine.endedKeys += UInt64(evaluation.writes.count)
        reads += evaluation.reads
        return result
    }

    func removeStaleRecords(
        _ entry: CleanupEntry, at index: LogIndex, in engine: Engine, _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) {
        var evaluation = try beginEvaluation(at: index, in: engine, &writer)
        writer.stateMachine.staleRecords += UInt64(try evaluation.clean(entry))
        write(evaluation, nil, in: engine, &writer)
        reads += evaluation.reads
    }

    /// The earliest deadline added since the last call, or `.never` if there was none. Thread-safe.
    package func takeFirstNewDeadline() -> ClusterTime {
        let deadline = firstNewDeadline.exchange(.max, ordering: .acquiring)
        return deadline == .max ? .never : ClusterTime(rawValue: UInt64(deadline))
    }

    /// How many keys clients have put or deleted since the engine was opened. Each may have left a stale record.
    package var clientWriteCount: UInt64 { clientWrites.load(ordering: .acquiring) }
}
