import NIOCore
import VikWire

/// Delivers changes to the watchers on one event loop. Bound to that loop.
///
/// Watchers that are up to date share one reader, which asks the node for the entries after its position; the node
/// replies as soon as there are any. A slow or resuming watcher reads the log from its own position until it has caught
/// up. A slow client therefore delays no other, and no queue grows.
final class ChangeFeed {
    private enum Purpose {
        /// New entries for all watchers that are up to date.
        case news
        /// Whether the node is behind.
        case confirmation
        /// Whether the node has a watcher's starting position.
        case beginning(Watcher)
        /// A read for a single watcher.
        case own(Watcher)
    }

    private static let newsBytes = 1 << 20
    private static let ownBytes = 256 << 10
    /// The maximum number of concurrent reads for single watchers.
    private static let maxReaders = 8
    /// The longest batching delay while the loop has a lot to write.
    private static let maxPause = TimeAmount.milliseconds(50)
    /// The batching delay while changes match no watcher on this loop.
    private static let idlePause = TimeAmount.milliseconds(4)
    /// In ticks of 100 ms: how often the node must confirm that it is not behind, how long confirmation may keep
    /// failing, how long a stream may be silent, and how often to check that a silent client is still connected.
    private static let confirmationTicks: UInt64 = 40
    private static let maxDoubtTicks: UInt64 = 300
    private static let quietTicks: UInt64 = 50
    private static let presenceTicks: UInt64 = 50

    private let eventLoop: any EventLoop
    private let service: any KeyValueService
    private let limits: GatewayLimits
    private var sink: FeedSink?
    private var now: UInt64 = 0
    private var isClosed = false

    /// Keyed by connection slot.
    private var watchers: [Int: Watcher] = [:]
    /// Long polls: watchers that expect a single response by a deadline.
    private var polls: [Int: Watcher] = [:]
    private var places: Quota<Int>
    private var index = FilterIndex()
    /// Pending requests to the node, by token.
    private var asked: [UInt64: Purpose] = [:]
    private var lastToken: UInt64 = 0

    /// The shared reader's position; nil if no watcher follows it.
    private var position: LogIndex?
    /// Whether new entries are being read, delivered or batched.
    private var isReadingNews = false
    /// The position at which the pending read of new entries starts.
    private var newsStart: LogIndex = 0
    /// A batch that arrived while earlier lines were still unsent.
    private var heldNews: ChangeBatch??
    /// The last entry that the node is known to have applied.
    private var latest: LogIndex = 0
    /// Watchers that are ahead of the shared reader.
    private var ahead: [Watcher] = []
    /// Watchers queued for a read of their own.
    private var waiting = CircularBuffer<Watcher>()
    private var readers = 0
    /// Lines deferred to a later turn.
    private var outbox = CircularBuffer<(watcher: Watcher, lines: ByteBuffer)>()
    private var isOutboxDue = false
    private static let maxSends = 128

    private var isConfirming = false
    private var confirmedAt: UInt64 = 0
    /// The index at which the node last confirmed that it was not behind.
    private var confirmed: LogIndex = 0
    /// Whether idle watchers are due a progress line.
    private var owesProgress = false

    init(eventLoop: any EventLoop, service: any KeyValueService, _ options: GatewayOptions) {
        self.eventLoop = eventLoop
        self.service = service
        limits = options.limits
        // Leave connections for other requests.
        places = Quota(limit: max(1, options.maxConnections / 4 * 3))
    }

    /// Whether the connection at `slot` has a watcher.
    func has(_ slot: Int) -> Bool { watchers[slot] != nil }

    // MARK: Clients

