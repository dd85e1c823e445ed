import NIOCore
import VikWire

/// Serves the watchers of one event loop. Bound to that loop.
///
/// The ``TailReader`` follows new entries, and the ``FilterIndex`` finds the idle watchers that they wake. The
/// ``HistoryReader`` serves watchers that are behind. Either reads on only after each of its watchers has rendered one
/// part, so nothing piles up, and a slow client just falls behind. All work goes through the ``FeedScheduler``.
final class ChangeFeed {
    private enum Job {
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
        case resumeHistory
    }

    private enum Read {
        case start(Subscription)
        case page(Subscription)
        case tail(after: LogIndex)
        case history(after: LogIndex)
        case previous(Subscription, after: LogIndex)
        /// Whether the node is behind.
        case confirmation
    }

    /// How often the node must confirm that it is not behind, how long confirmation may keep
    /// failing, how long a stream may be silent, and how often to check that a silent client is still connected.
    private static let confirmationInterval: GatewayDuration = .seconds(4)
    private static let maxUnconfirmedTime: GatewayDuration = .seconds(30)
    private static let maxQuietTime: GatewayDuration = .seconds(5)
    private static let presenceInterval: GatewayDuration = .seconds(5)
    /// How often and how long to retry a page that the node rejects, and how long to cache a window.
    private static let retryInterval: GatewayDuration = .milliseconds(300)
    private static let maxRetryTime: GatewayDuration = .seconds(10)
    private static let cacheTime: GatewayDuration = .seconds(10)

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    private let cutoffs: any HistoryCutoffSource
    private var sink: ReplySink<ReadOutcome>?
    private var reads: [UInt64: Read] = [:]
    /// The most recent id given to a read or to an entry of `index`. Both draw from this counter.
    private var lastID: UInt64 = 0
    private var now: GatewayInstant = .start
    private var isClosed = false
    /// The version of the tokens when all watchers were last checked.
    private var tokenVersion: LogIndex = 0

    /// By connection slot.
    private var subscriptions: [Subscription?] = []
    private var pollDeadlines: SlotTimers = SlotTimers()
    private var watcherQuota: Quota<Int>
    private var index = FilterIndex<Subscription>()
    private var memory: WatchMemory
    private var cache: WindowCache

    private var scheduler = FeedScheduler<Job>()
    private var tail = TailReader()
    private var history = HistoryReader<Subscription>()
    private var listings = ListingReader<Subscription>()
    /// The watchers that wait for the previous versions of their changes.
    private var previousValues = ListingReader<Subscription>()
    /// The node's identity, term and applied index as of its last reply.
    private var etcdHeader = EtcdHeader()
    /// When and at which index the node last confirmed that it was not behind, and whether idle watchers are due a
    /// progress line for that.
    private var confirmation = (tick: GatewayInstant.start, index: LogIndex(0), isPending: false, isUnreported: false)

    init(eventLoop: any EventLoop, service: any KeyValueService, _ options: GatewayOptions) {
        self.eventLoop = eventLoop
        self.service = service
        cutoffs = service.cutoffs
        // Leave connections for other requests.
        watcherQuota = Quota(limit: max(1, options.maxConnections / 4 * 3 / options.sharingLoops))
        memory = WatchMemory(limit: options.maxUnsentBytes, maxWatchers: watcherQuota.limit)
        cache = WindowCache(maxBytes: memory.cacheBytes)
    }

    /// Whether the connection at `slot` has a watcher.
    func has(_ slot: Int) -> Bool { slot < subscriptions.count && subscriptions[slot] != nil }

