import Synchronization

/// The outcome of one request. Each kind of request has its own type of outcome, so it cannot get another's.
public struct Reply<Outcome: Sendable>: Sendable {
    public var requestID: UInt64
    public var outcome: Outcome
    /// Set for a write that took longer than `NodeOptions.slowThreshold`.
    public var stages: WriteStages?

    @inlinable public init(requestID: UInt64, outcome: Outcome, stages: WriteStages? = nil) {
        self.requestID = requestID
        self.outcome = outcome
        self.stages = stages
    }
}

/// Receives replies in batches, on the node's threads. A sink must return quickly, so it hands them to its own loop.
public final class ReplySink<Outcome: Sendable>: Sendable {
    public let deliver: @Sendable ([Reply<Outcome>]) -> Void
    public let abandoned: AbandonedRequests?

    package init(abandoned: AbandonedRequests? = nil, _ deliver: @escaping @Sendable ([Reply<Outcome>]) -> Void) {
        self.abandoned = abandoned
        self.deliver = deliver
    }
}

/// The ids of requests that have no reply yet, and whose clients no longer wait for one. Queues reject those instead
/// of serving them. Thread-safe.
public final class AbandonedRequests: Sendable {
    private let ids = Mutex<Set<UInt64>>([])

    package init() {}

    package var count: Int { ids.withLock(\.count) }

    public func contains(_ requestID: UInt64) -> Bool { ids.withLock { $0.contains(requestID) } }

    package func insert(_ requestID: UInt64) { ids.withLock { _ = $0.insert(requestID) } }

    /// Call this when the reply arrives.
    package func remove(_ requestID: UInt64) { ids.withLock { _ = $0.remove(requestID) } }
}

/// The recipient of a reply: a sink, and the id that identifies the request to that sink.
public struct Caller<Outcome: Sendable>: Sendable {
    public let requestID: UInt64
    public let sink: ReplySink<Outcome>

    @inlinable public init(_ sink: ReplySink<Outcome>, requestID: UInt64) {
        self.requestID = requestID
        self.sink = sink
    }

    /// Whether the client no longer waits for the reply.
    @inlinable public var hasLeft: Bool {
        sink.abandoned?.contains(requestID) ?? false
    }

    /// Replies at once, not in a batch.
    @inlinable public func deliver(_ outcome: Outcome) {
        sink.deliver([Reply(requestID: requestID, outcome: outcome)])
    }
}