    /// - Parameters:
    ///   - slot: the connection's slot.
    ///   - source: the client's address.
    /// - Throws: a 410 if the request resumes from another cluster's position, a 429 if its address has too many
    ///   watchers.
    func add(
        _ request: WatchRequest, for connection: any WatcherConnection, slot: Int, of source: SourceAddress
    ) throws(HTTPFailure) {
        guard !isClosed else { throw .tryAgain(.notReady, "the node is stopping") }
        let cluster = service.status.clusterToken
        // A node that has not joined yet does not know its cluster.
        let isElsewhere = cluster != 0 && request.cluster ?? cluster != cluster
        guard !isElsewhere || request.wantsState else { throw .changesGone }
        guard let displaced = places.take(1, for: slot, of: source) else {
            throw .tryAgain(.overloaded, "too many watchers")
        }
        for slot in displaced { watchers[slot].map { end($0, .unavailable) } }

        let watcher = Watcher(request, connection, slot: slot)
        if watchers.isEmpty { confirmedAt = now }
        watchers[slot] = watcher
        service.observeWatchers(1)
        if let wait = request.wait {
            watcher.deadline = now + UInt64(wait) * 10
            polls[slot] = watcher
        }
        if request.wantsState, request.since == nil || isElsewhere { return list(watcher) }
        // One entry is enough to check that the position exists.
        ask(.changes(after: request.since, maxBytes: 1), .linearizable, .beginning(watcher))
    }

    /// Removes a watcher whose connection has closed or has received its response.
    func remove(_ slot: Int) {
        guard let watcher = watchers.removeValue(forKey: slot) else { return }
        watcher.isOver = true
        polls[slot] = nil
        places.remove(slot)
        index.remove(watcher)
        service.observeWatchers(-1)
        // Pending requests keep their own reference to the sink.
        if watchers.isEmpty { (position, sink) = (nil, nil) }
    }

    /// Called when the kernel has accepted the lines sent to this watcher.
    func isReady(_ slot: Int) {
        guard let watcher = watchers[slot] else { return }
        watcher.isTaking = false
        switch watcher.stage {
        case .beginning: break
        case .listing: list(watcher)
        case .following: follow(watcher)
        }
    }

    /// Ends all watches at shutdown. Clients get random retry delays, so that they do not all hit another node at once.
    func close() {
        isClosed = true
        for watcher in Array(watchers.values) { end(watcher, .closing) }
    }

    // MARK: Asking the node

    private func ask(_ query: Query, _ options: ReadOptions, _ purpose: Purpose) {
        let sink =
            self.sink
            ?? FeedSink { [eventLoop, bound = NIOLoopBound(self, eventLoop: eventLoop)] replies in
                eventLoop.execute { for reply in replies { bound.value.receive(reply) } }
            }
        self.sink = sink
        lastToken += 1
        asked[lastToken] = purpose
        service.read(query, options, for: Caller(sink, token: lastToken))
    }

    private func receive(_ reply: Reply) {
        guard let purpose = asked.removeValue(forKey: reply.token) else { return }
        if case .answered(.changes, let index) = reply.outcome { latest = max(latest, index) }
        if case .own = purpose { readers -= 1 }
        switch (purpose, reply.outcome) {
        case (.news, .answered(.changes(let batch), _)):
            if outbox.isEmpty { pass(batch) } else { heldNews = .some(batch) }
        case (.news, _):
            isReadingNews = false
            // Nothing has changed for a while, or the node is not serving.
            if case .notAnswered(.behind) = reply.outcome { readNews() }
        case (.confirmation, .answered(.changes(let batch?), _)):
            isConfirming = false
            (confirmedAt, confirmed, owesProgress) = (now, batch.through, true)
            reassure()
        case (.confirmation, _): isConfirming = false
        case (.beginning(let watcher), .answered(.changes(let batch), _)): begin(watcher, batch)
        case (.own(let watcher), .answered(.changes(let batch), _)): advance(watcher, batch)
        case (.own(let watcher), .answered(.page(let page), let index)): continueListing(watcher, page, of: index)
        case (.beginning(let watcher), .notAnswered(let refusal)), (.own(let watcher), .notAnswered(let refusal)):
            end(watcher, .unavailable, .read(refused: refusal, mayBeStale: false))
        case (.beginning, _), (.own, _): preconditionFailure("the node replied to another kind of request")
        }
        readNext()
        service.handOver()
    }

