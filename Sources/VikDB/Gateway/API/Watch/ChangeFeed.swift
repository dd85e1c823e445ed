import NIOCore
import VikNetwork
import VikPlatform
import VikService
import VikWire

/// Serves the watchers of one event loop. Bound to that loop.
///
/// The ``TailReader`` follows new entries, and the ``FilterIndex`` finds the idle watchers that they wake. The
/// ``CatchUpReader`` serves watchers that are behind. Either reads on only after each of its watchers has rendered one
/// part, so nothing piles up, and a slow client just falls behind. All work goes through the ``FeedScheduler``.
///
/// This file serves the watchers. Two extensions feed it with jobs, from the node's replies and from the clock. Nothing
/// else may touch the stored properties.
final class ChangeFeed {
    enum Job {
        case start(Subscription, at: LogIndex?)
        case page(Subscription, ListingPage, at: LogIndex)
        case changes(Subscription, ChangeWindow)
        case progress(Subscription)
        case end(Subscription, WatchEnd, HTTPFailure?)
        case checkAccess(Subscription)
        case unindex(id: UInt64, WatchFilter)
        /// Wake the watchers of a window's changes, from this position on.
        case match(ChangeWindow, from: Int, woken: Int)
        /// The reader's watchers have had their turn.
        case resumeTail(after: TimeAmount)
        case resumeCatchUp
    }

    enum Read {
        case start(Subscription)
        case page(Subscription)
        case tail(after: LogIndex)
        case catchUp(after: LogIndex)
        case previous(Subscription, after: LogIndex)
        /// Whether the node is behind.
        case confirmation
    }

    /// The bounds, in milliseconds, of the time that a client is told to wait before it reconnects.
    private static let minReconnectPause: Int = 100
    private static let maxReconnectPause: Int = 2_000
    /// A prime, which spreads neighbouring slots over that whole range.
    private static let reconnectStride: Int = 1_237

    let eventLoop: any EventLoop
    let service: any KeyValueService
    private let budget: WatcherBudget
    private let cutoffs: any HistoryCutoffSource
    var sink: ReplySink<ReadOutcome>?
    var reads: [UInt64: Read] = [:]
    /// The most recent id given to a read or to an entry of `index`. Both draw from this counter.
    var lastID: UInt64 = 0
    var now: GatewayInstant = .start
    private var isClosed = false
    /// The version of the tokens when all watchers were last checked.
    var checkedGeneration: Authenticator.Generation
    let authenticator: Authenticator

    /// By connection slot.
    var subscriptions: [Subscription?] = []
    var pollDeadlines = SlotTimers()
    private(set) var watcherCount: Int = 0
    var index = FilterIndex<Subscription>()
    var memory: WatchMemory
    var cache: WindowCache

    var scheduler = FeedScheduler<Job>()
    var tail = TailReader()
    var catchUps = CatchUpReader<Subscription>()
    var listings = ListingReader<Subscription>()
    /// The watchers that wait for the previous versions of their changes.
    var previousValues = ListingReader<Subscription>()
    /// The watchers that could not start, and outlast an outage.
    var heldStarts: [Subscription] = []
    /// As of its last reply.
    var node = ServingNode()
    var confirmation = FeedConfirmation()

    init(
        eventLoop: any EventLoop, service: any KeyValueService, authenticator: Authenticator, budget: WatcherBudget,
        _ options: GatewayOptions
    ) {
        self.authenticator = authenticator
        checkedGeneration = authenticator.refresh()
        self.eventLoop = eventLoop
        self.service = service
        cutoffs = service.cutoffs
        self.budget = budget
        // All of the node's watchers may be on this loop.
        memory = WatchMemory(limit: options.maxUnsentBytes, maxWatchers: budget.maxWatchers)
        cache = WindowCache(maxBytes: memory.cacheBytes)
    }

    /// Whether the connection at `slot` has a watcher.
    func has(_ slot: Int) -> Bool { slot < subscriptions.count && subscriptions[slot] != nil }

    var usage: FeedUsage {
        FeedUsage(
            watchers: watcherCount, bytes: cache.bytes + memory.unsentBytes,
            items: index.count + scheduler.jobs.count + catchUps.count + listings.count + previousValues.count
                + heldStarts.count,
            longestTurn: scheduler.longestTurn)
    }

    // MARK: Clients

