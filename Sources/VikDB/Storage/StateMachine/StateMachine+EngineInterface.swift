import Synchronization
import VikWire

// Code in the Engine folder uses nothing of the state machine but this file and these methods:
//
// - `apply(_:_:in:_:_:)`, which writes one entry into the memtable;
// - `loadRecords(from:of:)`, before the engine uses tables that it has opened or installed;
// - `loadRecordsForMetrics(of:_:)`, once it uses them;
// - `read(_:in:oldest:isStale:now:)` and `historyExtent(in:oldest:)`, for queries about earlier states.
//
// This is not a protocol, because some calls are made for every entry or key and must be inlined.

/// What tables and snapshots need to know about cluster records and effects, which are otherwise just bytes to them.
extension StateMachine {
    /// What a snapshot's reader learns about a record of ``KeySpace/system``.
    enum RecordKind {
        case configuration
        case token
        case other
        /// This build knows no record with its key.
        case unknown
        /// Its value does not decode.
        case damaged
    }

    /// How many bytes longer than a user key a record's key can be.
    static var maxKeyOverhead: Int { ClusterRecord.maxOverhead }

    static var configurationKey: [UInt8] { ClusterRecord.configuration.key }

    /// The records to remove when the data becomes that of a new cluster, of which no archive has anything yet.
    var keysNotInheritedByNewCluster: [[UInt8]] { archive == nil ? [] : [ClusterRecord.archivedIndex.key] }

    /// - Parameter key: without the space and the trailer of an internal key.
    static func kind(ofRecord key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> RecordKind {
        guard let record = ClusterRecord(key: key) else { return .unknown }
        guard record.mayHold(value) else { return .damaged }
        if case .token = record { return .token }
        return record == .configuration ? .configuration : .other
    }

    /// The lowest level at which the record or the effects with this internal key and value can exist.
    static func level(ofKey key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Level {
        switch KeySpace(rawValue: key[0]) {
        case .system: ClusterRecord.level(ofKey: key, value)
        case .effects: TransactionEffects.level(of: value)
        case .user, nil: .first
        }
    }

    /// What a flush or a merge writes in place of this internal key's value on a full disk; nil if it keeps the value.
    static func trimmedValue(ofKey key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> [UInt8]? {
        let isLarge = key[0] == KeySpace.effects.rawValue && value.count >= TransactionEffects.largeBytes
        return isLarge ? TransactionEffects.trimmed : nil
    }
}

/// What the engine reports while it applies entries.
extension StateMachine {
    /// Called after the applied index has advanced, so that any thread that sees a new deadline also finds it in the
    /// list.
    @inline(__always)
    func finishEntry(_ state: inout ApplyState) {
        guard state.firstNewDeadline < .never else { return }
        firstNewDeadline.min(Int64(state.firstNewDeadline.rawValue), ordering: .releasing)
        state.firstNewDeadline = .never
    }

    func finishBatch(_ state: inout ApplyState) {
        endedKeys.store(state.endedKeys, ordering: .relaxed)
        staleRecords.store(state.staleRecords, ordering: .relaxed)
        clientWrites.store(state.clientWrites, ordering: .releasing)
        publishRecords(&state)
    }
}

extension StateMachine.ApplyState {
    /// What remains when the tables are replaced.
    var withoutRecords: Self { Self(endedKeys: endedKeys, clientWrites: clientWrites, staleRecords: staleRecords) }
}

/// What background jobs and statistics read.
extension StateMachine {
    /// History must not keep the states before this index.
    var forgottenIndex: LogIndex { cutoffs.forgotten }

    var lastTokenChange: LogIndex { tokens.version }

    /// How many keys and expiry records were written or removed since the engine was opened. Renewals do not count.
    var keyChanges: UInt64 { clientWrites.load(ordering: .acquiring) + endedKeyCount + staleRecordCount }

    var endedKeyCount: UInt64 { endedKeys.load(ordering: .relaxed) }
    var staleRecordCount: UInt64 { staleRecords.load(ordering: .relaxed) }

    /// How many the cluster remembers, and the age of the oldest.
    var idempotencyKeys: (count: UInt64, age: ClusterDuration) {
        published.withLock { records in
            let memory = records.memory
            return (memory.count, memory.count == 0 ? .zero : records.time.duration(since: memory.oldest))
        }
    }
}
