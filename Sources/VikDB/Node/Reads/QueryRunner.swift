import Synchronization
import VikWire

/// Runs queries whose state is fresh enough, and replies to them. Thread-safe.
///
/// Each query is first tried on the read lane, without waiting for the disk. One that needs the disk starts again by
/// way of the ``DiskReadQueue``, so it delays neither its batch nor any other read from memory.
final class QueryRunner: Sendable {
    let pins: PinnedViews
    let listings = ListingViews()
    private let lanes: NodeLanes
    private let board: StatusBoard
    private let diskReads: Mutex<DiskReadQueue>
    /// The node's tick.
    private let clock = Atomic<UInt64>(0)

    init(options: NodeOptions, lanes: NodeLanes, board: StatusBoard, seed: UInt64) {
        self.lanes = lanes
        self.board = board
        diskReads = Mutex(DiskReadQueue(options))
        pins = PinnedViews(seed: seed)
    }

    func run(_ batch: [PendingReads.Pending], now: UInt64) {
        // Changes come from the log, whose reads always wait. Each HTTP loop has at most two readers of them.
        if batch.first?.isForChanges == true {
            return lanes.run(.watch) { [self] in
                answer(batch, from: lanes.engine.view(), now: now)
                return nil
            }
        }
        lanes.run(.read) { [self] in
            answer(stillWanted(batch, submittedAt: now), from: lanes.engine.view().withoutWaiting, now: now)
            return nil
        }
    }

    /// Rejects the other reads. Only a batch that has waited for more than a tick is worth checking.
    private func stillWanted(_ batch: [PendingReads.Pending], submittedAt: UInt64) -> [PendingReads.Pending] {
        let now = clock.load(ordering: .relaxed)
        guard now > submittedAt + 1 else { return batch }
        var replies = ReplyBatch()
        defer { replies.deliver() }
        return batch.filter { !$0.rejectIfUnwanted(at: now, &replies) }
    }

    // MARK: Reads that need the disk

    func tick(at now: UInt64, _ replies: inout ReplyBatch) {
        clock.store(now, ordering: .relaxed)
        diskReads.withLock { $0.tick(at: now, &replies) }
    }

    func rejectWaiting(_ refusal: Refusal, _ replies: inout ReplyBatch) {
        diskReads.withLock { $0.rejectAll(refusal, &replies) }
    }

    /// Changes the queue, and then submits the jobs that it asks for.
    private func updateDiskReads(_ change: (inout DiskReadQueue) -> Void) {
        let jobs = diskReads.withLock { queue in
            change(&queue)
            return queue.takeJobs()
        }
        for _ in 0..<jobs {
            lanes.run(.disk) { [self] in
                readFromDisk()
                return nil
            }
        }
    }

    private func readFromDisk() {
        let now = clock.load(ordering: .relaxed)
        var replies = ReplyBatch()
        let read = diskReads.withLock { $0.begin(at: now, &replies) }
        replies.deliver()
        guard let read else { return }
        // A later view is just as fresh, and a queued read retains no memtable.
        answer([read], from: lanes.engine.view(), now: now)
        updateDiskReads { $0.end() }
    }

    // MARK: Queries

    private func answer(_ batch: [PendingReads.Pending], from view: EngineView, now: UInt64) {
        var replies = ReplyBatch()
        var arrivals: [UInt64] = []
        arrivals.reserveCapacity(batch.count)
        for read in batch {
            guard case .query(let query, let caller) = read.request else { continue }
            do throws(StorageError) {
                replies.append(try outcome(of: query, for: read.token, view, now: now), to: caller)
            } catch .wouldWait where view.state.access == .withoutWaiting {
                updateDiskReads { $0.append(read, &replies) }
                continue
            } catch {
                replies.append(.notServed(.failed("\(error)")), to: caller)
                lanes.post(.failed(error))
            }
            // Watchers wait for other clients' writes, so they do not count towards read latency.
            if !read.isForChanges { arrivals.append(read.since) }
        }
        board.observeReads(since: arrivals)
        replies.deliver()
    }

    /// Has no effect if it throws, so it can be repeated.
    private func outcome(
        of query: Query, for token: TokenID, _ view: EngineView, now: UInt64
    ) throws(StorageError) -> ReadOutcome {
        switch query {
        case .pinned(let pin, let range): try pins.answer(pin, range, for: token, current: view, now: now)
        case .listing(let query): try listings.page(query, current: view, now: now)
        case .changes(nil, _): .served(.changes(ChangeBatch(through: view.index)), index: view.index)
        case .changes(let index?, let maxBytes):
            .served(.changes(try lanes.changes(after: index, maxBytes: maxBytes)), index: view.index)
        case .get, .range, .stateHash, .decide, .lease, .leases, .tokens:
            .served(try view.execute(query), index: view.index)
        }
    }
}
