import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// Writes what the ``StateMachine`` makes of an entry into the memtable.
extension Engine {
    /// - Parameter work: incremented by the number of keys that the entry looks up and, in a brief run, writes.
    func write(
        _ entry: Entry, _ along: [LogIndex: TransactionReads], _ effort: Effort, _ writer: inout Writer,
        _ work: inout Int
    ) throws(StorageError) -> CommandResult? {
        switch entry.kind {
        case .noOp:
            pinIfCheck(entry, after: writer.applied)
            return nil
        case .configuration:
            try writeConfiguration(entry, effort, &writer)
            return nil
        case .command: return try writeCommand(entry, effort, &writer)
        case .transaction, .clock, .lease, .token, .cleanup, .history, .archive:
            guard effort == .full || StateMachine.mayBeBrief(entry.kind) else { throw .wouldWait }
            // The entry may be tried again, so it must change nothing unless it succeeds.
            var state = writer.stateMachine
            let view: EngineView = effort == .full ? view() : view().withoutWaiting
            let update = try stateMachine.evaluate(entry, along, in: view, &state, &writer.gaps)
            try makeRoom(payloadBytes: update.payloadBytes, operations: update.operations, effort, &writer)
            writer.stateMachine = state
            update.insert(into: writer.memtable, &writer.gaps)
            writer.appliedBytes += UInt64(update.dataBytes)
            if let event = update.historyEvent { note(event, at: entry.index) }
            work += update.reads + (effort == .full ? 0 : update.operations)
            return update.result
        }
    }

    @inline(__always)
    private func writeCommand(_ entry: Entry, _ effort: Effort, _ writer: inout Writer) throws(StorageError)
        -> CommandResult
    {
        let command = PlainCommand(entry)
        try makeRoom(payloadBytes: command.payloadBytes, operations: command.operations, effort, &writer)
        let count = try stateMachine.decode(entry) { () throws(WireError) in
            try command.insert(into: writer.memtable, &writer.gaps)
        }
        writer.appliedBytes += UInt64(Command.dataBytes(in: command.payload, operations: count))
        writer.stateMachine.notePlainWrites(count)
        return .applied(operations: count)
    }

    private func writeConfiguration(_ entry: Entry, _ effort: Effort, _ writer: inout Writer) throws(StorageError) {
        let payload = entry.payload
        let key = RecordFormat.configurationKey
        try makeRoom(payloadBytes: key.count + payload.readableBytes, operations: 1, effort, &writer)
        writer.stateMachine.noteNewConfiguration()
        if StateMachine.enablesHistory(payload) { published.withLock { $0.history.isEnabled = true } }
        key.span.withUnsafeBytes { key in
            payload.withUnsafeReadableBytes { value in
                writer.memtable.insert(.system, key, value, index: entry.index, ordinal: 0)
            }
        }
    }

    private func note(_ event: EntryUpdate.HistoryEvent, at index: LogIndex) {
        published.withLock { published in
            switch event {
            case .label(let step): published.history.noteLabel(at: index, step: step)
            case .forgetting:
                published.history.forgottenAt = index
                published.history.mayBeOverLimits = true
            }
        }
    }

    /// Loads the records that requests depend on, after the tables were opened or replaced.
    func loadRecords(from view: EngineView) throws(StorageError) {
        let history = try stateMachine.loadRecords(from: view)
        published.withLock { published in
            published.history.lastLabel = history.lastLabel
            published.history.labelledTimes = history.labelledTimes
            if history.isEnabled { published.history.isEnabled = true }
        }
    }
}