    var usage: FeedUsage {
        FeedUsage(
            watchers: watcherQuota.total, bytes: cache.bytes + memory.unsentBytes,
            items: index.count + scheduler.jobs.count + history.count + listings.count + previousValues.count,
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
        if watcherQuota.total == 0 { confirmation.tick = now }
        guard let displaced = watcherQuota.take(1, for: slot, of: source) else {
            throw .tryAgain(.overloaded, "too many watchers")
        }
        for slot in displaced { subscriptions[slot].map { end($0, .unavailable) } }
        let subscription = Subscription(request, connection, slot: slot, now: now)
        while subscriptions.count <= slot { subscriptions.append(nil) }
        subscriptions[slot] = subscription
        pollDeadlines.set(slot, to: request.wait.map { now + .seconds($0) } ?? .never)
        service.observeWatchers(1)
        serve(subscription)
    }

    /// Removes a watcher whose connection has closed or has received its response.
    func remove(_ slot: Int) {
        guard has(slot), let subscription = subscriptions[slot].take() else { return }
        if case .socket(let bytes) = subscription.wait { memory.unsentBytes -= bytes }
        subscription.wait = .over
        watcherQuota.remove(slot)
        service.observeWatchers(-1)
        // Pending reads keep their own reference to the sink.
        if watcherQuota.total == 0 {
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
    private func serve(_ subscription: Subscription) {
        subscription.wait = .service
        switch subscription.watcher.need(partBytes: memory.partBytes) {
        case .start(let position): read(.changes(after: position, maxBytes: 0), .linearizable, .start(subscription))
        case .page: listings.add(subscription)
        case .changes(let position):
            if subscription.indexID == nil { addToIndex(subscription) }
            if tail.join(at: position), subscription.watcher.isBetweenLines {
                subscription.wait = .changes
            } else if let window = cache.window(after: position, for: subscription.cacheOwner, at: now) {
                enqueue(.changes(subscription, window))
            } else {
                history.add(subscription, at: position)
            }
        }
    }

    private func addToIndex(_ subscription: Subscription) {
        lastID += 1
        subscription.indexID = lastID
        index.insert(subscription, id: lastID, subscription.watcher.request.filter)
        scheduler.work += subscription.watcher.request.filter.ranges.count * FeedCost.indexTerm
    }

    /// Takes a watcher out of its idle state, in which its position is implied.
    private func wake(_ subscription: Subscription) {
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
            (subscription.wait, subscription.activeAt) = (.socket(part.readableBytes), now)
            subscription.connection.send(part, isLast: false)
        case .finish(let part):
            remove(subscription.slot)
            subscription.connection.send(part, isLast: true)
        case .respond(let answer):
            scheduler.work += answer.lines.readableBytes
            subscription.connection.end(.success(answer))
        case .reject(let failure): subscription.connection.end(.failure(failure))
        case .abort:
            remove(subscription.slot)
            subscription.connection.close()
        }
    }

    private func end(_ subscription: Subscription, _ reason: WatchEnd, _ failure: HTTPFailure? = nil) {
        guard !subscription.isOver else { return }
        wake(subscription)
        subscription.watcher.etcdHeader = etcdHeader
        // Scattered, so that the clients do not all arrive at another node at once.
        let pause = 100 + (subscription.slot + now.ticks) &* 1_237 % 1_901
        perform(subscription.watcher.end(reason, pause: pause, failure: failure), for: subscription)
    }

    // MARK: Jobs

    private func enqueue(_ job: Job) { scheduler.jobs.append(job) }

    /// Runs jobs until the budget is used up, and starts the reads that they call for.
    private func run() {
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
            subscription.watcher.etcdHeader = etcdHeader
            perform(subscription.watcher.start(at: position, inCluster: service.status.clusterToken), for: subscription)
        case .page(let subscription, let page, let index):
            listings.endRead()
            if mayServe(subscription) { perform(subscription.watcher.render(page, at: index), for: subscription) }
        case .changes(let subscription, let window): if mayServe(subscription) { render(window, for: subscription) }
        case .progress(let subscription):
            guard subscription.isIdle || subscription.watcher.isPoll, mayServe(subscription) else { return }
            wake(subscription)
            subscription.watcher.etcdHeader = etcdHeader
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
        case .resumeHistory: history.resume()
        }
    }

    private func render(_ window: ChangeWindow, for subscription: Subscription) {
        var comparisons = 0
        defer { scheduler.work += comparisons * FeedCost.comparison }
        // Every watcher is a little behind the log, so it ends only if it has missed a change that concerns it.
        if subscription.watcher.wantsChange(in: window, through: cutoffs.forgotten, comparisons: &comparisons) {
            return end(subscription, .gone)
        }
        if subscription.watcher.needsPrevious(for: window, comparisons: &comparisons) {
            return previousValues.add(subscription)
        }
        subscription.watcher.etcdHeader = etcdHeader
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

    private func isQuiet(_ subscription: Subscription) -> Bool {
        !subscription.watcher.isPoll && !subscription.watcher.isSilent
            && now >= subscription.activeAt + Self.maxQuietTime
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

    // MARK: Reading

    private func read(_ query: Query, _ options: ReadOptions, _ read: Read) {
        let sink =
            self.sink
            ?? ReplySink { [eventLoop, bound = NIOLoopBound(self, eventLoop: eventLoop)] replies in
                eventLoop.execute {
                    for reply in replies { bound.value.receive(reply) }
                    bound.value.run()
                }
            }
        self.sink = sink
        lastID += 1
        reads[lastID] = read
        service.read(query, options, for: Caller(sink, token: lastID))
    }

    /// Stale reads are enough: every node applies the same entries, and each watcher's start was linearizable.
    private func beginReads() {
        if let start = tail.beginRead() {
            let options = ReadOptions(.stale, minIndex: start + 1)
            read(.changes(after: start, maxBytes: memory.windowBytes), options, .tail(after: start))
        }
        if let start = history.beginRead(skipping: \.isOver) {
            read(.changes(after: start, maxBytes: memory.windowBytes), .stale, .history(after: start))
        }
        while let (subscription, query) = listings.beginRead({ [memory] in $0.nextPage(partBytes: memory.partBytes) }) {
            read(.listing(query), .stale, .page(subscription))
        }
        while let (subscription, start) = previousValues.beginRead({ $0.isOver ? nil : $0.watcher.position }) {
            let request = subscription.watcher.request
            let previous = request.etcd?.watches.filter(\.wantsPrevious).map(\.range) ?? []
            let query = Query.changesWithPrevious(
                after: start, request.filter.ranges, previous: previous, maxBytes: memory.windowBytes)
            read(query, .stale, .previous(subscription, after: start))
        }
    }

    private func receive(_ reply: Reply<ReadOutcome>) {
        guard let read = reads.removeValue(forKey: reply.token) else { return }
        var refusal = Refusal.overloaded
        if case .notServed(let reason) = reply.outcome { refusal = reason }
        if case .served(_, let index) = reply.outcome { tail.observe(applied: index) }
        etcdHeader = EtcdHeader(service.status, revision: tail.applied)
        switch (read, reply.outcome) {
        case (.start(let subscription), .served(.changes(let batch), _)):
            enqueue(.start(subscription, at: batch?.through))
        case (.start(let subscription), _):
            enqueue(.end(subscription, .unavailable, .read(refused: refusal, mayBeStale: false)))
        case (.page(let subscription), .served(.listing(let page), let index)):
            enqueue(.page(subscription, page, at: index))
        case (.page(let subscription), _):
            listings.endRead()
            if refusal == .tooManyPins || refusal == .overloaded, now < subscription.activeAt + Self.maxRetryTime {
                listings.retryLater(subscription)
            } else {
                enqueue(
                    .end(subscription, .unavailable, .tryAgain(.notReady, "the node cannot list the state now")))
            }
        case (.tail(let start), .served(.changes(let batch), _)): receiveTail(batch, after: start)
        case (.tail, _):
            // Either nothing has changed for a while, or the node is not serving.
            enqueue(.resumeTail(after: refusal == .behind ? .zero : TailReader.maxPause))
        case (.history(let start), .served(.changes(let batch), _)): receiveHistory(batch, after: start, or: .gone)
        case (.history(let start), _): receiveHistory(nil, after: start, or: .unavailable)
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
            confirmation = (now, batch.through, isPending: false, isUnreported: true)
            reportConfirmation()
        case (.confirmation, _): confirmation.isPending = false
        }
    }

    private func receiveTail(_ batch: ChangeBatch?, after start: LogIndex) {
        switch tail.receive(batch, after: start) {
        case .outdated: enqueue(.resumeTail(after: .zero))
        case .logReplaced:
            // The history reader will tell which watchers cannot continue.
            let idle = subscriptions.compactMap { $0?.isIdle == true ? $0 : nil }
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
    private func receiveHistory(_ batch: ChangeBatch?, after start: LogIndex, or reason: WatchEnd) {
        let window = batch.map { ChangeWindow($0, after: start) }
        if let window { cache.insert(window, at: now) }
        for subscription in history.takeClients(servedBy: window, after: start) {
            enqueue(window.map { .changes(subscription, $0) } ?? .end(subscription, reason, nil))
        }
        enqueue(.resumeHistory)
    }

    // MARK: Time

    /// Every 100 ms.
    func tick() {
        now += .tick
        cache.evict(unusedSince: now - Self.cacheTime)
        if now.isMultiple(of: Self.retryInterval) { listings.retryDeferred() }
        dropEndedWatchers()
        if watcherQuota.total > 0 { checkWatchers() }
        run()
    }

    /// A queue otherwise drops them only as it advances, which it does not while its reads hang.
    private func dropEndedWatchers() {
        guard history.count + listings.count + previousValues.count > 2 * watcherQuota.total else { return }
        history.removeAll(where: \.isOver)
        listings.removeAll(where: \.isOver)
        previousValues.removeAll(where: \.isOver)
    }

    private func checkWatchers() {
        if case let version = service.tokens.version, version != tokenVersion,
            scheduler.jobs.count < subscriptions.count
        {
            tokenVersion = version
            for case let subscription? in subscriptions { enqueue(.checkAccess(subscription)) }
        }
        if now >= confirmation.tick + Self.maxUnconfirmedTime {
            confirmation.tick = now
            for case let subscription? in subscriptions { enqueue(.end(subscription, .unavailable, nil)) }
        }
        for slot in SlotTimers.staggered(subscriptions.count, every: Self.presenceInterval, at: now) {
            if let subscription = subscriptions[slot] { checkPresence(of: subscription) }
        }
        for slot in pollDeadlines.takeExpired(at: now) {
            if let subscription = subscriptions[slot] { enqueue(.progress(subscription)) }
        }
        guard !confirmation.isPending, now >= confirmation.tick + Self.confirmationInterval else { return }
        confirmation.isPending = true
        read(.changes(after: nil, maxBytes: 0), .linearizable, .confirmation)
    }

    /// Without progress lines, no failed write reveals that a client has left.
    private func checkPresence(of subscription: Subscription) {
        guard subscription.watcher.isPoll || subscription.watcher.isSilent else { return }
        if subscription.connection.hasGivenUp {
            enqueue(.end(subscription, .unavailable, .halfClosedWhileWaiting))
        } else if subscription.watcher.isSilent {
            subscription.connection.markAsLongPoll()
        }
    }

    /// Sends a progress line to quiet watchers once the tail reader has reached the confirmed index.
    private func reportConfirmation() {
        guard confirmation.isUnreported, let matched = tail.cursor?.matched, matched >= confirmation.index else {
            return
        }
        confirmation.isUnreported = false
        for case let subscription? in subscriptions where subscription.isIdle && isQuiet(subscription) {
            enqueue(.progress(subscription))
        }
    }
}
