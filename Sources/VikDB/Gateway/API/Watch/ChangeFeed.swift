import NIOCore
import VikWire

/// Serves the watchers of one event loop. Bound to that loop.
///
/// Two readers share the log among them. The *tail* reader follows new entries, and wakes the idle watchers that the
/// ``FilterIndex`` finds. The *history* reader serves those that are further behind than the ``WindowCache`` reaches.
/// Either reads on only after each of its watchers has rendered one part, so nothing piles up. A slow client just falls
/// behind.
///
/// All work goes through one queue, which yields to the loop's sockets whenever it has used up its budget.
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
        /// Whether the node is behind.
        case confirmation
    }

    /// Work is counted in estimated nanoseconds, so that a turn does not depend on a clock. A rendered byte costs one.
    private enum Cost {
        static let turn = 1_000_000
        static let job = 100
        static let send = 8_000
        static let comparison = 25
        static let indexTerm = 300
        static let accessCheck = 2_000
    }

    /// The maximum number of pages that the node reads at once, so that other reads get their turn.
    private static let maxPageReads = 4
    /// The tail reader lets entries accumulate: briefly if they match no watcher, or for a time per woken watcher.
    private static let idlePause = TimeAmount.milliseconds(4)
    private static let pausePerWatcher = TimeAmount.microseconds(16)
    private static let pauses = TimeAmount.milliseconds(2)...TimeAmount.milliseconds(50)
    /// In ticks of 100 ms: how often the node must confirm that it is not behind, how long confirmation may keep
    /// failing, how long a stream may be silent, and how often to check that a silent client is still connected.
    private static let confirmationTicks: UInt64 = 40
    private static let maxDoubtTicks: UInt64 = 300
    private static let quietTicks: UInt64 = 50
    private static let presenceTicks: UInt64 = 50
    /// Likewise: how often and how long to retry a page that the node rejects, and how long to cache a window.
    private static let retryTicks: UInt64 = 3
    private static let maxRetryTicks: UInt64 = 100
    private static let cacheTicks: UInt64 = 100

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    private var sink: ReplySink<ReadOutcome>?
    private var reads: [UInt64: Read] = [:]
    /// The last token of a read, or id in the index.
    private var lastID: UInt64 = 0
    private var now: UInt64 = 0
    private var isClosed = false
    /// The version of the tokens when all watchers were last checked.
    private var tokenVersion: LogIndex = 0

    /// By connection slot.
    private var subscriptions: [Subscription?] = []
    private var places: Quota<Int>
    private var index = FilterIndex<Subscription>()
    private var memory: WatchMemory
    private var cache: WindowCache

    private var jobs = CircularBuffer<Job>()
    /// Whether jobs are running, or the next turn is scheduled.
    private var isBusy = false
    /// The work since the feed last yielded to the loop.
    private var work = 0
    private var longestTurn = 0

    /// Where the tail reader continues, and how far idle watchers are known to lack nothing. Nil without watchers.
    private var tail: (position: LogIndex, matched: LogIndex)?
    private var isTailBusy = false
    /// The last entry that the node is known to have applied.
    private var latest: LogIndex = 0
    /// As of the node's last reply.
    private var node = EtcdHeader()
    private var history = (waiting: [(subscription: Subscription, position: LogIndex)](), isBusy: false)
    private var pages = (waiting: CircularBuffer<Subscription>(), deferred: [Subscription](), reading: 0)
    /// When and at which index the node last confirmed that it was not behind, and whether idle watchers are due a
    /// progress line for that.
    private var confirmation = (tick: UInt64(0), index: LogIndex(0), isPending: false, isUnreported: false)

    init(eventLoop: any EventLoop, service: any KeyValueService, _ options: GatewayOptions) {
        self.eventLoop = eventLoop
        self.service = service
        // Leave connections for other requests.
        places = Quota(limit: max(1, options.maxConnections / 4 * 3 / options.sharingLoops))
        memory = WatchMemory(limit: options.maxUnsentBytes, maxWatchers: places.limit)
        cache = WindowCache(maxBytes: memory.cacheBytes)
    }

    /// Whether the connection at `slot` has a watcher.
    func has(_ slot: Int) -> Bool { slot < subscriptions.count && subscriptions[slot] != nil }

    var usage: FeedUsage {
        FeedUsage(
            watchers: places.total, bytes: cache.bytes + memory.unsentBytes,
            items: index.count + jobs.count + history.waiting.count + pages.waiting.count + pages.deferred.count,
            longestTurn: longestTurn)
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
        if places.total == 0 { confirmation.tick = now }
        guard let displaced = places.take(1, for: slot, of: source) else {
            throw .tryAgain(.overloaded, "too many watchers")
        }
        for slot in displaced { subscriptions[slot].map { end($0, .unavailable) } }
        let subscription = Subscription(request, connection, slot: slot, now: now)
        while subscriptions.count <= slot { subscriptions.append(nil) }
        subscriptions[slot] = subscription
        service.observeWatchers(1)
        serve(subscription)
    }

    /// Removes a watcher whose connection has closed or has received its response.
    func remove(_ slot: Int) {
        guard has(slot), let subscription = subscriptions[slot].take() else { return }
        if case .socket(let bytes) = subscription.wait { memory.unsentBytes -= bytes }
        subscription.wait = .over
        places.remove(slot)
        service.observeWatchers(-1)
        // Pending reads keep their own reference to the sink.
        if places.total == 0 { (tail, sink) = (nil, nil) }
        guard let id = subscription.indexID else { return }
        jobs.append(.unindex(id: id, subscription.watcher.request.filter))
        // The caller may be in the middle of serving another connection.
        if !isBusy { scheduleTurn() }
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
        case .page: pages.waiting.append(subscription)
        case .changes(let position):
            if subscription.indexID == nil { addToIndex(subscription) }
            let tail = self.tail ?? (max(position, latest), max(position, latest))
            self.tail = tail
            if position >= tail.position, subscription.watcher.isBetweenLines {
                subscription.wait = .changes
            } else if let window = cache.window(after: position, at: now) {
                jobs.append(.changes(subscription, window))
            } else {
                history.waiting.append((subscription, position))
            }
        }
    }

    private func addToIndex(_ subscription: Subscription) {
        lastID += 1
        subscription.indexID = lastID
        index.insert(subscription, id: lastID, subscription.watcher.request.filter)
        work += subscription.watcher.request.filter.ranges.count * Cost.indexTerm
    }

    /// Takes a watcher out of its idle state, in which its position is implied.
    private func wake(_ subscription: Subscription) {
        guard subscription.isIdle else { return }
        subscription.watcher.skip(through: tail?.matched ?? 0)
        subscription.wait = .service
    }

    private func perform(_ action: Watcher.Action, for subscription: Subscription) {
        if action != .none { work += Cost.send }
        switch action {
        case .none: serve(subscription)
        case .send(let part):
            work += part.readableBytes
            memory.unsentBytes += part.readableBytes
            (subscription.wait, subscription.activeAt) = (.socket(part.readableBytes), now)
            subscription.connection.send(part, isLast: false)
        case .finish(let part):
            remove(subscription.slot)
            subscription.connection.send(part, isLast: true)
        case .respond(let answer):
            work += answer.lines.readableBytes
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
        subscription.watcher.node = node
        // Scattered, so that the clients do not all arrive at another node at once.
        let pause = 100 + Int((UInt64(subscription.slot) + now) &* 1_237 % 1_901)
        perform(subscription.watcher.end(reason, pause: pause, failure: failure), for: subscription)
    }

    // MARK: Jobs

    /// Runs jobs until the budget is used up, and starts the reads that they call for.
    private func run() {
        guard !isBusy else { return }
        isBusy = true
        while work < Cost.turn, let job = jobs.popFirst() {
            work += Cost.job
            run(job)
        }
        (isBusy, longestTurn) = (false, max(longestTurn, work))
        if !jobs.isEmpty { scheduleTurn() }
        readTail()
        readHistory()
        readPages()
        service.handOver()
    }

    private func scheduleTurn() {
        isBusy = true
        // The loop polls its sockets only when no task is due.
        eventLoop.assumeIsolated().scheduleTask(in: .microseconds(50)) { [self] in
            (isBusy, work) = (false, 0)
            run()
        }
    }

    private func run(_ job: Job) {
        switch job {
        case .start(let subscription, let position):
            guard mayServe(subscription) else { return }
            subscription.hasStarted = true
            subscription.watcher.node = node
            perform(subscription.watcher.start(at: position, inCluster: service.status.clusterToken), for: subscription)
        case .page(let subscription, let page, let index):
            pages.reading -= 1
            if mayServe(subscription) { perform(subscription.watcher.render(page, at: index), for: subscription) }
        case .changes(let subscription, let window):
            guard mayServe(subscription) else { return }
            var comparisons = 0
            subscription.watcher.node = node
            var action = subscription.watcher.render(window, partBytes: memory.partBytes, comparisons: &comparisons)
            work += comparisons * Cost.comparison
            // The watcher may have to pass a long stretch of the log without a match.
            if action == .none, isQuiet(subscription), window.through <= confirmation.index {
                action = subscription.watcher.reportProgress()
            }
            perform(action, for: subscription)
        case .progress(let subscription):
            guard subscription.isIdle || subscription.watcher.isPoll, mayServe(subscription) else { return }
            wake(subscription)
            subscription.watcher.node = node
            perform(subscription.watcher.reportProgress(), for: subscription)
        case .end(let subscription, let reason, let failure): end(subscription, reason, failure)
        case .checkAccess(let subscription):
            work += Cost.accessCheck + subscription.watcher.request.filter.ranges.count * Cost.indexTerm
            if subscription.hasStarted { _ = mayServe(subscription) }
        case .unindex(let id, let filter):
            index.remove(id: id, filter)
            work += filter.ranges.count * Cost.indexTerm
        case .match(let window, let first, let woken): match(window, from: first, woken: woken)
        case .resumeTail(let pause) where pause < Self.pauses.lowerBound: isTailBusy = false
        case .resumeTail(let pause):
            eventLoop.assumeIsolated().scheduleTask(in: min(pause, Self.pauses.upperBound)) { [self] in
                isTailBusy = false
                run()
            }
        case .resumeHistory: history.isBusy = false
        }
    }

    /// Ends the watch if its token no longer allows it. The tokens are never older than what is about to be sent.
    private func mayServe(_ subscription: Subscription) -> Bool {
        guard !subscription.isOver else { return false }
        guard let failure = subscription.connection.accessFailure() else { return true }
        end(subscription, .forbidden, failure)
        return false
    }

    private func isQuiet(_ subscription: Subscription) -> Bool {
        !subscription.watcher.isPoll && !subscription.watcher.isSilent && now >= subscription.activeAt + Self.quietTicks
    }

    /// Wakes the idle watchers that may want one of the window's changes.
    private func match(_ window: ChangeWindow, from first: Int, woken: Int) {
        var woken = woken
        for position in first..<window.changes.count {
            guard work < Cost.turn else { return jobs.prepend(.match(window, from: position, woken: woken)) }
            let key = window.changes[position].key
            let steps = key.withUnsafeReadableBytes { key in
                index.visit(matching: key) { subscription in
                    guard subscription.isIdle else { return }
                    wake(subscription)
                    jobs.append(.changes(subscription, window))
                    woken += 1
                }
            }
            work += key.readableBytes + steps * Cost.comparison
        }
        if tail?.position == window.through { tail?.matched = window.through }
        let pause = woken == 0 ? Self.idlePause : Self.pausePerWatcher * woken
        jobs.append(.resumeTail(after: window.through < latest ? .zero : pause))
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

    /// Stale reads are enough here and below: every node applies the same entries, and each watcher's start was
    /// linearizable.
    private func readTail() {
        guard !isTailBusy, let position = tail?.position else { return }
        isTailBusy = true
        let options = ReadOptions(.stale, minIndex: position + 1)
        read(.changes(after: position, maxBytes: memory.windowBytes), options, .tail(after: position))
    }

    private func readHistory() {
        guard !history.isBusy, !history.waiting.isEmpty else { return }
        history.waiting.removeAll { $0.subscription.isOver }
        guard let position = history.waiting.first?.position else { return }
        history.isBusy = true
        read(.changes(after: position, maxBytes: memory.windowBytes), .stale, .history(after: position))
    }

    private func readPages() {
        while pages.reading < Self.maxPageReads, let subscription = pages.waiting.popFirst() {
            guard !subscription.isOver, case .page(let query) = subscription.watcher.need(partBytes: memory.partBytes)
            else { continue }
            pages.reading += 1
            read(.listing(query), .stale, .page(subscription))
        }
    }

    private func receive(_ reply: Reply<ReadOutcome>) {
        guard let read = reads.removeValue(forKey: reply.token) else { return }
        var refusal = Refusal.overloaded
        if case .notServed(let reason) = reply.outcome { refusal = reason }
        if case .served(_, let index) = reply.outcome { latest = max(latest, index) }
        node = EtcdHeader(service.status, revision: latest)
        switch (read, reply.outcome) {
        case (.start(let subscription), .served(.changes(let batch), _)):
            jobs.append(.start(subscription, at: batch?.through))
        case (.start(let subscription), _):
            jobs.append(.end(subscription, .unavailable, .read(refused: refusal, mayBeStale: false)))
        case (.page(let subscription), .served(.listing(let page), let index)):
            jobs.append(.page(subscription, page, at: index))
        case (.page(let subscription), _):
            pages.reading -= 1
            if refusal == .tooManyPins || refusal == .overloaded, now < subscription.activeAt + Self.maxRetryTicks {
                pages.deferred.append(subscription)
            } else {
                jobs.append(
                    .end(subscription, .unavailable, .tryAgain(.notReady, "the node cannot list the state now")))
            }
        case (.tail(let start), .served(.changes(let batch), _)): receiveTail(batch, after: start)
        case (.tail, _):
            // Either nothing has changed for a while, or the node is not serving.
            jobs.append(.resumeTail(after: refusal == .behind ? .zero : Self.pauses.upperBound))
        case (.history(let start), .served(.changes(let batch), _)): receiveHistory(batch, after: start, or: .gone)
        case (.history(let start), _): receiveHistory(nil, after: start, or: .unavailable)
        case (.confirmation, .served(.changes(let batch?), _)):
            confirmation = (now, batch.through, isPending: false, isUnreported: true)
            reportConfirmation()
        case (.confirmation, _): confirmation.isPending = false
        }
    }

    private func receiveTail(_ batch: ChangeBatch?, after start: LogIndex) {
        // All watchers may have left, and others joined, since the read was issued.
        guard let position = tail?.position, batch.map({ $0.through > position }) ?? (start == position) else {
            return jobs.append(.resumeTail(after: .zero))
        }
        guard let batch else {
            // A snapshot has replaced the log. The history reader will tell which watchers cannot continue.
            let idle = subscriptions.compactMap { $0?.isIdle == true ? $0 : nil }
            for subscription in idle { wake(subscription) }
            tail = (latest, latest)
            for subscription in idle { serve(subscription) }
            return jobs.append(.resumeTail(after: Self.idlePause))
        }
        let window = ChangeWindow(batch, after: start)
        cache.insert(window, at: now)
        tail?.position = window.through
        index.beginRound()
        jobs.append(.match(window, from: 0, woken: 0))
    }

    /// - Parameter reason: why the watchers at `start` end if there is no batch.
    private func receiveHistory(_ batch: ChangeBatch?, after start: LogIndex, or reason: WatchEnd) {
        let window = batch.map { ChangeWindow($0, after: start) }
        if let window { cache.insert(window, at: now) }
        history.waiting.removeAll { subscription, position in
            guard position == start || window?.continues(position) == true else { return false }
            jobs.append(window.map { .changes(subscription, $0) } ?? .end(subscription, reason, nil))
            return true
        }
        jobs.append(.resumeHistory)
    }

    // MARK: Time

    /// Every 100 ms.
    func tick() {
        now += 1
        cache.evict(unusedSince: now - min(now, Self.cacheTicks))
        if now % Self.retryTicks == 0 {
            pages.waiting.append(contentsOf: pages.deferred)
            pages.deferred = []
        }
        if places.total > 0 { checkWatchers() }
        run()
    }

    private func checkWatchers() {
        if case let version = service.tokens.version, version != tokenVersion, jobs.count < subscriptions.count {
            tokenVersion = version
            for case let subscription? in subscriptions { jobs.append(.checkAccess(subscription)) }
        }
        let isInDoubt = now >= confirmation.tick + Self.maxDoubtTicks
        for case let subscription? in subscriptions
        where isInDoubt || subscription.deadline < .max || subscription.watcher.isSilent {
            let isChecked = (now + UInt64(subscription.slot)) % Self.presenceTicks == 0
            if isInDoubt || isChecked && subscription.connection.hasGivenUp {
                jobs.append(.end(subscription, .unavailable, nil))
            } else if now >= subscription.deadline {
                subscription.deadline = .max
                jobs.append(.progress(subscription))
            } else if isChecked, subscription.watcher.isSilent {
                subscription.connection.waitsForOthers()
            }
        }
        if isInDoubt { confirmation.tick = now }
        guard !confirmation.isPending, now >= confirmation.tick + Self.confirmationTicks else { return }
        confirmation.isPending = true
        read(.changes(after: nil, maxBytes: 0), .linearizable, .confirmation)
    }

    /// Sends a progress line to quiet watchers once the tail reader has reached the confirmed index.
    private func reportConfirmation() {
        guard confirmation.isUnreported, let tail, tail.matched >= confirmation.index else { return }
        confirmation.isUnreported = false
        for case let subscription? in subscriptions where subscription.isIdle && isQuiet(subscription) {
            jobs.append(.progress(subscription))
        }
    }
}
