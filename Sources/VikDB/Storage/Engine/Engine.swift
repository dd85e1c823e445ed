import NIOCore
import Synchronization
import VikPlatform
import VikWire

/// The storage of the state machine: an LSM tree of memtables over levels of tables (O'Neil et al., "The Log-Structured
/// Merge-Tree", 1996), and the index of the last log entry applied to it.
///
/// The engine owns no threads. Committed entries are applied on the apply lane or, in small batches, inline by a caller
/// that must not block. The background lane runs flushes and merges. Any thread may open views and read statistics.
/// Each lane has a mutex that no other thread holds for long. Readers see a single reference guarded by a third mutex,
/// which is held only to read or replace it.
///
/// The tables record the last entry they fully contain (``flushed``), and a restart replays the log from there, so the
/// data and the applied index cannot diverge (invariant 18).
///
/// The ``StateMachine`` decides what entries do, and ``RecordFormat`` has what tables must know about its records.
package final class Engine: Sendable {
    /// The state that changes as entries are applied.
    struct Writer {
        var memtable: Memtable
        /// The last entry applied.
        var applied: FlushedPosition
        /// The last entry in sealed memtables or tables.
        var sealedIndex: LogIndex
        /// Bytes of the log entries after `sealedIndex`.
        var unsealedLogBytes = 0
        /// Bytes of keys and values in all commands applied since the engine was opened.
        var appliedBytes: UInt64 = 0
        /// Runs of deleted keys that scans can skip.
        var gaps: KeyGaps
        var stateMachine = StateMachine.ApplyState()
        /// Why the next entry could not be applied. A failed read stays only until it has been thrown.
        var failure: StorageError?
    }

    /// How long applying may take: not at all long on a node's loop, and as long as it needs on the apply lane.
    enum Effort {
        case brief
        case full
    }

    /// The state visible to all threads.
    struct Published {
        var state: ReadState
        /// As of the last entry applied, or the next one. An entry only discovers gaps that existed before it.
        var gaps: KeyGaps
        /// As of the end of the last background job.
        var maintenance: TableMaintenance.Status
        /// A sweep that was requested and has not begun.
        var requestedSweep: MergeCause?
        /// ``StateMachine/keyChanges`` when the last sweep began; nil if that did not cover everything applied by then.
        var sweptChanges: UInt64?
        /// Likewise the applied index, if an operator requested that sweep.
        var operatorSweptIndex: LogIndex?
        /// See ``Engine/retryMerges()``.
        var isRetryRequested: Bool = false
        var history = HistoryState()
        /// The state at the newest check, until it is taken.
        var lastPin: (index: LogIndex, view: EngineView?) = (0, nil)
    }

    /// A brief run ends once it has looked up or written this many keys and records.
    private static let maxBriefWork: Int = 64
    /// The most that it copies from the page cache.
    private static let maxBriefReadBytes: Int = 64 << 10

    package let options: EngineOptions
    /// The torn or damaged record with which the manifest ended when the engine was opened, if any.
    package let droppedRecord: FileDamage?
    let storage: TableStorage
    let arenas: ArenaPool
    let writer: Mutex<Writer>
    let maintenance: Mutex<TableMaintenance>
    let published: Mutex<Published>
    package let stateMachine: StateMachine
    let applied: Atomic<LogIndex>
    private let appliedBytes = Atomic<UInt64>(0)
    /// Merges drop the effects of transactions up to this log index.
    let effectsFloor = Atomic<LogIndex>(0)
    /// See ``pinChecks(after:)``.
    let checkFloor: Atomic<LogIndex> = Atomic(.max)
    /// See ``trimEffects(_:)``.
    let trimsEffects = Atomic<Bool>(false)
    /// How many tombstones in the active memtable make its flush worthwhile, however small it is.
    let tombstoneLimit: Atomic<Int>
    private let flushPercent: Atomic<Int> = Atomic(100)

    /// Opens the engine in `directory`, or creates an empty one there.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if files are missing or damaged,
    ///   ``StorageError/incompatible(path:reason:)`` if another version of the engine wrote them, and any file system
    ///   error.
    package static func open(
        directory: String, fileSystem: any FileSystem, options: EngineOptions = EngineOptions()
    ) throws(StorageError) -> Engine {
        options.check()
        let engine = Engine(
            try TableMaintenance(directory: directory, fileSystem: fileSystem, options: options), options)
        try engine.loadRecords(from: engine.view())
        engine.writer.withLock { engine.stateMachine.loadRecordsForMetrics(from: engine.view(), &$0.stateMachine) }
        return engine
    }

    private init(_ maintenance: sending TableMaintenance, _ options: EngineOptions) {
        self.options = options
        droppedRecord = maintenance.droppedRecord
        storage = maintenance.storage
        stateMachine = StateMachine(directory: storage.directory)
        let version = maintenance.version
        let flushed = version.metadata.flushed
        arenas = ArenaPool(arenaBytes: options.memtableMaxBytes, maxArenas: 1 + options.maxSealedMemtables)
        let memtable = Memtable(capacity: options.memtableMaxBytes, pool: arenas)
        writer = Mutex(
            Writer(
                memtable: memtable, applied: flushed, sealedIndex: flushed.index,
                gaps: KeyGaps(minSteps: options.minGapSteps)))
        published = Mutex(
            Published(
                state: ReadState(active: memtable, sealed: [], version: version),
                gaps: KeyGaps(minSteps: options.minGapSteps), maintenance: maintenance.status,
                history: HistoryState(damage: maintenance.damageAtStartup)))
        applied = Atomic(flushed.index)
        tombstoneLimit = Atomic(version.metadata.tombstonesWorthFlushing(options))
        self.maintenance = Mutex(maintenance)
    }

    // MARK: Applying

    /// Applies consecutive entries, starting at `appliedIndex + 1`. It may leave some for the next call, so that the
    /// reads made by transactions do not delay other work that is waiting for this lane's results.
    ///
    /// - Parameter along: the reads that this node's clients attached to their transactions, by entry index.
    /// - Returns: the command or transaction result of each entry applied; nil for other kinds of entry.
    /// - Throws: ``StorageError/incompatible(path:reason:)`` if the first entry does not decode; each further call
    ///   throws the same error. Any other error is a failed read, which has changed nothing, so the next call tries
    ///   that entry again.
    package func apply(
        _ entries: [Entry], reading along: [LogIndex: TransactionReads] = [:]
    ) throws(StorageError) -> [CommandResult?] {
        try writer.withLock { writer throws(StorageError) in
            let results = writer.failure == nil ? run(entries, along, .full, &writer) : []
            // If the entries before a failure have results, the next call throws.
            if results.isEmpty, let failure = writer.failure { throw Self.report(failure, &writer) }
            if shouldSealEarly(writer) { seal(&writer, capacity: options.memtableMaxBytes) }
            return results
        }
    }

    /// Like ``apply(_:reading:)``, but for a few small entries, on a thread that must not block.
    ///
    /// It stops before an entry that would wait for the disk, touch a page that the kernel has not allocated yet, do
    /// much work or fail. It applies none if another thread is using the memtable.
    package func applyAtOnce(
        _ entries: [Entry], reading along: [LogIndex: TransactionReads] = [:]
    ) -> [CommandResult?] {
        let results: [CommandResult?]? = writer.withLockIfAvailable { writer in
            guard writer.failure == nil, !shouldSealEarly(writer) else { return [] }
            guard entries.contains(where: \.kind.readsState) else { return run(entries, along, .brief, &writer) }
            var results: [CommandResult?] = []
            _ = ReadMeter.measure(limit: Self.maxBriefReadBytes) { results = run(entries, along, .brief, &writer) }
            return results
        }
        return results ?? []
    }

    /// Applies entries until one fails, or they have done enough work.
    private func run(
        _ entries: [Entry], _ along: [LogIndex: TransactionReads], _ effort: Effort, _ writer: inout Writer
    ) -> [CommandResult?] {
        var results: [CommandResult?] = []
        results.reserveCapacity(entries.count)
        var work = 0
        for entry in entries {
            guard work < (effort == .brief ? Self.maxBriefWork : options.maxReadsPerRun) else { break }
            precondition(entry.index == writer.applied.index + 1, "entries are applied one after another")
            do throws(StorageError) {
                results.append(try write(entry, along, effort, &writer, &work))
            } catch {
                // After a brief attempt the lane tries for itself, unless a part of the entry may have been written.
                if effort == .full || error.isIncompatible { writer.failure = error }
                break
            }
            writer.applied = FlushedPosition(index: entry.index, term: entry.term)
            // Publish the gaps first, so that no view sees a new key inside a gap.
            if let gaps = writer.gaps.takeChanged() { published.withLock { $0.gaps = gaps } }
            applied.store(entry.index, ordering: .releasing)
            stateMachine.finishEntry(&writer.stateMachine)
            writer.unsealedLogBytes += entry.bytes.readableBytes
            if writer.unsealedLogBytes >= options.maxUnflushedLogBytes {
                seal(&writer, capacity: options.memtableMaxBytes)
            }
        }
        appliedBytes.store(writer.appliedBytes, ordering: .relaxed)
        stateMachine.finishBatch(&writer.stateMachine)
        return results
    }

    /// An entry that does not decode may have left a part of itself in the memtable, so nothing may follow it.
    private static func report(_ failure: StorageError, _ writer: inout Writer) -> StorageError {
        if !failure.isIncompatible { writer.failure = nil }
        return failure
    }

    /// Never while a flush is pending, since a second sealed memtable would stall writes.
    private func shouldSealEarly(_ writer: borrowing Writer) -> Bool {
        let isFull = writer.memtable.bytes >= flushThreshold(of: writer.memtable.capacity)
        let isLogLong = writer.unsealedLogBytes >= flushThreshold(of: options.maxUnflushedLogBytes)
        return (isFull || isLogLong) && published.withLock { $0.state.sealed.isEmpty }
    }

    /// Seals the active memtable unless it is empty, so that the next background job flushes it.
    package func requestFlush() {
        writer.withLock { writer in
            guard writer.applied.index > writer.sealedIndex, writer.failure == nil else { return }
            seal(&writer, capacity: options.memtableMaxBytes)
        }
    }

    /// Ensures that the active memtable can hold a whole entry. An oversized entry gets a memtable of its own.
    func makeRoom(payloadBytes: Int, operations: Int, _ effort: Effort, _ writer: inout Writer) throws(StorageError) {
        let room = Memtable.roomNeeded(payloadBytes: payloadBytes, operations: operations)
        guard effort == .full || writer.memtable.hasMemory(for: room) else { throw .wouldWait }
        guard !writer.memtable.hasRoom(for: room) else { return }
        seal(&writer, capacity: max(options.memtableMaxBytes, Memtable.capacity(forRoom: room)))
    }

    /// Queues the active memtable for flushing and replaces it with an empty one of `capacity` bytes.
    func seal(_ writer: inout Writer, capacity: Int) {
        let memtable = Memtable(capacity: capacity, pool: arenas)
        let full = writer.memtable
        let last = writer.applied
        writer.memtable = memtable
        // If no entry was applied since the last seal, there is nothing to flush: a larger memtable was needed.
        let sealed = last.index > writer.sealedIndex ? [SealedMemtable(memtable: full, last: last)] : []
        writer.sealedIndex = last.index
        writer.unsealedLogBytes = 0
        published.withLock {
            $0.state = ReadState(active: memtable, sealed: $0.state.sealed + sealed, version: $0.state.version)
        }
    }

    // MARK: Any thread

    /// Seals memtables once they reach this part of their limits.
    package func setFlushThreshold(percent: Int) { flushPercent.store(percent, ordering: .relaxed) }

    func flushThreshold(of limit: Int) -> Int { limit - limit / 100 * (100 - flushPercent.load(ordering: .relaxed)) }

    /// The last entry whose operations are all visible.
    package var appliedIndex: LogIndex { applied.load(ordering: .acquiring) }

    /// The last entry that the tables fully contain. A restart replays the log from there.
    package var flushed: FlushedPosition { published.withLock { $0.state.version.metadata.flushed } }

    /// How far behind flushes and merges currently are.
    package var pressure: WritePressure {
        published.withLock {
            let level0 = $0.state.version.levels[0].count
            if $0.state.sealed.count >= options.maxSealedMemtables || level0 >= options.level0StallTables {
                return .stall
            }
            return level0 >= options.level0SlowdownTables ? .slowdown : .none
        }
    }

    /// Whether applying entries should pause.
    package var isStalled: Bool { pressure == .stall }

    /// The state as of the current applied index.
    package func view() -> EngineView {
        // No memtable can be sealed while the lock is held, so the state has every entry up to the index read here.
        published.withLock { EngineView(index: applied.load(ordering: .acquiring), state: $0.state, gaps: $0.gaps) }
    }

    /// Whether `views` pin so many flushed memtables that memory use exceeds what writes alone could need.
    package func isShortOfMemory(because views: [EngineView]) -> Bool {
        ReadState.memtableBytes(of: [published.withLock { $0.state }] + views.map(\.state)) > options.allMemtablesBytes
    }

    /// The most recent merge; nil if none has finished since the engine was opened.
    package var lastMerge: FinishedMerge? { published.withLock { $0.maintenance.lastMerge } }

    package var statistics: EngineStatistics {
        let (state, maintenance, isSweepRequested) = published.withLock {
            ($0.state, $0.maintenance, $0.requestedSweep != nil)
        }
        var counters = maintenance.counters
        counters.appliedBytes = appliedBytes.load(ordering: .relaxed)
        counters.endedKeys = stateMachine.endedKeyCount
        counters.staleRecords = stateMachine.staleRecordCount
        let idempotencyKeys = stateMachine.idempotencyKeys
        return EngineStatistics(
            appliedIndex: appliedIndex, flushed: state.version.metadata.flushed,
            memtableBytes: state.memtableBytes,
            sealedMemtables: state.sealed.count,
            levels: state.version.metadata.levels.map { level in
                EngineStatistics.Level(
                    tables: level.count, bytes: level.fileBytes, entries: level.reduce(0) { $0 + $1.entries },
                    tombstones: level.reduce(0) { $0 + $1.tombstones })
            },
            blockCache: storage.blockCache.usage, openTables: storage.tableCache.usage, counters: counters,
            isSweeping: maintenance.isSweeping || isSweepRequested, idempotencyKeys: idempotencyKeys.count,
            idempotencyKeyAge: idempotencyKeys.age, idempotencySlots: stateMachine.slotCount,
            historyTables: state.version.history.count, historyBytes: state.version.metadata.historyBytes)
    }
}

extension StorageError {
    fileprivate var isIncompatible: Bool { if case .incompatible = self { true } else { false } }
}
