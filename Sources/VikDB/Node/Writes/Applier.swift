import DequeModule
import NIOCore
import VikPlatform
import VikService
import VikStorage
import VikWire

/// Applies committed entries to the engine, and replies to the writes that they came from.
///
/// A few small entries are applied on the node's loop, which saves two thread switches. Others go to the apply lane.
struct Applier {
    var stage: ApplyStage
    var stages = StageMarks()
    var prefetch: KeyPrefetch
    var renewals: RenewalPredictor
    /// When the run on the apply lane began.
    private(set) var runStart: MonotonicInstant = .distantPast
    private let options: NodeOptions
    private let lanes: NodeLanes

    init(options: NodeOptions, lanes: NodeLanes) {
        self.options = options
        self.lanes = lanes
        prefetch = KeyPrefetch(lanes: lanes)
        renewals = RenewalPredictor(lanes: lanes)
        stage = ApplyStage(applied: lanes.engine.appliedIndex)
    }

    /// Applies the committed entries on the node's loop, if they are few and small.
    ///
    /// - Returns: nil if none was applied. The engine may leave some or all of them to the lane.
    func applyAtOnce(_ core: inout RaftCore, _ writes: inout WriteQueue) -> AppliedRun? {
        let count = core.applicable.entries(after: stage.applied)
        guard count > 0, count <= min(options.maxDirectOperations, options.maxApplyEntries), !stage.isRunning,
            !lanes.engine.isStalled,
            let entries = core.cachedEntries(
                from: stage.applied + 1, through: core.applicable, maxBytes: options.maxApplyBytes, maxCount: count),
            entries.count == count, areSmall(entries)
        else { return nil }
        let results = lanes.engine.applyAtOnce(entries, reading: writes.reads(through: core.applicable))
        return results.isEmpty ? nil : AppliedRun(entries, results)
    }

    /// Hands the next run of entries to the apply lane, if there is one and the engine can take it. Its result arrives
    /// as an input.
    mutating func begin(_ core: inout RaftCore, _ writes: inout WriteQueue, clock: () -> MonotonicInstant) {
        guard stage.applied < core.applicable, !lanes.engine.isStalled,
            let run = stage.begin(applicable: core.applicable, maxEntries: options.maxApplyEntries)
        else { return }
        let maxBytes = options.maxApplyBytes
        let cached = core.cachedEntries(
            from: run.lowerBound, through: run.upperBound, maxBytes: maxBytes, maxCount: options.maxApplyEntries)
        runStart = clock()
        let reads = writes.reads(through: run.upperBound)
        let recentTime: NodeDuration = options.recentTime
        lanes.run(.apply) { [log = lanes.log, engine = lanes.engine] () throws(StorageError) in
            let entries =
                if let cached { cached } else {
                    try log.read(from: run.lowerBound, through: run.upperBound, maxBytes: maxBytes)
                }
            var applied: AppliedRun
            do throws(StorageError) {
                applied = AppliedRun(entries, try engine.apply(entries, reading: reads))
            } catch {
                // An entry that this build does not understand stops the node (invariant 14).
                if case .incompatible = error { throw error }
                return .job(.applyFailed(error))
            }
            // A node that replays or catches up passes hours in a moment, and serves reads right afterwards.
            if entries.contains(where: { $0.kind == .history }) {
                applied.recentIndex = (try? engine.recentIndex(within: recentTime)) ?? 0
            }
            return .job(.applied(applied))
        }
    }

    /// Call once per tick. Prefetches the current run if it seems to be waiting for the disk.
    mutating func note(cacheMisses: UInt64, _ core: inout RaftCore, now: NodeInstant) {
        prefetch.note(misses: cacheMisses, now: now)
        guard prefetch.acceptsRun, stage.isRunning, stage.lag >= 2 * .tick else { return }
        let entries = core.cachedEntries(
            from: stage.applied + 1, through: core.applicable, maxBytes: options.maxApplyBytes,
            maxCount: options.maxApplyEntries)
        if let entries, entries.contains(where: \.kind.readsState) { prefetch.begin(run: entries) }
    }

    /// An entry that is no command counts as one operation, since the engine limits its work.
    private func areSmall(_ entries: [Entry]) -> Bool {
        var operations = 0
        var bytes = 0
        for entry in entries {
            operations += entry.kind == .command ? Command.operationCount(of: entry.payload) : 1
            bytes += entry.bytes.readableBytes
        }
        return operations <= options.maxDirectOperations && bytes <= options.maxDirectBytes
    }

    /// Ends a run, and replies to the writes whose entries it has applied.
    mutating func finish(
        _ run: AppliedRun, _ core: inout RaftCore, _ writes: inout WriteQueue, _ metrics: inout NodeMetrics,
        _ replies: inout ReplyBatch
    ) {
        let first = stage.applied + 1
        stage.end(run)
        let time = MonotonicClock.now
        while let write = writes.popApplied(through: run.through) {
            // The entry at this index may be another leader's.
            guard core.termOfEntry(at: write.index) == write.term, let result = run.results[Int(write.index - first)]
            else {
                replies.append(.unknown(.leadershipLost), to: write.caller)
                continue
            }
            let times = stages.times(of: write.index, from: write.since, to: time)
            let slow = note(write, endedAt: time, times, &metrics)
            if case .decided(let decision, _) = result {
                // A transaction that is only replayed under its idempotency key names its first run.
                if decision.firstRun == 0 {
                    metrics.transactions[decision.outcome, default: 0] += 1
                    metrics.increments += UInt64(decision.numbers.count)
                } else {
                    metrics.repeatedTransactions += 1
                }
            }
            replies.append(.written(version: write.index, result: result), stages: slow, to: write.caller)
        }
        stages.forget(through: run.through)
    }