    // MARK: The shared reader

    private func readNews() {
        guard let position, !isReadingNews, outbox.isEmpty else { return }
        isReadingNews = true
        newsStart = position
        // A stale read is enough: every node applies entries in the same order.
        ask(
            .changes(after: position, maxBytes: Self.newsBytes), ReadOptions(.stale, minIndex: position + 1), .news)
    }

    private func pass(_ batch: ChangeBatch?) {
        let start = MonotonicClock.nanoseconds
        var least = TimeAmount.zero
        if let batch {
            if !tell(batch) { least = Self.idlePause }
        } else {
            // A snapshot has replaced the log. Each watcher's own read will show that it cannot resume.
            for watcher in watchers.values where watcher.position == nil {
                watcher.position = position
                waiting.append(watcher)
            }
            position = nil
        }
        let further = ahead
        ahead = []
        for watcher in further { follow(watcher) }
        // Writing to many watchers is slow. Pausing lets entries accumulate and go out in one batch.
        let pause = min(max(.nanoseconds(Int64(MonotonicClock.nanoseconds - start) * 2), least), Self.maxPause)
        guard pause > .milliseconds(2) else {
            isReadingNews = false
            return readNews()
        }
        eventLoop.assumeIsolated().scheduleTask(in: pause) { [self] in
            isReadingNews = false
            readNews()
            service.handOver()
        }
    }

    /// - Returns: false if the new entries matched no watcher.
    private func tell(_ batch: ChangeBatch) -> Bool {
        // All watchers may have left, and others joined, since the read was issued.
        guard let position, newsStart <= position, batch.through > position else { return true }
        var batch = batch
        batch.entries.removeAll { $0.index <= position }
        self.position = batch.through
        let news = index.lines(of: batch)
        for (group, lines) in news {
            for watcher in Array(group.watchers.values) where watcher.position == nil {
                watcher.position = batch.through
                send(lines, to: watcher, at: batch.through)
            }
        }
        if owesProgress { reassure() }
        return !news.isEmpty
    }

    // MARK: Watcher lifecycle

    private func begin(_ watcher: Watcher, _ batch: ChangeBatch?) {
        guard !watcher.isOver else { return }
        guard let batch else { return watcher.request.wantsState ? list(watcher) : end(watcher, .gone) }
        let start = watcher.request.since ?? batch.through
        watcher.stage = .following
        watcher.position = start
        index.add(watcher)
        guard watcher.request.wait == nil else { return follow(watcher) }
        var lines = ChangeLines(watcher.filter.format)
        lines.created(at: start, cluster: service.status.clusterToken, isResumable: true)
        send(lines.bytes, to: watcher, at: start)
    }

    /// Moves a watcher whose lines have been sent towards the shared reader's position.
    private func follow(_ watcher: Watcher) {
        guard !watcher.isOver, !watcher.isTaking, let place = watcher.position else { return }
        let position = self.position ?? max(place, latest)
        self.position = position
        if place == position {
            watcher.position = nil
            readNews()
        } else if place > position {
            ahead.append(watcher)
            readNews()
        } else {
            waiting.append(watcher)
            readNext()
        }
    }

    private func readNext() {
        while readers < Self.maxReaders, let watcher = waiting.popFirst() {
            guard !watcher.isOver else { continue }
            readers += 1
            if case .listing(let ranges, let pin) = watcher.stage {
                readState(ranges, pin, for: watcher)
            } else {
                ask(.changes(after: watcher.position, maxBytes: Self.ownBytes), .stale, .own(watcher))
            }
        }
    }