    /// - Parameters:
    ///   - slot: the connection's slot.
    ///   - source: the client's address.
    /// - Throws: a 429 if the address has too many watchers.
    func add(
        _ request: WatchRequest, for connection: any WatcherConnection, slot: Int, of source: SourceAddress
    ) throws(HTTPFailure) {
        guard !isClosed else { throw .tryAgain(.notReady, "the node is stopping") }
        let seat = Seat(of: source) { [feed = NIOLoopBound(self, eventLoop: eventLoop)] seat in
            feed.eventLoop.execute { feed.value.evict(seat, slot: slot) }
        }
        guard budget.take(seat, filterBytes: request.filter.bytes) else {
            throw .tryAgain(.overloaded, "too many watchers")
        }
        if watcherCount == 0 { confirmation.restartTimeout(at: now) }
        watcherCount += 1
        let subscription = Subscription(request, connection, slot: slot, seat: seat, now: now)
        while subscriptions.count <= slot { subscriptions.append(nil) }
        subscriptions[slot] = subscription
        pollDeadlines.set(slot, to: request.wait.map { now + $0 } ?? .never)
        confirmation.shortenInterval(to: request.progress.confirmationInterval)
        service.gatewayMetrics.observeWatchers(1)
        serve(subscription)
    }

    /// Ends a watch whose place another client has taken, unless it has ended meanwhile.
    private func evict(_ seat: Seat, slot: Int) {
        guard let subscription = subscriptions[slot], subscription.seat == seat else { return }
        end(subscription, .unavailable)
    }

    /// Removes a watcher whose connection has closed or has received its response.
    func remove(_ slot: Int) {
        guard has(slot), let subscription = subscriptions[slot].take() else { return }
        if case .socket(let bytes) = subscription.wait { memory.unsentBytes -= bytes }
        subscription.wait = .over
        budget.release(subscription.seat)
        watcherCount -= 1
        service.gatewayMetrics.observeWatchers(-1)
        // Pending reads keep their own reference to the sink.
        if watcherCount == 0 {
            tail.stop()
            sink = nil
        }
        guard let id = subscription.indexID else { return }
        enqueue(.unindex(id: id, subscription.watcher.request.filter))
        // The caller may be in the middle of serving another connection.
        if scheduler.claim() { scheduleTurn() }
    }

    /// Called when the kernel has taken the part sent to this watcher.
    func partWasSent(_ slot: Int) {
        guard has(slot), let subscription = subscriptions[slot], case .socket(let bytes) = subscription.wait else {
            return
        }
        memory.unsentBytes -= bytes
        serve(subscription)
        run()
    }

    /// Ends all watches at shutdown.
    func close() {
        isClosed = true
        for case let subscription? in subscriptions { end(subscription, .closing) }
    }

    /// Gets a watcher what it needs next.
    func serve(_ subscription: Subscription) {
        subscription.wait = .service
        switch subscription.watcher.need(partBytes: memory.partBytes) {
        case .start(let position): read(.changes(after: position, maxBytes: 0), .linearizable, .start(subscription))
        case .page: listings.add(subscription)
        case .changes(let position):
            if subscription.indexID == nil { addToIndex(subscription) }
            let isAtTail = tail.join(at: position)
            if isAtTail, subscription.watcher.isBetweenLines {
                subscription.wait = .changes
            } else if let window = cache.window(after: position, for: subscription.cacheOwner, at: now) {
                enqueue(.changes(subscription, window))
            } else {
                catchUps.add(subscription, at: position)
            }
        }
    }

    private func addToIndex(_ subscription: Subscription) {
        lastID += 1
        subscription.indexID = lastID
        index.insert(subscription, id: lastID, subscription.watcher.request.filter)
        scheduler.work += subscription.watcher.request.filter.ranges.count * FeedCost.indexTerm
    }

    /// Takes a watcher out of its idle state. An idle watcher's own position is not updated: it has seen every entry
    /// that the tail reader has matched.
    func wake(_ subscription: Subscription) {
        guard subscription.isIdle else { return }
        subscription.watcher.skip(through: tail.cursor?.matched ?? 0)
        subscription.wait = .service
    }

    private func perform(_ action: Watcher.Action, for subscription: Subscription) {
        if action != .none { scheduler.work += FeedCost.send }
        switch action {
        case .none: serve(subscription)
        case .send(let part):
            scheduler.work += part.readableBytes
            memory.unsentBytes += part.readableBytes
            subscription.wait = .socket(part.readableBytes)
            subscription.activeAt = now
            subscription.connection.send(part, isLast: false)
        case .finish(let part):
            remove(subscription.slot)
            subscription.connection.send(part, isLast: true)
        case .respond(let result):
            scheduler.work += result.lines.readableBytes
            subscription.connection.end(.success(result))
        case .reject(let failure): subscription.connection.end(.failure(failure))
        case .abort:
            remove(subscription.slot)
            subscription.connection.close()
        }
    }

    private func end(_ subscription: Subscription, _ reason: WatchEnd, _ failure: HTTPFailure? = nil) {
        guard !subscription.isOver else { return }
        wake(subscription)
        subscription.watcher.update(node)
        // The pauses are scattered, so that the clients do not all arrive at another node at once.
        let choices = Self.maxReconnectPause - Self.minReconnectPause + 1
        let scatter = (subscription.slot + now.ticks) &* Self.reconnectStride
        let pause = Self.minReconnectPause + scatter % choices
        perform(subscription.watcher.end(reason, pause: pause, failure: failure), for: subscription)
    }

