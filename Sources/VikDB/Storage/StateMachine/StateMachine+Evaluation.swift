import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// Begins the evaluation of an entry whose effect depends on the current state, and writes its result.
extension StateMachine {
    /// - Parameter time: nil for that of the cluster's clock.
    func beginEvaluation(
        at index: LogIndex, time: ClusterTime? = nil, in engine: Engine, _ writer: inout Writer,
        for principal: Principal? = nil
    ) throws(StorageError) -> TransactionEvaluation {
        let time = if let time { time } else { try clock(in: engine, &writer).time }
        let state = engine.published.withLock { $0.state }
        let level = if let known = writer.stateMachine.level { known } else { try level(in: state, before: index) }
        writer.stateMachine.level = level
        var evaluation = TransactionEvaluation(state, at: index, level, time: time)
        if principal != nil {
            evaluation.principal = principal
            evaluation.tokenCount = tokens.count
        }
        return evaluation
    }

    func clock(in engine: Engine, _ writer: inout Writer) throws(StorageError) -> ClusterClock {
        let clock = if let known = writer.stateMachine.clock { known } else { try engine.view().clock() }
        writer.stateMachine.clock = clock
        return clock
    }

    /// Inserts an evaluation's keys, its cluster records and the entry's effects into the memtable.
    func write(
        _ evaluation: TransactionEvaluation, _ effects: TransactionEffects?, by author: TokenID? = nil,
        in engine: Engine, _ writer: inout Writer
    ) {
        let index = evaluation.index
        let effects = effects?.encoded()
        let bytes = evaluation.writtenBytes
        let headBytes = evaluation.writes.count * ValueHead.maxBytes
        let recordBytes = evaluation.records.reduce(0) { $0 + $1.key.count + ($1.value?.count ?? 0) }
        // The effects are one more operation, whose key is the index.
        let effectsBytes: Int = effects.map { $0.count + MemoryLayout<LogIndex>.size } ?? 0
        let operations = evaluation.writes.count + evaluation.records.count + 1
        engine.makeRoom(payloadBytes: bytes + headBytes + recordBytes + effectsBytes, operations: operations, &writer)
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
}
