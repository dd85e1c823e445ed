import Synchronization
import VikWire

/// Runs queries whose state is fresh enough, and replies to them. Thread-safe.
///
/// Each query is first tried on the read lane, without waiting for the disk. One that needs the disk starts again by
/// way of the ``DiskReadQueue``, so it delays neither its batch nor any other read from memory.
final class QueryRunner: Sendable {
    let pins: PinnedViews
    private let lanes: NodeLanes
    private let board: StatusBoard
    private let diskReads: Mutex<DiskReadQueue>
    /// The node's tick.
    private let clock = Atomic<Int>(0)

    init(options: NodeOptions, lanes: NodeLanes, board: StatusBoard, seed: UInt64) {
        self.lanes = lanes
        self.board = board
        diskReads = Mutex(DiskReadQueue(options))
        pins = PinnedViews(seed: seed)
    }

    func run(_ batch: [PendingReads.Pending], now: NodeInstant) {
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
    private func stillWanted(_ batch: [PendingReads.Pending], submittedAt: NodeInstant) -> [PendingReads.Pending] {
        let now = NodeInstant(ticks: clock.load(ordering: .relaxed))
        guard now > submittedAt + .tick else { return batch }
        var replies = ReplyBatch()
        defer { replies.deliver() }
        return batch.filter { !$0.rejectIfUnwanted(at: now, &replies) }
    }

    // MARK: Reads that need the disk

    func tick(at now: NodeInstant, _ replies: inout ReplyBatch) {
        clock.store(now.ticks, ordering: .relaxed)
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
        let now = NodeInstant(ticks: clock.load(ordering: .relaxed))
        var replies = ReplyBatch()
        let read = diskReads.withLock { $0.begin(at: now, &replies) }
        replies.deliver()
        guard let read else { return }
        // A later view is just as fresh, and a queued read retains no memtable.
        answer([read], from: lanes.engine.view(), now: now)
        updateDiskReads { $0.end() }
    }

    // MARK: Queries

    private func answer(_ batch: [PendingReads.Pending], from view: EngineView, now: NodeInstant) {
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
        of query: Query, for token: TokenID, _ view: EngineView, now: NodeInstant
    ) throws(StorageError) -> ReadOutcome {
        switch query {
        case .pinned(let pin, let range): try page(range, pin, for: token, current: view, now: now)
        case .listing(let query): try page(query, current: view, now: now)
        case .changes(nil, _): .served(.changes(ChangeBatch(through: view.index)), index: view.index)
        case .changes(let index?, let maxBytes):
            .served(.changes(try lanes.changes(after: index, maxBytes: maxBytes)), index: view.index)
        case .get, .range, .stateHash, .decide, .lease, .leases, .tokens:
            .served(try view.execute(query), index: view.index)
        }
    }

    // MARK: Pages

    /// Reads a page of a scan, and pins its view if there are more.
    ///
    /// - Parameter current: the engine's latest view. The pinned view waits for the disk only if this one may.
    private func page(
        _ range: RangeQuery, _ pin: Pin, for token: TokenID, current: EngineView, now: NodeInstant
    ) throws(StorageError) -> ReadOutcome {
        guard case .kept(let id) = pin else {
            var page = try current.page(range)
            if page.next != nil {
                guard let id = pins.pin(current, for: .scan(token), now: now) else { return .notServed(.tooManyPins) }
                page.pin = id
            }
            return .served(.page(page), index: current.index)
        }
        // Another token could otherwise end the scan. A read without a token means that tokens are not enforced.
        guard case (let view, .scan(let owner))? = pins.view(id), owner == token || owner == 0 || token == 0 else {
            return .notServed(.gone)
        }
        var page = try view.with(current.state.access).page(range)
        // Without the pinned view, the next page would show a different state.
        guard pins.didRead(id, isLastPage: page.next == nil, now: now) || page.next == nil else {
            return .notServed(.gone)
        }
        page.pin = page.next == nil ? nil : id
        return .served(.page(page), index: view.index)
    }

    /// The same for a watcher's initial state.
    private func page(_ query: ListingQuery, current: EngineView, now: NodeInstant) throws(StorageError) -> ReadOutcome
    {
        guard let position = query.position else {
            var page = try current.page(query)
            if page.next != nil {
                guard let id = pins.pin(current, for: .listings, now: now) else { return .notServed(.tooManyPins) }
                page.next?.pin = id
            }
            return .served(.listing(page), index: current.index)
        }
        guard case (let view, .listings)? = pins.view(position.pin) else { return .notServed(.gone) }
        var page = try view.view(at: position.index).with(current.state.access).page(query)
        page.next?.pin = position.pin
        _ = pins.didRead(position.pin, isLastPage: page.next == nil, now: now)
        return .served(.listing(page), index: position.index)
    }
}