    // MARK: Jobs

    func enqueue(_ job: Job) { scheduler.jobs.append(job) }

    /// Runs jobs until the budget is used up, and starts the reads that they call for.
    func run() {
        guard scheduler.claim() else { return }
        while let job = scheduler.nextJob() { run(job) }
        if scheduler.release() { scheduleTurn() }
        beginReads()
        service.flush()
    }

    private func scheduleTurn() {
        // The loop polls its sockets only when no task is due.
        eventLoop.assumeIsolated().scheduleTask(in: .microseconds(50)) { [self] in
            scheduler.beginTurn()
            run()
        }
    }

    private func run(_ job: Job) {
        switch job {
        case .start(let subscription, let position):
            guard mayServe(subscription) else { return }
            subscription.hasStarted = true
            subscription.watcher.update(node)
            perform(
                subscription.watcher.start(
                    at: position, inCluster: service.status.clusterFingerprint,
                    oldest: subscription.connection.oldestState),
                for: subscription)
        case .page(let subscription, let page, let index):
            listings.endRead()
            if mayServe(subscription) { perform(subscription.watcher.render(page, at: index), for: subscription) }
        case .changes(let subscription, let window): if mayServe(subscription) { render(window, for: subscription) }
        case .progress(let subscription):
            guard subscription.isIdle || subscription.watcher.isPoll, mayServe(subscription) else { return }
            wake(subscription)
            subscription.watcher.update(node)
            perform(subscription.watcher.reportProgress(), for: subscription)
        case .end(let subscription, let reason, let failure): end(subscription, reason, failure)
        case .checkAccess(let subscription):
            scheduler.work +=
                FeedCost.accessCheck + subscription.watcher.request.filter.ranges.count * FeedCost.indexTerm
            if subscription.hasStarted { _ = mayServe(subscription) }
        case .unindex(let id, let filter):
            index.remove(id: id, filter)
            scheduler.work += filter.ranges.count * FeedCost.indexTerm
        case .match(let window, let first, let woken): match(window, from: first, woken: woken)
        case .resumeTail(.zero): tail.resume()
        case .resumeTail(let pause):
            eventLoop.assumeIsolated().scheduleTask(in: pause) { [self] in
                tail.resume()
                run()
            }
        case .resumeCatchUp: catchUps.resume()
        }
    }

    private func render(_ window: ChangeWindow, for subscription: Subscription) {
        var comparisons = 0
        defer { scheduler.work += comparisons * FeedCost.comparison }
        // Entries up to `forgotten` must not be sent. Every watcher is a little behind the log, so only one that wants
        // a change among them is ended.
        if subscription.watcher.wantsChange(in: window, through: cutoffs.forgotten, comparisons: &comparisons) {
            return end(subscription, .gone)
        }
        if subscription.watcher.needsPrevious(for: window, comparisons: &comparisons) {
            return previousValues.add(subscription)
        }
        subscription.watcher.update(node)
        var action = subscription.watcher.render(window, partBytes: memory.partBytes, comparisons: &comparisons)
        // The watcher may have to pass a long stretch of the log without a match.
        if action == .none, isQuiet(subscription), window.through <= confirmation.index {
            action = subscription.watcher.reportProgress()
        }
        perform(action, for: subscription)
    }

    /// Ends the watch if its token no longer allows it. The node publishes a token change before any later
    /// entry can be read, so no change that follows a revocation is sent.
    private func mayServe(_ subscription: Subscription) -> Bool {
        guard !subscription.isOver else { return false }
        guard let failure = subscription.connection.accessFailure() else { return true }
        end(subscription, .forbidden, failure)
        return false
    }

    /// Whether the watcher's stream has sent nothing for so long that it is due a progress line.
    func isQuiet(_ subscription: Subscription) -> Bool {
        guard !subscription.watcher.isPoll, !subscription.watcher.isSilent else { return false }
        return now >= subscription.activeAt + subscription.watcher.request.progress.quietTime
    }

    /// Wakes the idle watchers that may want one of the window's changes.
    private func match(_ window: ChangeWindow, from first: Int, woken: Int) {
        var woken = woken
        for position in first..<window.changes.count {
            guard scheduler.hasBudget else {
                return scheduler.jobs.prepend(.match(window, from: position, woken: woken))
            }
            let key = window.changes[position].key
            let steps = key.withUnsafeReadableBytes { key in
                index.visit(matching: key) { subscription in
                    guard subscription.isIdle else { return }
                    wake(subscription)
                    enqueue(.changes(subscription, window))
                    woken += 1
                }
            }
            scheduler.work += key.readableBytes + steps * FeedCost.comparison
        }
        enqueue(.resumeTail(after: tail.didMatch(through: window.through, woken: woken)))
        reportConfirmation()
    }
}
