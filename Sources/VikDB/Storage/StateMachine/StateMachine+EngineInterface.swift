import Synchronization
import VikWire

// Code in the Engine folder uses nothing of the state machine but this file, `RecordFormat`, and:
//
// - `PlainCommand`, `decode`, `enablesHistory`, `mayBeBrief`, `evaluate` and its `EntryUpdate`, to apply an entry;
// - `loadRecords` and `loadRecordsForMetrics`, for tables that it has opened or installed;
// - `read` and `historyExtent`, for queries about earlier states.
//
// This is not a protocol, because some calls are made for every entry or key and must be inlined.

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
    mutating func notePlainWrites(_ count: Int) { clientWrites += UInt64(count) }

    mutating func noteNewConfiguration() { level = nil }

    /// What remains when the tables are replaced.
    var withoutRecords: Self { Self(endedKeys: endedKeys, clientWrites: clientWrites, staleRecords: staleRecords) }
}

/// What background jobs and statistics read.
extension StateMachine {
    /// History must not keep the states before this index.
    var forgottenIndex: LogIndex { cutoffs.forgotten }

    /// The records to set when the data becomes that of a new cluster, of which no archive has anything yet.
    func recordsOfNewCluster(at time: UnixTime, wasArchived: Bool) -> [(key: [UInt8], value: [UInt8])] {
        guard wasArchived || archive != nil else { return [] }
        return [(ClusterRecord.archivedIndex.key, ArchiveRecord(unarchivedSince: time).bytes)]
    }

    var lastTokenChange: LogIndex { tokens.version }

    /// How many keys and expiry records were written or removed since the engine was opened. Renewals do not count.
    var keyChanges: UInt64 { clientWrites.load(ordering: .acquiring) + endedKeyCount + staleRecordCount }

    var endedKeyCount: UInt64 { endedKeys.load(ordering: .relaxed) }
    var staleRecordCount: UInt64 { staleRecords.load(ordering: .relaxed) }

    var slotCount: UInt64 { published.withLock(\.slots) }

    /// How many the cluster remembers, and the age of the oldest.
    var idempotencyKeys: (count: UInt64, age: ClusterDuration) {
        published.withLock { records in
            let memory = records.memory
            return (memory.count, memory.count == 0 ? .zero : records.time.duration(since: memory.oldest))
        }
    }
}