    /// Delivers the result of a watcher's own read.
    private func advance(_ watcher: Watcher, _ batch: ChangeBatch?) {
        guard !watcher.isOver else { return }
        guard let batch else { return end(watcher, .gone) }
        var lines = ChangeLines(watcher.filter.format)
        for entry in batch.entries {
            let changes = entry.changes.filter { watcher.filter.includes($0.key) }
            guard !changes.isEmpty else { continue }
            lines.changes(changes, at: entry.index, isKeysOnly: watcher.filter.isKeysOnly)
        }
        watcher.position = batch.through
        // The watcher may have to read a long stretch of the log without a match.
        let isQuiet = watcher.request.wait == nil && now >= watcher.lastLineAt + Self.quietTicks
        if lines.isEmpty, isQuiet, batch.through <= confirmed { lines.progress(at: batch.through) }
        if lines.isEmpty { follow(watcher) } else { send(lines.bytes, to: watcher, at: batch.through) }
    }

    private func send(_ lines: ByteBuffer, to watcher: Watcher, at id: LogIndex) {
        watcher.lastLineAt = now
        guard watcher.request.wait == nil else {
            return watcher.connection.end(.success(WatchAnswer(id: id, lines: lines)))
        }
        watcher.hasBegun = true
        watcher.isTaking = true
        outbox.append((watcher, lines))
        if !isOutboxDue { empty() }
    }

    /// Sends a limited number of writes and defers the rest, so that thousands of watchers do not block the loop.
    private func empty() {
        isOutboxDue = true
        for _ in 0..<Self.maxSends {
            guard let (watcher, lines) = outbox.popFirst() else { break }
            if !watcher.isOver { watcher.connection.send(lines, isLast: false) }
        }
        isOutboxDue = !outbox.isEmpty
        if isOutboxDue {
            eventLoop.assumeIsolated().scheduleTask(in: .microseconds(50)) { [self] in empty() }
        } else if let batch = heldNews {
            heldNews = nil
            pass(batch)
        } else {
            readNews()
        }
        service.handOver()
    }

    /// - Parameter failure: the error response for a client whose stream has not begun.
    private func end(_ watcher: Watcher, _ reason: WatchEnd, _ failure: HTTPFailure? = nil) {
        guard !watcher.isOver else { return }
        let request = watcher.request
        // A browser would never reconnect after an error response.
        let mayBegin = request.filter.format.isEvents && reason != .gone
        guard request.wait == nil, watcher.hasBegun || mayBegin else {
            if reason == .gone, request.isHint {
                return watcher.connection.end(.success(WatchAnswer(id: 0, lines: ByteBuffer())))
            }
            let why = reason == .closing ? "the node is stopping" : "the node cannot tell what has changed"
            let other = HTTPFailure.tryAgain(.notReady, why)
            return watcher.connection.end(.failure(failure ?? (reason == .gone ? .changesGone : other)))
        }
        // A client must not resume after lines that were never sent, or in the middle of the initial state.
        let hasAll = if case .following = watcher.stage { !watcher.isTaking } else { false }
        var lines = ChangeLines(watcher.filter.format)
        lines.end(reason, at: hasAll ? watcher.position ?? position : nil, pause: .random(in: 100...2_000))
        remove(watcher.slot)
        watcher.connection.send(lines.bytes, isLast: true)
    }

    // MARK: Initial state

    /// Requests the next page of the initial state. All pages come from one consistent view.
    private func list(_ watcher: Watcher) {
        guard !watcher.isOver else { return }
        if case .beginning = watcher.stage { watcher.stage = .listing(watcher.filter.ranges, pin: nil) }
        if case .listing(let ranges, _) = watcher.stage, ranges.isEmpty {
            var lines = ChangeLines(watcher.filter.format)
            lines.synced(at: watcher.position ?? 0)
            watcher.stage = .following
            index.add(watcher)
            return send(lines.bytes, to: watcher, at: watcher.position ?? 0)
        }
        waiting.append(watcher)
        readNext()
    }

