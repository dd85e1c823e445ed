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

    /// Where a line continues: at this change of its entry and, if that has begun, at this byte of its value. Offsets
    /// beyond the value are in the previous one.
    private struct OpenLine {
        var change: Int
        var valueOffset: Int?
        /// Each of etcd's watches has its own line for an entry: whose turn it is, and whether its line has begun.
        var watch = 0
        var hasBegun = true
    }

    /// A long poll's response ends with the line that takes it to this size.
    private static let pollBytes = 256 << 10

    private(set) var request: WatchRequest
    private var phase = Phase.starting
    private var cluster: UInt64 = 0
    /// Whether any part of the stream has been sent.
    private var hasBegun = false
    /// The node's identity, term and applied index, which etcd's messages carry. Set before each input.
    var etcdHeader = EtcdHeader()

    package init(_ request: WatchRequest) {
        self.request = request
    }

    var isPoll: Bool { request.wait != nil }
    /// Whether its stream has no progress lines, which would reveal that the client is gone.
    var isSilent: Bool { request.etcd?.reportsProgress == false }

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

    /// - Parameter position: the result of ``Need/start(_:)``; nil if the node does not have the position.
    package mutating func start(at position: LogIndex?, inCluster cluster: UInt64) -> Action {
        if let options = request.etcd, let position { return start(options, at: position) }
        self.cluster = cluster
        // A position in another cluster's log means nothing here.
        let isSameCluster = request.cluster == nil || request.cluster == cluster
        let position = isSameCluster ? position : nil
        if request.wantsState, position == nil || request.since == nil {
            phase = .listing(nil)
            return .none
        }
        guard let position else { return end(.gone, pause: 0) }
        phase = .following(position: position, nil)
        guard !isPoll else { return .none }
        var encoder = makeEncoder()
        encoder.created(at: position, isResumable: true)
        return send(encoder)
    }

    /// etcd confirms a watch before it knows whether it has the history, and waits for a revision in the future.
    private mutating func start(_ options: EtcdWatchOptions, at current: LogIndex) -> Action {
        var options = options
        phase = .following(position: options.start(at: current), nil)
        request.format = .etcd(options)
        var encoder = EtcdWatchEncoder(options, etcdHeader)
        encoder.begin(at: current)
        return send(encoder)
    }

    /// - Parameter index: the index of the listed state.
    package mutating func render(_ page: ListingPage, at index: LogIndex) -> Action {
        guard case .listing(let position) = phase else { return .none }
        var encoder = makeEncoder()
        if position == nil {
            encoder.created(at: index, isResumable: false)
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
        return send(encoder)
    }

    /// Renders the next part of the changes in `window`.
    ///
    /// - Parameters:
    ///   - partBytes: the part exceeds this by at most one key.
    ///   - comparisons: incremented by an estimate of the work of matching.
    package mutating func render(_ window: ChangeWindow, partBytes: Int, comparisons: inout Int) -> Action {
        guard case .following(let position, let line) = phase, window.continues(position) else { return .none }
        let first = window.firstChange(after: position)
        if let options = request.etcd {
            let matches = window.matches(request.filter, from: first, comparisons: &comparisons)
            return render(matches[...], of: window, for: options, continuing: line, partBytes, &comparisons)
        }
        let matches = window.matches(request.filter, from: first + (line?.change ?? 0), comparisons: &comparisons)
        var encoder = makeEncoder()
        phase = write(matches, of: window, continuing: line, partBytes: partBytes, to: &encoder)
        guard isPoll, encoder.count > 0, case .following(let id, _) = phase else { return send(encoder) }
        return .respond(WatchResult(id: id, lines: encoder.bytes))
    }

    /// Renders one message for each entry and each watch that wants any of its changes.
    private mutating func render(
        _ matches: ArraySlice<Int>, of window: ChangeWindow, for options: EtcdWatchOptions, continuing line: OpenLine?,
        _ partBytes: Int, _ comparisons: inout Int
    ) -> Action {
        var encoder = EtcdWatchEncoder(options, etcdHeader)
        var rest = matches
        var line = line
        while let firstMatch = rest.first {
            let index = window.indexes[firstMatch]
            let entry = rest.prefix { window.indexes[$0] == index }
            let firstChange = window.firstChange(after: index - 1)
            let firstWatch = line?.watch ?? 0
            // Once any watch has been sent a part of this entry, the stream must not restart the entry.
            var isStarted = line != nil
            for (turn, watch) in options.watches.enumerated().dropFirst(firstWatch) {
                // Only the first watch of this part can have a line to continue.
                let open = line?.hasBegun == true ? line : nil
                line = nil
                let firstUnsent = firstChange + (open?.change ?? 0)
                let wanted = entry.filter { $0 >= firstUnsent && watch.wants(window.changes[$0], at: index) }
                comparisons += entry.count
                // etcd's event for a put needs the key's metadata. Without it the stream ends, after what precedes it.
                let lacksMetadata = wanted.contains { match in
                    window.changes[match].value != nil && window.changes[match].metadata == nil
                }
                guard !lacksMetadata else {
                    guard encoder.count > 0 else { return end(.gone, pause: 0) }
                    phase = .following(
                        position: index - 1, isStarted ? OpenLine(change: 0, watch: turn, hasBegun: false) : nil)
                    return send(encoder)
                }
                encoder.watchID = watch.id
                encoder.writesPrevious = watch.wantsPrevious
                let next = write(wanted, of: window, continuing: open, partBytes: partBytes, to: &encoder)
                // A position before this entry means that the part is full.
                if case .following(index - 1, var stop) = next {
                    if stop == nil, isStarted { stop = OpenLine(change: 0, hasBegun: false) }
                    stop?.watch = turn
                    phase = .following(position: index - 1, stop)
                    return send(encoder)
                }
                isStarted = isStarted || !wanted.isEmpty
            }
            rest = rest[entry.endIndex...]
        }
        phase = .following(position: window.through, nil)
        return send(encoder)
    }

    /// Encodes the changes at the positions `matches`, until the part is full.
    ///
    /// - Returns: the phase after the part.
    private func write(
        _ matches: [Int], of window: ChangeWindow, continuing line: OpenLine?, partBytes: Int,
        to encoder: inout some ChangeEncoder
    ) -> Phase {
        // No line begins beyond `softLimit`, and a line is cut at `limit`. The gap lets most parts end between lines,
        // where a stream can end properly. A long poll's lines are never cut.
        let softLimit = isPoll ? Self.pollBytes : partBytes / 4 * 3
        let limit = isPoll ? Int.max / 2 : partBytes
        // The entry whose line has begun and not ended.
        var open: LogIndex?
        if line != nil, let first = matches.first { open = window.indexes[first] }
        var valueOffset = line?.valueOffset
        for (number, match) in matches.enumerated() {
            let change = window.changes[match]
            let index = window.indexes[match]
            func inLine(valueOffset: Int?) -> Phase {
                let change = match - window.firstChange(after: index - 1)
                return .following(position: index - 1, OpenLine(change: change, valueOffset: valueOffset))
            }
            let isFirst = open != index
            if isFirst {
                if open != nil { encoder.finishEntry() }
                guard encoder.count < softLimit else { return .following(position: index - 1, nil) }
                let matchesOfEntry = matches[number...].lazy.prefix { window.indexes[$0] == index }
                encoder.beginEntry(index, matchesOfEntry.map { window.changes[$0] })
                open = index
            } else if encoder.count >= limit {
                return inLine(valueOffset: nil)
            }
            let value = request.isKeysOnly ? nil : change.value
            if valueOffset == nil { encoder.beginChange(change, at: index, isFirst: isFirst, hasValue: value != nil) }
            let length = value?.readableBytes ?? 0
            let offset = valueOffset ?? 0
            if let value, offset <= length {
                let rest = encoder.value(value.readableBytesUInt8Span, from: offset, limit: limit)
                if let rest { return inLine(valueOffset: rest) }
            }
            // Offsets beyond `length` are in the previous value.
            if encoder.writesPrevious, let previous = change.previous?.stored {
                if offset <= length { encoder.beginPrevious(previous, of: change) }
                let rest = encoder.value(previous.bytes.span, from: max(0, offset - length), limit: limit)
                if let rest { return inLine(valueOffset: length + rest) }
            }
            valueOffset = nil
            encoder.finishChange(change)
        }
        if open != nil { encoder.finishEntry() }
        return .following(position: window.through, nil)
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
        guard !window.hasPrevious, request.etcd?.wantsPrevious == true else { return false }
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
        if let options = request.etcd {
            var encoder = EtcdWatchEncoder(options, etcdHeader)
            encoder.progress(at: position)
            return send(encoder)
        }
        var encoder = makeEncoder()
        encoder.progress(at: position)
        return send(encoder)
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
        if let options = request.etcd {
            var encoder = EtcdWatchEncoder(options, etcdHeader)
            encoder.end(reason, at: position ?? 0, failure: failure)
            return .finish(encoder.bytes)
        }
        var encoder = makeEncoder()
        encoder.end(reason, at: position, pause: pause)
        return .finish(encoder.bytes)
    }

    private func makeEncoder() -> WatchEncoder { WatchEncoder(request.format, cluster: cluster) }

    private mutating func send(_ encoder: some ChangeEncoder) -> Action {
        guard encoder.count > 0 else { return .none }
        hasBegun = true
        return .send(encoder.bytes)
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
