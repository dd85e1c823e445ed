import NIOCore
import VikNetwork
import VikService
import VikWire

/// Runs the reads that several requests of one event loop share. Bound to that loop.
final class SharedReads {
    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    private var folders: FolderQueue
    private var catchUps = CatchUpQueue()
    private var hasStopped: Bool = false

    init(eventLoop: any EventLoop, service: any KeyValueService, maxFolders: Int) {
        self.eventLoop = eventLoop
        self.service = service
        folders = FolderQueue(limit: maxFolders)
    }

    /// - Parameter isAwaited: whether the request with an id is still in progress. Called on the loop.
    func read(
        _ query: FolderQuery, for request: UInt64, of source: SourceAddress, token: TokenID,
        replyingTo sink: ReplySink<FolderOutcome>, isAwaited: @escaping @Sendable (UInt64) -> Bool
    ) {
        if let read = folders.add(request, for: query, token: token, of: source) { begin(read, sink, isAwaited) }
    }

    /// Replies once the node has applied all that is committed now.
    func catchUp(for request: UInt64, replyingTo sink: ReplySink<ReadOutcome>) {
        let startsRead = catchUps.add(request)
        if startsRead { beginCatchUp(sink) }
    }

    func stop() {
        hasStopped = true
    }

    private func begin(
        _ read: FolderQueue.Read, _ sink: ReplySink<FolderOutcome>, _ isAwaited: @escaping @Sendable (UInt64) -> Bool
    ) {
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let scan = FolderScan(query: read.query, token: read.token, service: service, eventLoop: eventLoop) { outcome in
            sink.deliver(read.requests.map { Reply(requestID: $0, outcome: outcome) })
            bound.eventLoop.execute {
                let reads = bound.value
                if let next = reads.folders.finish(read, isAwaited: isAwaited) { reads.begin(next, sink, isAwaited) }
            }
        }
        scan.start()
    }

    private func beginCatchUp(_ sink: ReplySink<ReadOutcome>) {
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let finish = ReplySink<ReadOutcome> { replies in
            bound.eventLoop.execute { bound.value.finishCatchUp(with: replies[0].outcome, sink) }
        }
        service.read(TypedQuery.nothing.query, .linearizable, for: Caller(finish, requestID: 0))
    }

    private func finishCatchUp(with outcome: ReadOutcome, _ sink: ReplySink<ReadOutcome>) {
        let isServed = if case .served = outcome { true } else { false }
        let (requests, startsRead) = catchUps.finish(isServed: isServed)
        sink.deliver(requests.map { Reply(requestID: $0, outcome: outcome) })
        if startsRead, !hasStopped { beginCatchUp(sink) }
    }
}

/// The requests of one event loop that wait for the node to catch up. They share one read at a time, so that a flood of
/// invalid credentials takes no room from other reads.
struct CatchUpQueue {
    /// The ids of the requests that the pending read covers, and of those that came later.
    private var covered: [UInt64] = []
    private var later: [UInt64] = []

    /// - Returns: whether a read must be started.
    mutating func add(_ request: UInt64) -> Bool {
        if covered.isEmpty {
            covered = [request]
            return true
        }
        later.append(request)
        return false
    }

    /// Ends the pending read. If it failed, the later requests fail too, rather than wait for a second timeout.
    ///
    /// - Returns: the requests that have its outcome, and whether another read must be started.
    mutating func finish(isServed: Bool) -> (requests: [UInt64], startsRead: Bool) {
        let requests = isServed ? covered : covered + later
        covered = isServed ? later : []
        later = []
        return (requests, !covered.isEmpty)
    }
}