    /// Replies to the committed renewals whose results are predicted.
    ///
    /// - Returns: their predictions.
    mutating func finishPredicted(
        in core: borrowing RaftCore, _ writes: inout WriteQueue, _ metrics: inout NodeMetrics,
        _ replies: inout ReplyBatch
    ) -> [RenewalPrediction] {
        var finished: [RenewalPrediction] = []
        while let prediction = renewals.popCommitted(in: core) {
            guard let write = writes.remove(prediction) else { continue }
            let time = MonotonicClock.now
            let slow = note(write, endedAt: time, stages.times(of: write.index, from: write.since, to: time), &metrics)
            let result = CommandResult.leased(prediction.outcome)
            replies.append(.written(version: write.index, result: result), stages: slow, to: write.caller)
            finished.append(prediction)
        }
        return finished
    }

    /// Records the stage timings of a write that has its result.
    ///
    /// - Returns: the timings, if the write was slow enough to report them to its caller.
    private func note(
        _ write: PendingWrites.Pending, endedAt now: MonotonicInstant,
        _ times: (durable: MonotonicInstant, committed: MonotonicInstant), _ metrics: inout NodeMetrics
    ) -> WriteStages? {
        let (durable, committed) = times
        metrics.commitLatency.observe(now - write.since)
        metrics.queueTime.observe(write.since - write.admitted)
        metrics.logTime.observe(durable - write.since)
        metrics.replicationTime.observe(committed - durable)
        metrics.applyTime.observe(now - committed)
        guard now - write.admitted >= options.slowThreshold else { return nil }
        return WriteStages(
            queue: write.since - write.admitted, log: durable - write.since, replicate: committed - durable,
            apply: now - committed)
    }
}

/// Feeds committed entries to the engine, one run at a time. This is separate from replication, so that a slow engine
/// delays responses but never heartbeats or appends.
struct ApplyStage {
    /// The last entry that the engine has applied.
    private(set) var applied: LogIndex
    private(set) var isRunning = false
    /// The index being timed, and the tick at which it was sampled. Once it is applied, a new sample is taken.
    private var timed: (index: LogIndex, since: NodeInstant) = (0, .start)
    /// How long the previous sample took to be applied.
    private var lastWait: NodeDuration = .zero
    /// The time between an entry becoming applicable and being applied; 0 if none is waiting.
    private(set) var lag: NodeDuration = .zero

    init(applied: LogIndex) {
        self.applied = applied
    }

    mutating func tick(applicable: LogIndex, at now: NodeInstant) {
        let isDone = applied >= applicable
        if isDone || applied >= timed.index {
            lastWait = isDone ? .zero : now - timed.since
            timed = (applicable, now)
        }
        lag = max(lastWait, now - timed.since)
    }

    /// The next run, if one may begin. It ends with ``end(_:)``.
    mutating func begin(applicable: LogIndex, maxEntries: Int) -> ClosedRange<LogIndex>? {
        guard !isRunning, applied < applicable else { return nil }
        isRunning = true
        let first = applied + 1
        let last = min(applicable, applied + maxEntries)
        return first...last
    }

    mutating func end(_ run: AppliedRun) {
        isRunning = false
        applied = run.through
    }

    /// The run has applied nothing.
    mutating func abandonRun() {
        isRunning = false
    }

    /// A snapshot has replaced the engine's state.
    mutating func jump(to index: LogIndex) {
        applied = index
    }
}

/// When the entries of this node's clients became durable locally and when they were committed, with one mark per
/// batch.
struct StageMarks {
    private struct Mark {
        let index: LogIndex
        let time: MonotonicInstant
    }

    /// In the order of their indexes, from the first one that is not applied yet.
    private var durable: Deque<Mark> = []
    private var committed: Deque<Mark> = []

    mutating func noteDurable(through index: LogIndex) {
        Self.note(index, &durable)
    }

    mutating func noteCommitted(through index: LogIndex) {
        Self.note(index, &committed)
    }

    private static func note(_ index: LogIndex, _ marks: inout Deque<Mark>) {
        let lastMarked: LogIndex = marks.last?.index ?? 0
        guard index > lastMarked else { return }
        marks.append(Mark(index: index, time: MonotonicClock.now))
    }

    /// When the entry at `index` became durable locally and when it was committed, given that it was proposed at
    /// `start` and answered at `end`.
    func times(of index: LogIndex, from start: MonotonicInstant, to end: MonotonicInstant) -> (
        durable: MonotonicInstant, committed: MonotonicInstant
    ) {
        let committed = max(Self.time(of: index, in: committed) ?? end, start)
        let durable = max(Self.time(of: index, in: durable) ?? committed, start)
        return (min(durable, committed), committed)
    }

    /// The time of the first mark that covers `index`, if there is one.
    private static func time(of index: LogIndex, in marks: Deque<Mark>) -> MonotonicInstant? {
        let position = marks.partitioningIndex { $0.index >= index }
        return position < marks.count ? marks[position].time : nil
    }

    /// Discards the marks up to `index`, which are no longer needed.
    mutating func forget(through index: LogIndex) {
        while let first = durable.first, first.index <= index { durable.removeFirst() }
        while let first = committed.first, first.index <= index { committed.removeFirst() }
    }

    /// Called when this node loses leadership, because its entries may be replaced.
    mutating func removeAll() {
        durable.removeAll()
        committed.removeAll()
    }
}
