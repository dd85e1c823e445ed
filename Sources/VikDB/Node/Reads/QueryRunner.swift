import Synchronization
import VikPlatform
import VikService
import VikStorage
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
    /// The bytes of log pages that may be served now. All clients share them, and each tick adds more.
    private let logCredit = Mutex<Int>(maxLogCredit)
    /// 128 MiB per second.
    private static let logBytesPerTick: Int = (128 << 20) / NodeDuration.seconds(1).ticks
    private static let maxLogCredit: Int = 16 << 20
    /// The lowest index after which a log page was served since ``takeLowestLogRequest()`` was last called.
    private let lowestLogRequest: Mutex<LogIndex?> = Mutex(nil)

    init(options: NodeOptions, lanes: NodeLanes, board: StatusBoard, seed: UInt64) {
        self.lanes = lanes
        self.board = board
        diskReads = Mutex(DiskReadQueue(options))
        pins = PinnedViews(seed: seed)
    }

    func run(_ batch: [PendingReads.Pending], now: NodeInstant) {
        // Changes come from the log, whose reads always wait. Each HTTP loop has only a few readers of them.
        if batch.first?.readsChangesFromLog == true {
            return lanes.run(.watch) { [self] in
                serve(batch, from: lanes.engine.view(), now: now)
                return nil
            }
        }
        lanes.run(.read) { [self] in
            serve(stillWanted(batch, submittedAt: now), from: lanes.engine.view().withoutWaiting, now: now)
            return nil
        }
    }

    /// Returns the reads that their callers still wait for, and rejects the others. Only a batch that has waited for
    /// more than a tick is worth checking.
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
        logCredit.withLock { $0 = min($0 + Self.logBytesPerTick, Self.maxLogCredit) }
    }

    func rejectWaiting(_ rejection: Rejection, _ replies: inout ReplyBatch) {
        diskReads.withLock { $0.rejectAll(rejection, &replies) }
    }

    /// Changes the queue, and then submits the disk jobs that may now start.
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
        serve([read], from: lanes.engine.view(), now: now)
        updateDiskReads { $0.end() }
    }

    // MARK: Queries

    private func serve(_ batch: [PendingReads.Pending], from view: EngineView, now: NodeInstant) {
        var replies = ReplyBatch()
        var arrivals: [MonotonicInstant] = []
        arrivals.reserveCapacity(batch.count)
        for read in batch {
            guard case .query(let query, let caller) = read.request else { continue }
            do throws(StorageError) {
                let outcome = try outcome(of: query, for: read.token, isStale: read.isStale, view, now: now)
                if case .notServed(.behind) = outcome {
                    var options = ReadOptions(.linearizable, minIndex: read.minIndex)
                    options.token = read.token
                    lanes.post(.request(.read(query, options, caller)))
                    continue
                }
                replies.append(outcome, to: caller)
            } catch .wouldWait where view.state.access == .withoutWaiting {
                updateDiskReads { $0.append(read, &replies) }
                continue
            } catch {
                replies.append(.notServed(rejection(for: error)), to: caller)
                lanes.post(.job(.readFailed(error)))
            }
            // Watchers wait for other clients' writes, so they do not count towards read latency.
            if !read.isForChanges { arrivals.append(read.since) }
        }
        board.observeReads(since: arrivals)
        replies.deliver()
    }

    func rejection(for error: StorageError) -> Rejection { .unreadable(node: board.status.nodeID, error: "\(error)") }

    /// Has no effect if it throws, so it can be repeated.
    ///
    /// - Returns: ``Rejection/behind`` for a stale query whose result only a linearizable one can give.
    private func outcome(
        of query: Query, for token: TokenID, isStale: Bool, _ view: EngineView, now: NodeInstant
    ) throws(StorageError) -> ReadOutcome {
        switch query {
        case .pinned(let pin, let range):
            try readPinning(pin, for: token, current: view, now: now) { view throws(StorageError) in
                .served(.page(try lanes.engine.page(range, in: view)), index: view.index)
            }
        case .range(let range): .served(.page(try lanes.engine.page(range, in: view)), index: view.index)
        case .listing(let query): try page(query, current: view, now: now)
        case .changes(nil, _): .served(.changes(ChangeBatch(through: view.index)), index: view.index)
        case .changes(let index?, let maxBytes):
            .served(.changes(try lanes.changes(after: index, maxBytes: maxBytes, in: view)), index: view.index)
        case .changesWithPrevious(let index, let ranges, let previous, let maxBytes):
            .served(
                .changes(try lanes.changes(after: index, in: ranges, withPreviousIn: previous, maxBytes: maxBytes)),
                index: view.index
            )
        case .history(let query):
            // The query's point identifies the state, so the pinned view is not read. The pin only takes up a slot.
            try readPinning(query.pin, for: token, current: view, now: now) { _ throws(StorageError) in
                try outcome(of: query, isStale: isStale, view)
            }
        case .log(let index): try logPage(after: index, view)
        case .get, .stateHash, .decide, .lease, .leases, .tokens:
            .served(try view.execute(query), index: view.index)
        }
    }

    private func outcome(of query: HistoryQuery, isStale: Bool, _ view: EngineView) throws(StorageError) -> ReadOutcome
    {
        // A page is bulk work, which must not occupy one of the few threads that serve reads from memory.
        if view.state.access == .withoutWaiting, query.isPaged { throw .wouldWait }
        var floor: LogIndex = query.oldest
        if query.origin == .etcd { floor = max(floor, lanes.engine.stateMachine.cutoffs.compacted) }
        return switch try lanes.engine.execute(query, in: view, floor: floor, isStale: isStale) {
        case .found(let result, let index): .served(result, index: index)
        case .gone(let extent): .notServed(.beforeHistory(extent))
        case .ambiguous(let extent, let candidates): .notServed(.ambiguousTime(extent, candidates: candidates))
        case .future(let index): .notServed(.futureIndex(index, newest: view.index))
        case .needsLinearizableView: .notServed(.behind)
        case .unreadable(let error): .notServed(.notReady("its history cannot be read right now (\(error))"))
        }
    }

    // MARK: Pages

    func takeLowestLogRequest() -> LogIndex? { lowestLogRequest.withLock { $0.take() } }

    private func logPage(after index: LogIndex?, _ view: EngineView) throws(StorageError) -> ReadOutcome {
        if view.state.access == .withoutWaiting { throw .wouldWait }
        guard logCredit.withLock({ $0 > 0 }) else { return .notServed(.overloaded) }
        let outcome = try lanes.logPage(after: index, in: view)
        if case .served(.log(let run?), _) = outcome {
            logCredit.withLock { $0 -= run.byteCount }
            lowestLogRequest.withLock { $0 = min($0 ?? .max, run.previous.index) }
        }
        return outcome
    }

    /// Calls `read` with the view that `pin` selects. A scan's view stays pinned for as long as more pages follow.
    ///
    /// - Parameters:
    ///   - pin: nil to read the current view and pin nothing.
    ///   - current: the engine's latest view. The pinned view waits for the disk only if this one may.
    private func readPinning(
        _ pin: Pin?, for token: TokenID, current: EngineView, now: NodeInstant,
        read: (EngineView) throws(StorageError) -> ReadOutcome
    ) throws(StorageError) -> ReadOutcome {
        guard let pin else { return try read(current) }
        guard case .kept(let id) = pin else {
            let outcome = try read(current)
            guard case .served(.page(var page), let index) = outcome, page.next != nil else { return outcome }
            guard let id = pins.pin(current, for: .scan(token), now: now) else { return .notServed(.tooManyPins) }
            page.pin = id
            return .served(.page(page), index: index)
        }
        guard case (let view, .scan(let owner))? = pins.view(id) else { return .notServed(.gone) }
        // Another token could otherwise end the scan. A read without a token means that tokens are not enforced.
        let mayContinue = owner == token || owner == 0 || token == 0
        guard mayContinue, view.index >= lanes.engine.stateMachine.cutoffs.forgotten else { return .notServed(.gone) }
        let outcome = try read(view.with(current.state.access))
        guard case .served(.page(var page), let index) = outcome else { return outcome }
        let isLastPage = page.next == nil
        let isStillPinned = pins.didRead(id, isLastPage: isLastPage, now: now)
        // Without the pinned view, the next page would show a different state.
        guard isStillPinned || isLastPage else { return .notServed(.gone) }
        page.pin = isLastPage ? nil : id
        return .served(.page(page), index: index)
    }

    /// Reads a page of a watcher's initial state, and pins its view if more pages follow.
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
        guard case (let view, .listings)? = pins.view(position.pin),
            position.index >= lanes.engine.stateMachine.cutoffs.forgotten
        else { return .notServed(.gone) }
        var page = try view.view(at: position.index).with(current.state.access).page(query)
        page.next?.pin = position.pin
        _ = pins.didRead(position.pin, isLastPage: page.next == nil, now: now)
        return .served(.listing(page), index: position.index)
    }
}
