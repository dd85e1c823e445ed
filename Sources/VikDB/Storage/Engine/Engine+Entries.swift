import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// Writes what the ``StateMachine`` makes of an entry into the memtable.
extension Engine {
    /// - Parameter reads: incremented by the number of keys that the entry looks up.
    func write(
        _ entry: Entry, _ along: [LogIndex: TransactionReads], _ writer: inout Writer, _ reads: inout Int
    ) throws(StorageError) -> CommandResult? {
        switch entry.kind {
        case .noOp:
            pinIfCheck(entry, after: writer.applied)
            return nil
        case .configuration:
            writeConfiguration(entry, &writer)
            return nil
        case .command: return try writeCommand(entry, &writer)
        case .transaction, .clock, .lease, .token, .cleanup, .history, .archive:
            // The entry may be tried again, so it must change nothing unless it succeeds.
            var state = writer.stateMachine
            let update = try stateMachine.evaluate(entry, along, in: view(), &state, &writer.gaps)
            writer.stateMachine = state
            makeRoom(payloadBytes: update.payloadBytes, operations: update.operations, &writer)
            update.insert(into: writer.memtable, &writer.gaps)
            writer.appliedBytes += UInt64(update.dataBytes)
            if let event = update.historyEvent { note(event, at: entry.index) }
            reads += update.reads
            return update.result
        }
    }

    @inline(__always)
    private func writeCommand(_ entry: Entry, _ writer: inout Writer) throws(StorageError) -> CommandResult {
        let command = PlainCommand(entry)
        makeRoom(payloadBytes: command.payloadBytes, operations: command.operations, &writer)
        let count = try stateMachine.decode(entry) { () throws(WireError) in
            try command.insert(into: writer.memtable, &writer.gaps)
        }
        writer.appliedBytes += UInt64(Command.dataBytes(in: command.payload, operations: count))
        writer.stateMachine.notePlainWrites(count)
        return .applied(operations: count)
    }

    private func writeConfiguration(_ entry: Entry, _ writer: inout Writer) {
        let payload = entry.payload
        writer.stateMachine.noteNewConfiguration()
        if StateMachine.enablesHistory(payload) { published.withLock { $0.history.isEnabled = true } }
        let key = RecordFormat.configurationKey
        makeRoom(payloadBytes: key.count + payload.readableBytes, operations: 1, &writer)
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
