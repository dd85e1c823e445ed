import Synchronization
import VikWire

/// Runs queries whose state is fresh enough, and replies to them. Thread-safe.
///
/// Each query is first tried on the read lane, without waiting for the disk. One that needs the disk starts again as a
/// job of its own on the disk lane, so it delays neither its batch nor any other read from memory.
final class QueryRunner: Sendable {
    let pins: PinnedViews
    let listings = ListingViews()
    private let lanes: NodeLanes
    private let board: StatusBoard
    private let maxDiskReads: Int
    /// Queries on the disk lane, running or queued.
    private let diskReads = Atomic<Int>(0)

    init(options: NodeOptions, lanes: NodeLanes, board: StatusBoard, seed: UInt64) {
        self.lanes = lanes
        self.board = board
        maxDiskReads = options.maxDiskReads
        pins = PinnedViews(seed: seed)
    }

    func run(_ batch: [PendingReads.Pending], now: UInt64) {
        // Changes come from the log, whose reads always wait. Each HTTP loop has at most two readers of them.
        if batch.first?.isForChanges == true {
            return lanes.run(.fetch) { [self] in
                answer(batch, from: lanes.engine.view(), now: now)
                return nil
            }
        }
        lanes.run(.read) { [self] in
            answer(batch, from: lanes.engine.view().withoutWaiting, now: now)
            return nil
        }
    }

    private func runOnDiskLane(_ read: PendingReads.Pending, now: UInt64) {
        guard diskReads.add(1, ordering: .relaxed).oldValue < maxDiskReads else {
            diskReads.subtract(1, ordering: .relaxed)
            var replies = ReplyBatch()
            read.reject(.overloaded, &replies)
            return replies.deliver()
        }
        lanes.run(.disk) { [self] in
            // A later view is just as fresh, and a queued read retains no memtable.
            answer([read], from: lanes.engine.view(), now: now)
            diskReads.subtract(1, ordering: .relaxed)
            return nil
        }
    }

    private func answer(_ batch: [PendingReads.Pending], from view: EngineView, now: UInt64) {
        var replies = ReplyBatch()
        var arrivals: [UInt64] = []
        arrivals.reserveCapacity(batch.count)
        for read in batch {
            guard case .query(let query, let caller) = read.request else { continue }
            do throws(StorageError) {
                replies.append(try outcome(of: query, view, now: now), to: caller)
            } catch .wouldWait where view.state.access == .withoutWaiting {
                runOnDiskLane(read, now: now)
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
    private func outcome(of query: Query, _ view: EngineView, now: UInt64) throws(StorageError) -> ReadOutcome {
        switch query {
        case .pinned(let pin, let range): try pins.answer(pin, range, current: view, now: now)
        case .listing(let query): try listings.page(query, current: view, now: now)
        case .changes(nil, _): .served(.changes(ChangeBatch(through: view.index)), index: view.index)
        case .changes(let index?, let maxBytes):
            .served(.changes(try lanes.changes(after: index, maxBytes: maxBytes)), index: view.index)
        case .get, .range, .stateHash, .decide, .lease, .leases, .tokens:
            .served(try view.execute(query), index: view.index)
        }
    }
}
