import NIOCore
import VikPlatform
import VikService
import VikWire

/// Sends the feed's reads to the node, and turns the replies into jobs.
extension ChangeFeed {
    /// How long to retry a page that the node rejects.
    private static let maxRetryTime: GatewayDuration = .seconds(10)

    func read(_ query: Query, _ options: ReadOptions, _ read: Read) {
        let sink = self.sink ?? makeSink()
        self.sink = sink
        lastID += 1
        reads[lastID] = read
        service.read(query, options, for: Caller(sink, requestID: lastID))
    }

    /// Returns a sink that handles the node's replies on this feed's loop.
    private func makeSink() -> ReplySink<ReadOutcome> {
        ReplySink { [eventLoop, bound = NIOLoopBound(self, eventLoop: eventLoop)] replies in
            eventLoop.execute {
                for reply in replies { bound.value.receive(reply) }
                bound.value.run()
            }
        }
    }

    /// Starts the reads that watchers are waiting for.
    ///
    /// Stale reads are enough: every node applies the same entries, and each watcher's start was linearizable.
    func beginReads() {
        if let start = tail.beginRead() {
            let options = ReadOptions(.stale, minIndex: start + 1)
            read(.changes(after: start, maxBytes: memory.windowBytes), options, .tail(after: start))
        }
        if let start = catchUps.beginRead(skipping: \.isOver) {
            read(.changes(after: start, maxBytes: memory.windowBytes), .stale, .catchUp(after: start))
        }
        while let (subscription, query) = listings.beginRead({ [memory] in $0.nextPage(partBytes: memory.partBytes) }) {
            read(.listing(query), .stale, .page(subscription))
        }
        while let (subscription, start) = previousValues.beginRead({ $0.isOver ? nil : $0.watcher.position }) {
            let request = subscription.watcher.request
            let previous = request.dialect?.rangesWithPrevious ?? []
            let query = Query.changesWithPrevious(
                after: start, request.filter.ranges, previous: previous, maxBytes: memory.windowBytes)
            read(query, .stale, .previous(subscription, after: start))
        }
    }

    private func receive(_ reply: Reply<ReadOutcome>) {
        guard let read = reads.removeValue(forKey: reply.requestID) else { return }
        var rejection = Rejection.overloaded
        if case .notServed(let reason) = reply.outcome { rejection = reason }
        if case .served(_, let index) = reply.outcome { tail.observe(applied: index) }
        node = ServingNode(service.status, applied: tail.applied)
        switch (read, reply.outcome) {
        case (.start(let subscription), .served(.changes(let batch), _)):
            enqueue(.start(subscription, at: batch?.through))
        case (.start(let subscription), _) where !subscription.watcher.needsMajority && !service.status.endsWatches:
            heldStarts.append(subscription)
        case (.start(let subscription), _):
            enqueue(.end(subscription, .unavailable, .read(rejected: rejection, mayBeStale: false)))
        case (.page(let subscription), .served(.listing(let page), let index)):
            enqueue(.page(subscription, page, at: index))
        case (.page(let subscription), _):
            listings.endRead()
            let isTransient = rejection == .tooManyPins || rejection == .overloaded
            if isTransient, now < subscription.activeAt + Self.maxRetryTime {
                listings.retryLater(subscription)
            } else {
                enqueue(
                    .end(subscription, .unavailable, .tryAgain(.notReady, "the node cannot list the state now")))
            }
        case (.tail(let start), .served(.changes(let batch), _)): receiveTail(batch, after: start)
        case (.tail(let start), .notServed(.unreadable)):
            // The tail moves on. Watchers that need the entry are left to the catch-up reader, which ends them.
            tail.observe(applied: start + 1)
            receiveTail(nil, after: start)
        case (.tail, _):
            // Either nothing has changed for a while, or the node is not serving.
            enqueue(.resumeTail(after: rejection == .behind ? .zero : TailReader.maxPause))
        case (.catchUp(let start), .served(.changes(let batch), _)): receiveCatchUp(batch, after: start, or: .gone)
        case (.catchUp(let start), _): receiveCatchUp(nil, after: start, or: .unavailable)
        case (.previous(let subscription, let start), let outcome):
            previousValues.endRead()
            guard case .served(.changes(let batch), _) = outcome else {
                return enqueue(.end(subscription, .unavailable, nil))
            }
            guard let batch else { return enqueue(.end(subscription, .gone, nil)) }
            let window = ChangeWindow(batch, after: start, hasPrevious: true)
            cache.insert(window, for: subscription.indexID, at: now)
            enqueue(.changes(subscription, window))
        case (.confirmation, .served(.changes(let batch?), _)):
            confirmation.confirm(through: batch.through, at: now)
            reportConfirmation()
        case (.confirmation, _): confirmation.fail()
        }
    }

    private func receiveTail(_ batch: ChangeBatch?, after start: LogIndex) {
        switch tail.receive(batch, after: start) {
        case .outdated: enqueue(.resumeTail(after: .zero))
        case .entriesMissing:
            // The catch-up reader will tell which watchers cannot continue.
            let idle = subscriptions.compactMap(\.self).filter(\.isIdle)
            for subscription in idle { wake(subscription) }
            tail.skipToApplied()
            for subscription in idle { serve(subscription) }
            enqueue(.resumeTail(after: TailReader.idlePause))
        case .changes(let window):
            cache.insert(window, at: now)
            index.beginRound()
            enqueue(.match(window, from: 0, woken: 0))
        }
    }

    /// - Parameter reason: why the watchers at `start` end if there is no batch.
    private func receiveCatchUp(_ batch: ChangeBatch?, after start: LogIndex, or reason: WatchEnd) {
        let window = batch.map { ChangeWindow($0, after: start) }
        if let window { cache.insert(window, at: now) }
        for subscription in catchUps.takeClients(servedBy: window, after: start) {
            if let window { enqueue(.changes(subscription, window)) } else { enqueue(.end(subscription, reason, nil)) }
        }
        enqueue(.resumeCatchUp)
    }
}