    private func readState(_ ranges: [KeyRange], _ pin: UInt64?, for watcher: Watcher) {
        let query = RangeQuery(
            start: ranges[0].start, end: ranges[0].end, limit: limits.defaultRangeLimit, maxBytes: Self.ownBytes,
            content: watcher.filter.isKeysOnly ? .keys : .keysAndValues)
        if let pin {
            ask(.pinned(.kept(pin), query), .stale, .own(watcher))
        } else {
            ask(.pinned(ranges.count > 1 ? .newForMore : .new, query), .linearizable, .own(watcher))
        }
    }

    private func continueListing(_ watcher: Watcher, _ page: RangePage, of id: LogIndex) {
        guard !watcher.isOver, case .listing(var ranges, let pin) = watcher.stage else { return }
        var lines = ChangeLines(watcher.filter.format)
        if pin == nil {
            lines.created(at: id, cluster: service.status.clusterToken, isResumable: false)
            lines.reset()
            watcher.position = id
        }
        if let next = page.next { ranges[0].start = next } else { ranges.removeFirst() }
        watcher.stage = .listing(ranges, pin: page.pin ?? pin)
        for item in page.items { lines.item(item, isKeysOnly: watcher.filter.isKeysOnly) }
        if lines.isEmpty { list(watcher) } else { send(lines.bytes, to: watcher, at: id) }
    }

    // MARK: Time

    /// Every 100 ms.
    func tick() {
        now += 1
        guard !watchers.isEmpty else { return }
        for watcher in Array(polls.values) where !watcher.isOver {
            // Every entry up to `id` has been checked.
            if now >= watcher.deadline, case .following = watcher.stage, let id = watcher.position ?? position {
                watcher.connection.end(.success(WatchAnswer(id: id, lines: ByteBuffer())))
            } else if now >= watcher.deadline {
                end(watcher, .unavailable)
            } else if (now + UInt64(watcher.slot)) % Self.presenceTicks == 0, watcher.connection.hasGivenUp {
                end(watcher, .unavailable)
            }
        }
        readNews()
        if now >= confirmedAt + Self.maxDoubtTicks {
            for watcher in Array(watchers.values) { end(watcher, .unavailable) }
            confirmedAt = now
        } else if !isConfirming, now >= confirmedAt + Self.confirmationTicks {
            isConfirming = true
            ask(.changes(after: nil, maxBytes: 0), .linearizable, .confirmation)
        }
        service.handOver()
    }

    /// Sends a progress line to idle watchers once the shared reader has reached the confirmed index.
    private func reassure() {
        guard let position, position >= confirmed else { return }
        owesProgress = false
        var written: [ChangeLines.Format: ByteBuffer] = [:]
        for watcher in Array(watchers.values)
        where watcher.position == nil && watcher.request.wait == nil && now >= watcher.lastLineAt + Self.quietTicks {
            let format = watcher.filter.format
            let lines =
                written[format]
                ?? {
                    var lines = ChangeLines(format)
                    lines.progress(at: position)
                    written[format] = lines.bytes
                    return lines.bytes
                }()
            watcher.position = position
            send(lines, to: watcher, at: position)
        }
    }
}

/// Delivers the node's replies to the feed's event loop. Thread-safe.
private final class FeedSink: ReplySink {
    private let deliverAll: @Sendable ([Reply]) -> Void

    init(_ deliverAll: @escaping @Sendable ([Reply]) -> Void) {
        self.deliverAll = deliverAll
    }

    func deliver(_ replies: [Reply]) { deliverAll(replies) }
}

extension HTTPFailure {
    /// The error response for a client whose position is no longer in the log.
    static let changesGone = HTTPFailure(
        .gone,
        "cannot resume from this id: it is older than the node's log, or from another cluster or a state that was "
            + "replaced; read the state again, or add initial=true")
}
