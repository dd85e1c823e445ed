import VikPlatform
import VikService
import VikStorage
import VikWire

/// Serves reads: holds each until the state is fresh enough, runs it on a lane, and keeps the views that later pages
/// need.
struct ReadService {
    /// Bytes that one job hashes, so that other jobs of the snapshot lane get their turn.
    private static let hashedBytes = 4 << 20

    var queue: ReadQueue
    private let runner: QueryRunner
    private var isHashing = false
    /// Backups whose state is fresh enough, until the shell takes them.
    private var dueBackups: [(isStale: Bool, caller: Caller<BackupOutcome>)] = []
    private let options: NodeOptions
    private let lanes: NodeLanes

    init(options: NodeOptions, lanes: NodeLanes, board: StatusBoard, firstContext: UInt64, seed: UInt64) {
        self.options = options
        self.lanes = lanes
        queue = ReadQueue(firstContext: firstContext)
        runner = QueryRunner(options: options, lanes: lanes, board: board, seed: seed)
    }

    private var pins: PinnedViews { runner.pins }

    /// The lowest index after which entries of the log were served since the last call.
    func takeLowestLogRequest() -> LogIndex? { runner.takeLowestLogRequest() }
    var pinnedViews: Int { pins.count }

    /// - Parameter obstacle: why the node serves no reads at all, if so.
    mutating func admit(
        _ request: PendingReads.Request, _ freshness: ReadOptions, unless obstacle: Rejection?, applied: LogIndex,
        now: NodeInstant, _ replies: inout ReplyBatch
    ) {
        let read = PendingReads.Pending(
            request: request, minIndex: freshness.minIndex, token: freshness.token,
            isStale: freshness.consistency == .stale, since: MonotonicClock.now,
            deadline: now + options.requestWait)
        if let obstacle { return read.reject(obstacle, &replies) }
        guard queue.count < options.maxWaitingReads else { return read.reject(.overloaded, &replies) }
        switch freshness.consistency {
        case .linearizable: queue.append(read)
        case .stale where read.minIndex > applied: queue.appendStale(read)
        case .stale: submit([read], now: now, &replies)
        }
    }

    /// Starts the reads whose index is applied.
    mutating func serve(applied: LogIndex, now: NodeInstant, _ replies: inout ReplyBatch) {
        for job in queue.takeServable(applied: applied, maxReads: options.maxReadsPerJob) {
            submit(job, now: now, &replies)
        }
    }

    /// Rejects the reads that have timed out. Called once per tick.
    mutating func expire(at now: NodeInstant, _ replies: inout ReplyBatch) {
        queue.expire(at: now, &replies)
        runner.tick(at: now, &replies)
    }

    mutating func takeDueBackup() -> (isStale: Bool, caller: Caller<BackupOutcome>)? {
        dueBackups.isEmpty ? nil : dueBackups.removeFirst()
    }

    /// Replies to all reads that no lane has yet, because the node is stopping or has failed.
    mutating func abandonAll(_ rejection: Rejection, _ replies: inout ReplyBatch) {
        queue.rejectAll(rejection, &replies)
        runner.rejectWaiting(rejection, &replies)
        while let backup = takeDueBackup() { replies.append(.notServed(rejection), to: backup.caller) }
    }

    private mutating func submit(_ batch: [PendingReads.Pending], now: NodeInstant, _ replies: inout ReplyBatch) {
        // A state hash or a backup is always alone in its batch.
        switch batch.first?.request {
        case .query(.stateHash, let caller): return startHashing(for: caller, &replies)
        case .backup(let isStale, let caller): return dueBackups.append((isStale, caller))
        default: runner.run(batch, now: now)
        }
    }

    // MARK: Hashing the state

    /// Hashing reads the whole state. It runs in pieces, and for one request at a time, so that neither snapshots nor a
    /// stop wait for it.
    private mutating func startHashing(for caller: Caller<ReadOutcome>, _ replies: inout ReplyBatch) {
        guard !isHashing else { return replies.append(.notServed(.overloaded), to: caller) }
        isHashing = true
        hashPiece(lanes.engine.stateHasher(), caller)
    }

    private func hashPiece(_ hasher: StateHasher, _ caller: Caller<ReadOutcome>) {
        lanes.runRead(.snapshot) { () throws(StorageError) in
            .job(.request(.stateHashed(hasher, try hasher.next(targetBytes: Self.hashedBytes), caller)))
        } onError: { error in
            .job(.request(.hashingFailed(error, caller)))
        }
    }

    mutating func failHashing(with error: StorageError, _ caller: Caller<ReadOutcome>, _ replies: inout ReplyBatch) {
        isHashing = false
        replies.append(.notServed(runner.rejection(for: error)), to: caller)
    }

    /// - Parameter hash: nil until the last piece.
    mutating func hashed(
        _ hasher: StateHasher, _ hash: UInt64?, _ caller: Caller<ReadOutcome>, isRunning: Bool,
        _ replies: inout ReplyBatch
    ) {
        if hash == nil, isRunning, !caller.hasLeft { return hashPiece(hasher, caller) }
        isHashing = false
        guard let hash else { return replies.append(.notServed(.stopping), to: caller) }
        replies.append(.served(.stateHash(hash), index: hasher.index), to: caller)
    }

    // MARK: Releasing views

    /// Views use memory and disk space, so they are dropped first when either runs low.
    func dropUnusedViews(isDiskFull: Bool, isRunning: Bool, now: NodeInstant) {
        let oldest = now - options.pinTimeout
        guard isDiskFull || lanes.engine.pressure == .stall || !isRunning || pins.needUpkeep else { return }
        lanes.run(.fetch) { [pins, engine = lanes.engine] in
            pins.release(unusedSince: oldest, isDiskFull: isDiskFull, isRunning: isRunning, engine, now: now)
            return nil
        }
    }

    /// Called once per tick, because a memtable can fill up within a second.
    func boundViews() {
        guard pins.beginFitting() else { return }
        lanes.run(.fetch) { [pins, engine = lanes.engine] in
            pins.fit(into: engine)
            return nil
        }
    }
}
