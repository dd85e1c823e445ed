import VikPlatform
import VikWire

/// What an entry whose effect depends on the state will write, and what its client learns. The ``StateMachine``
/// computes it, and the engine inserts it.
struct EntryUpdate {
    /// What the engine's history must learn of.
    enum HistoryEvent {
        /// A time label was stored, which may reveal that a clock was set.
        case label(ClockStep?)
        case forgetting
    }

    let evaluation: TransactionEvaluation
    let result: CommandResult?
    /// Of the keys and values that it writes.
    let dataBytes: Int
    var historyEvent: HistoryEvent?
    /// The node-local record of the entry's effects.
    private let effects: [UInt8]?
    private let author: TokenID?

    init(
        _ evaluation: consuming TransactionEvaluation, result: CommandResult? = nil, effects: TransactionEffects? = nil,
        author: TokenID? = nil
    ) {
        dataBytes = evaluation.writtenBytes
        self.evaluation = evaluation
        self.result = result
        self.effects = effects?.encoded()
        self.author = author
    }

    /// The number of keys that were looked up. Large results count too, because all of them wait in memory until their
    /// clients take them.
    var reads: Int { evaluation.reads + evaluation.resultBytes / TransactionEvaluation.bytesPerRead }

    /// The effects are one more operation, whose key is the index.
    var operations: Int { evaluation.writes.count + evaluation.records.count + 1 }

    var payloadBytes: Int {
        let headBytes = evaluation.writes.count * ValueHead.maxBytes
        let recordBytes = evaluation.records.reduce(0) { $0 + $1.key.count + ($1.value?.count ?? 0) }
        let effectsBytes: Int = effects.map { $0.count + MemoryLayout<LogIndex>.size } ?? 0
        return dataBytes + headBytes + recordBytes + effectsBytes
    }

    /// Inserts the keys, the cluster records and the effects.
    func insert(into memtable: Memtable, _ gaps: inout KeyGaps) {
        let index = evaluation.index
        for write in evaluation.writes { insert(write, at: index, into: memtable) }
        for (key, value) in evaluation.records {
            key.withUnsafeBytes { key in
                guard let value else { return memtable.insert(.system, key, nil, index: index, ordinal: 0) }
                value.withUnsafeBytes { memtable.insert(.system, key, $0, index: index, ordinal: 0) }
            }
        }
        if !gaps.isEmpty {
            for write in evaluation.writes where write.value != nil {
                write.key.withUnsafeBytes { gaps.fill($0, at: index) }
            }
        }
        if let effects {
            withUnsafeBytes(of: index.rawValue.bigEndian) { key in
                effects.withUnsafeBytes { memtable.insert(.effects, key, $0, index: index, ordinal: 0) }
            }
        }
    }

    private func insert(_ write: TransactionEvaluation.Write, at index: LogIndex, into memtable: Memtable) {
        write.key.withUnsafeBytes { key in
            guard let value = write.value else {
                let head = author.map(ValueHead.tombstone) ?? []
                return memtable.insert(.user, key, nil, index: index, ordinal: write.ordinal, head: head)
            }
            // A touch keeps the version, and is not the value's author.
            let isTouch = value.version != index
            let head = ValueHead(
                created: value.created, writes: value.writes, expiration: value.expiration,
                version: isTouch ? value.version : nil, author: isTouch ? nil : author,
                etcdVersion: value.metadata.explicitEtcdVersion)
            // A value without a head counts as written by a plain put, so that head need not be stored.
            let isPlain = head == ValueHead(created: index, writes: 1)
            value.bytes.withUnsafeBytes {
                memtable.insert(
                    .user, key, $0, index: index, ordinal: write.ordinal, head: isPlain ? [] : head.with([]))
            }
        }
    }
}
