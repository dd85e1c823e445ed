import Logging
import Synchronization

/// A local copy of the keys with a prefix, which ``run()`` keeps up to date.
///
/// It never shows part of a transaction or of a reload, and keeps its state in an outage. It holds up to 256 MiB.
public final class VikMirror: Sendable {
    /// The keys at one moment.
    public struct Snapshot: Sendable {
        /// By whole key. An entry's `expiresIn` is as of its arrival.
        public let entries: [VikBytes: VikClient.Entry]
        public let position: VikClient.Position
    }

    private enum Phase {
        case notStarted(hasWarned: Bool)
        case running
        case ended
    }

    /// What readers see. They never wait for a change to be applied.
    private struct Published {
        var snapshot: Snapshot
        var confirmedAt: Instant = .now
        var phase: Phase = .notStarted(hasWarned: false)
        var subscribers: [Int: AsyncStream<Snapshot>.Continuation] = [:]
        var lastSubscriber: Int = 0
    }

    /// The first change after each snapshot copies all entries. This pause keeps that to a small share of the time.
    private static let pausePerKey: Duration = .microseconds(1)
    private static let maxTimeToStart: Duration = .seconds(10)

    private let db: VikClient
    private let dialer: Dialer
    private let prefix: VikBytes
    private let state: Mutex<WatchedState>
    private let published: Mutex<Published>

    fileprivate init(_ state: WatchedState, prefix: VikBytes, _ db: VikClient) throws(VikError) {
        dialer = try db.pool.get().dialer
        self.db = db
        self.prefix = prefix
        self.state = Mutex(state)
        published = Mutex(Published(snapshot: Snapshot(entries: state.entries, position: state.position)))
    }

    /// The newest state. Reading it makes no request and no copy.
    public var snapshot: Snapshot {
        let (snapshot, isForgotten) = published.withLock { published in
            guard case .notStarted(hasWarned: false) = published.phase,
                .now > published.confirmedAt + Self.maxTimeToStart
            else { return (published.snapshot, false) }
            published.phase = .notStarted(hasWarned: true)
            return (published.snapshot, true)
        }
        if isForgotten { warn("run() has not been called") }
        return snapshot
    }

    /// The time since a node sent a change or a confirmation, which it does every two seconds. It shows a lost
    /// connection, but not a backlog.
    public var age: Duration { published.withLock { .now - $0.confirmedAt } }

    /// Yields the current state, and then always the newest, until ``run()`` ends.
    public func snapshots() -> AsyncStream<Snapshot> {
        let (stream, subscriber) = AsyncStream<Snapshot>.makeStream(bufferingPolicy: .bufferingNewest(1))
        published.withLock { published in
            subscriber.yield(published.snapshot)
            if case .ended = published.phase { return subscriber.finish() }
            published.lastSubscriber += 1
            published.subscribers[published.lastSubscriber] = subscriber
            subscriber.onTermination = { [weak self, id = published.lastSubscriber] _ in
                _ = self?.published.withLock { $0.subscribers.removeValue(forKey: id) }
            }
        }
        return stream
    }

    /// Follows the cluster until cancellation or a graceful shutdown. It logs errors and retries, since even a rejected
    /// token may be put right. Only ``VikError/Code/tooLarge`` ends it.
    public func run() async throws {
        if case .running = published.withLock({ exchange(&$0.phase, with: .running) }) {
            throw VikError(.badRequest, "this mirror is already running")
        }
        defer { finishSubscribers() }
        let (changes, notifier) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        try await GracefulShutdown.cancelling { [self] in
            try await Race.run({ try await self.follow(notifier) }, against: { try await self.publish(after: changes) })
        }
    }

    private func follow(_ notifier: AsyncStream<Void>.Continuation) async throws {
        var log = FailureLog()
        var backoff = Backoff(dialer)
        while true {
            let position = state.withLock { $0.position }
            // An earlier run may have ended before it published its last change.
            if position != snapshot.position { notifier.yield() }
            do {
                for try await event in db.watch(prefix: prefix, after: position).events(initialState: true) {
                    let isChanged = try state.withLock { try $0.apply(event) }
                    if isChanged { notifier.yield() }
                    guard event.confirmsState else { continue }
                    published.withLock { $0.confirmedAt = .now }
                    if log.noteSuccess() { dialer.logger?.info("the mirror of \(prefix.quoted) is updated again") }
                }
            } catch let error as VikError where error.code != .tooLarge {
                if log.noteFailure(error.message, at: .now, delay: .zero) { warn("\(error.message); retrying") }
            }
            await backoff.pause()
            try Task.checkCancellation()
        }
    }

    private func publish(after changes: AsyncStream<Void>) async throws {
        for await _ in changes {
            let snapshot = state.withLock { Snapshot(entries: $0.entries, position: $0.position) }
            let (previous, subscribers) = published.withLock {
                (exchange(&$0.snapshot, with: snapshot), $0.subscribers)
            }
            guard snapshot.position != previous.position else { continue }
            for subscriber in subscribers.values { subscriber.yield(snapshot) }
            await dialer.sleep(until: .now + Self.pausePerKey * snapshot.entries.count)
        }
        try Task.checkCancellation()
    }

    private func finishSubscribers() {
        let subscribers = published.withLock { published in
            published.phase = .ended
            return published.subscribers
        }
        for subscriber in subscribers.values { subscriber.finish() }
    }

    private func warn(_ cause: String) {
        dialer.logger?.warning("the mirror of \(prefix.quoted) is falling behind: \(cause)")
    }
}

extension VikClient.Event {
    fileprivate var confirmsState: Bool {
        switch self {
        case .reset, .item: false
        case .synced, .changes, .progress: true
        }
    }
}

extension VikClient {
    /// Reads all keys with a prefix. They stay up to date only during ``VikMirror/run()``.
    ///
    /// - Parameters:
    ///   - prefix: That of the keys.
    ///   - wait: How long to wait out an outage, once a node has responded to this client; by default for ever.
    public func mirror(prefix: some VikBytesConvertible, wait: Duration? = nil) async throws -> VikMirror {
        let pool = try pool.get()
        let start = Instant.now
        var backoff = Backoff(pool.dialer)
        while true {
            do {
                return try await loadMirror(prefix: prefix)
            } catch let error as VikError where error.code == .unavailable && pool.facts.hasBeenReached {
                if let wait, .now - start >= wait { throw error }
                pool.notice.noteFailure(error, since: nil, pool.dialer.logger)
            }
            await backoff.pause()
        }
    }

    private func loadMirror(prefix: some VikBytesConvertible) async throws -> VikMirror {
        var state = WatchedState()
        for try await event in watch(prefix: prefix).events(initialState: true) {
            let isComplete = try state.apply(event)
            if isComplete { return try VikMirror(state, prefix: prefix.vikBytes, self) }
        }
        throw VikError.unexpectedResponse()
    }
}
