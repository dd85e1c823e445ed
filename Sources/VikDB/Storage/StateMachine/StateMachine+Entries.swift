import NIOCore
import VikPlatform
import VikWire

/// What each kind of log entry does to the state. Entries are applied under the lock of the engine's writer.
extension StateMachine {
    /// - Parameter reads: incremented by the number of keys that a transaction looks up.
    func apply(
        _ entry: Entry, _ along: [LogIndex: TransactionReads], in engine: Engine, _ writer: inout Writer,
        _ reads: inout Int
    ) throws(StorageError) -> CommandResult? {
        let payload = entry.payload
        switch entry.kind {
        case .noOp:
            engine.pinIfCheck(entry, after: writer.applied)
            return nil
        case .configuration:
            storeConfiguration(payload, at: entry.index, in: engine, &writer)
            return nil
        case .command: return try applyCommand(entry, in: engine, &writer)
        case .transaction:
            let transaction = try decode(entry) { () throws(WireError) in try Transaction(from: payload) }
            return try applyTransaction(
                transaction, along[entry.index], at: entry.index, by: entry.author, in: engine, &writer, &reads)
        case .clock:
            let clock = try decode(entry) { () throws(WireError) in try ClockEntry(from: payload) }
            try advanceClock(clock, at: entry.index, entry.term, in: engine, &writer, &reads)
            return nil
        case .lease:
            let command = try decode(entry) { () throws(WireError) in try LeaseCommand(from: payload) }
            var rest = payload
            let prefixes: (principal: Principal?, key: IdempotencyKey?) = try decode(entry) { () throws(WireError) in
                try LeaseCommand.removePrefixes(from: &rest)
            }
            return try applyLeaseCommand(
                command, prefixes.key, of: prefixes.principal, at: entry.index, by: entry.author, in: engine, &writer,
                &reads)
        case .token:
            let command = try decode(entry) { () throws(WireError) in try TokenCommand(from: payload) }
            return try applyTokenCommand(command, at: entry.index, in: engine, &writer)
        case .cleanup:
            let cleanup = try decode(entry) { () throws(WireError) in try CleanupEntry(from: payload) }
            try removeStaleRecords(cleanup, at: entry.index, in: engine, &writer, &reads)
            return nil
        case .history:
            let command = try decode(entry) { () throws(WireError) in try HistoryCommand(from: payload) }
            try applyHistoryCommand(command, at: entry.index, in: engine, &writer)
            return .applied(operations: 0)
        case .archive:
            let command = try decode(entry) { () throws(WireError) in try ArchiveCommand(from: payload) }
            try applyArchiveCommand(command, at: entry.index, in: engine, &writer)
            return .applied(operations: 0)
        }
    }

    /// Applies plain puts and deletes, which read nothing.
    @inline(__always)
    private func applyCommand(_ entry: Entry, in engine: Engine, _ writer: inout Writer) throws(StorageError)
        -> CommandResult
    {
        let payload = entry.payload
        let announced: UInt32 = payload.getInteger(at: payload.readerIndex) ?? 0
        let operations = min(Int(announced), WireLimits.maxOperationsPerCommand)
        let heads = entry.author.map { AuthorHeads($0, at: entry.index) }
        let headBytes = operations * (heads?.put.count ?? 0)
        engine.makeRoom(payloadBytes: payload.readableBytes + headBytes, operations: operations, &writer)
        let memtable = writer.memtable
        defer { memtable.linkStaged() }
        do throws(WireError) {
            let count = try Command.forEachOperation(in: payload) { ordinal, key, value in
                guard let heads else {
                    return memtable.stage(.user, key, value, index: entry.index, ordinal: ordinal)
                }
                let head = value == nil ? heads.tombstone : heads.put
                memtable.stage(.user, key, value, index: entry.index, ordinal: ordinal, head: head)
            }
            writer.appliedBytes += UInt64(Command.dataBytes(in: payload, operations: count))
            writer.stateMachine.clientWrites += UInt64(count)
            if !writer.gaps.isEmpty { writer.gaps.fill(by: payload, at: entry.index) }
            return .applied(operations: count)
        } catch {
            throw unreadable(entry, error)
        }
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

/// What precedes the values of a command that has an author.
private struct AuthorHeads {
    let put: [UInt8]
    let tombstone: [UInt8]

    init(_ author: TokenID, at index: LogIndex) {
        put = ValueHead(created: index, writes: 1, author: author).with([])
        tombstone = ValueHead.tombstone(by: author)
    }
}
