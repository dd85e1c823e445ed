import NIOCore
import VikWire

/// One client's watch, as a state machine without sockets, node or clock. It says what it needs next, is given that,
/// and returns what to do with the client's connection.
///
///     starting ──┬──────────────────────────► following
///                └──► listing ──last page───────┘
///
/// It holds a position, never data. A line may span many parts, so each part is small however large the entry.
package struct Watcher {
    package enum Need: Equatable {
        /// A linearizable check that the node has this position, or its current one if nil.
        case start(LogIndex?)
        case page(ListingQuery)
        /// A ``ChangeWindow`` that continues after this index.
        case changes(after: LogIndex)
    }

    package enum Action: Equatable {
        case none
        /// Send this part of the stream, and wait until the kernel has taken it.
        case send(ByteBuffer)
        /// Send the last part of the stream.
        case finish(ByteBuffer)
        /// Respond to a long poll.
        case respond(WatchResult)
        /// Respond with an error, since no stream has begun.
        case reject(HTTPFailure)
        /// Close the connection, since the stream cannot end in the middle of a line.
        case abort
    }

    private enum Phase {
        case starting
        /// The initial state is being sent, and continues here; nil before its first page.
        case listing(ListingPosition?)
        /// Everything up to `position` has been sent, and possibly the beginning of the next entry's line.
        case following(position: LogIndex, OpenLine?)
    }

    private(set) var request: WatchRequest
    private var phase = Phase.starting
    private var cluster: UInt64 = 0
    /// Whether any part of the stream has been sent.
    private var hasBegun = false
    private var node = ServingNode()

    package init(_ request: WatchRequest) {
        self.request = request
    }

    var isPoll: Bool { request.wait != nil }
    /// Whether its stream has no progress lines, which would reveal that the client is gone.
    var isSilent: Bool { request.dialect?.reportsProgress == false }
    /// Whether it ends if its node is without a majority, so that the client tries another.
    var needsMajority: Bool { request.dialect?.needsMajority != false }

    /// The last entry that it has seen, once it follows the log.
    var position: LogIndex? { if case .following(let position, _) = phase { position } else { nil } }

    /// Whether it has sent only whole lines.
    var isBetweenLines: Bool {
        switch phase {
        case .starting: true
        case .listing(let position): (position?.valueOffset ?? 0) == 0
        case .following(_, let line): line == nil
        }
    }

    /// - Parameter partBytes: roughly the size of the next part.
    package func need(partBytes: Int) -> Need {
        switch phase {
        case .starting: .start(request.since)
        case .listing(let position):
            .page(
                ListingQuery(
                    ranges: request.filter.ranges, isKeysOnly: request.isKeysOnly, position: position,
                    maxBytes: partBytes / 4 * 3))
        case .following(let position, _): .changes(after: position)
        }
    }

    // MARK: Inputs

    /// Call this before each other input, for a ``WatchDialect``. A line that has begun may have announced its size,
    /// so it ends with the facts that it began with.
    mutating func update(_ node: ServingNode) {
        if isBetweenLines { self.node = node }
    }

    /// - Parameters:
    ///   - position: the result of ``Need/start(_:)``; nil if the node does not have the position.
    ///   - oldest: the oldest state in which the client may see some keys.
    package mutating func start(
        at position: LogIndex?, inCluster cluster: UInt64, oldest: (KeyRange) -> LogIndex = { _ in 0 }
    ) -> Action {
        if let position, let part = request.dialect?.start(at: position, on: node, oldest: oldest) { return send(part) }
        self.cluster = cluster
        // A position in another cluster's log means nothing here.
        let isSameCluster = request.cluster == nil || request.cluster == cluster
        // A hint shows no change.
        let isTooOld: Bool = !request.isHint && request.filter.ranges.contains { request.since ?? .max < oldest($0) }
        let position = isSameCluster && !isTooOld ? position : nil
        if request.wantsState, position == nil || (request.since ?? 0) == 0 {
            phase = .listing(nil)
            return .none
        }
        guard let position else { return end(.gone, pause: 0) }
        phase = .following(position: position, nil)
        guard !isPoll else { return .none }
        var encoder = makeEncoder()
        encoder.created(at: position, isResumable: true)
        return send(encoder.bytes)
    }

    /// - Parameter index: the index of the listed state.
    package mutating func render(_ page: ListingPage, at index: LogIndex) -> Action {
        guard case .listing(let position) = phase else { return .none }
        var encoder = makeEncoder()
        if position == nil {
            // A client that resumed from `index` would never get the keys.
            encoder.created(at: 0, isResumable: false)
            encoder.reset()
        }
        // A large value may be cut between pages, so the first item may have begun and the last may continue.
        let isLastCut = (page.next?.valueOffset ?? 0) > 0
        for (number, item) in page.items.enumerated() {
            if number > 0 || isBetweenLines { encoder.beginItem(item.key.span, hasValue: !request.isKeysOnly) }
            encoder.value(item.value.span)
            let isCut = isLastCut && number == page.items.count - 1
            if !isCut { encoder.finishItem(item) }
        }
        if let next = page.next {
            phase = .listing(next)
        } else {
            encoder.synced(at: index)
            phase = .following(position: index, nil)
        }
        return send(encoder.bytes)
    }

    /// Renders the next part of the changes in `window`.
    ///
    /// - Parameters:
    ///   - partBytes: the part exceeds this by at most one key.
    ///   - comparisons: incremented by an estimate of the work of matching.
    package mutating func render(_ window: ChangeWindow, partBytes: Int, comparisons: inout Int) -> Action {
        guard case .following(let position, let line) = phase, window.continues(position) else { return .none }
        let first = window.firstChange(after: position)
        let writer = PartWriter(window, partBytes: isPoll ? nil : partBytes, isKeysOnly: request.isKeysOnly)
        if let dialect = request.dialect {
            let matches = window.matches(request.filter, from: first, comparisons: &comparisons)
            let part = dialect.render(matches, continuing: line, with: writer, on: node, comparisons: &comparisons)
            guard let part else { return end(.gone, pause: 0) }
            return send(part)
        }
        let matches = window.matches(request.filter, from: first + (line?.change ?? 0), comparisons: &comparisons)
        var encoder = makeEncoder()
        let next = writer.write(matches, continuing: line, to: &encoder)
        phase = .following(position: next.position, next.line)
        guard isPoll, encoder.count > 0 else { return send(encoder.bytes) }
        return .respond(WatchResult(id: next.position, lines: encoder.bytes))
    }

    /// Whether `window` has a change up to `index` that it has yet to send.
    func wantsChange(in window: ChangeWindow, through index: LogIndex, comparisons: inout Int) -> Bool {
        guard let position, position < index, window.continues(position) else { return false }
        let first = window.firstChange(after: position)
        let matches = window.matches(request.filter, from: first, comparisons: &comparisons)
        guard let match = matches.first else { return false }
        return window.indexes[match] <= index
    }

    /// Whether it needs the previous versions of changes that `window` has without them. If so, it skips to those.
    mutating func needsPrevious(for window: ChangeWindow, comparisons: inout Int) -> Bool {
        guard !window.hasPrevious, request.wantsPrevious else { return false }
        guard let position, window.continues(position) else { return false }
        let first = window.firstChange(after: position)
        let matches = window.matches(request.filter, from: first, comparisons: &comparisons)
        guard let match = matches.first else { return false }
        skip(through: window.indexes[match] - 1)
        return true
    }

    /// Advances to `index`. The caller must know that no entry up to it has changes that this watcher lacks.
    package mutating func skip(through index: LogIndex) {
        if case .following(let position, nil) = phase { phase = .following(position: max(position, index), nil) }
    }

    /// Tells the client that nothing has changed: a stream with a progress line, a long poll with an empty response.
    package mutating func reportProgress() -> Action {
        // The caller reads again anyway. An error would cost a lock's waiter its place after just one slow second.
        if case .starting = phase, request.isHint { return .respond(WatchResult(id: 0, lines: ByteBuffer())) }
        guard case .following(let position, nil) = phase else { return isPoll ? end(.unavailable, pause: 0) : .none }
        guard !isPoll else { return .respond(WatchResult(id: position, lines: ByteBuffer())) }
        if let dialect = request.dialect { return send(dialect.progress(at: position, on: node)) }
        var encoder = makeEncoder()
        encoder.progress(at: position)
        return send(encoder.bytes)
    }

    /// - Parameters:
    ///   - pause: milliseconds that the client should wait before it reconnects.
    ///   - failure: the response if no stream has begun.
    package func end(_ reason: WatchEnd, pause: Int, failure: HTTPFailure? = nil) -> Action {
        // A browser never reconnects after an error response, so it gets a stream if a retry could succeed.
        let mayRetry = reason != .gone && reason != .forbidden
        guard hasBegun || (request.format == .events && mayRetry) else {
            if reason == .gone {
                return request.isHint ? .respond(WatchResult(id: 0, lines: ByteBuffer())) : .reject(.changesGone)
            }
            let why = reason == .closing ? "the node is stopping" : "the node cannot tell what has changed"
            return .reject(failure ?? .tryAgain(.notReady, why))
        }
        guard isBetweenLines else { return .abort }
        // In the middle of the initial state there is no position, because a client must not resume there.
        if let dialect = request.dialect {
            return .finish(dialect.end(reason, at: position ?? 0, failure: failure, on: node))
        }
        var encoder = makeEncoder()
        encoder.end(reason, at: position, pause: pause)
        return .finish(encoder.bytes)
    }

    private func makeEncoder() -> WatchEncoder { WatchEncoder(request.format, cluster: cluster) }

    private mutating func send(_ part: WatchPart) -> Action {
        phase = .following(position: part.next.position, part.next.line)
        return send(part.bytes)
    }

    private mutating func send(_ bytes: ByteBuffer) -> Action {
        guard bytes.readableBytes > 0 else { return .none }
        hasBegun = true
        return .send(bytes)
    }
}

/// The response to a long poll.
package struct WatchResult: Equatable {
    /// The response covers all entries up to this index.
    package var id: LogIndex
    /// Elements of an array; empty if nothing changed before the timeout.
    package var lines: ByteBuffer
}

extension HTTPFailure {
    /// The error response for a client whose position is no longer in the log.
    static let changesGone = HTTPFailure(
        .gone,
        "cannot resume from this id: it is older than the node's log, or from another cluster or a state that was "
            + "replaced; read the state again, or add initial=true")
}
