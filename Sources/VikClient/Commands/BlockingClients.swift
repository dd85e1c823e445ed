import Dispatch
import NIOCore
import NIOPosix
import Synchronization

// The command line is synchronous, and needs routes that the public API does not have. These adapters give it the same
// routing, retries and watches. Each is for one thread, which must not belong to Swift's cooperative pool.

/// A blocking ``RequestRouter``.
package final class ClusterClient {
    private var router: RequestRouter
    private let timeout: Duration

    /// - Parameters:
    ///   - timeout: how long to retry a request. Every endpoint is tried at least once.
    ///   - maxAttempt: lowers the time that one node may be silent.
    ///   - whenWaiting: called before a pause, with the reason and ``hasConnected``.
    package init(
        _ endpoints: [APITarget], _ trust: APITrust?, timeout: Duration, maxAttempt: Duration? = nil,
        whenWaiting: @escaping @Sendable (String, Bool) -> Void = { _, _ in }
    ) {
        router = RequestRouter(endpoints, Dialer(group: eventLoops, trust: trust))
        router.whenWaiting = whenWaiting
        if let maxAttempt { router.maxAttempt = min(router.maxAttempt, maxAttempt) }
        self.timeout = timeout
    }

    package var endpoints: [APITarget] { router.endpoints }
    /// Whether any node has ever accepted a connection.
    package var hasConnected: Bool { router.hasConnected }

    /// Makes the next endpoint the first to try.
    package func moveOn() { router.moveOn() }

    package func send(_ request: APIRequest) throws(RoutingFailure) -> APIResponse {
        try blocking(&router) { [timeout] router throws(RoutingFailure) in
            try await router.send(request, until: .now + timeout, isStrict: false)
        }
    }
}

/// A blocking ``NodeConnection``.
package final class APIClient {
    private static let connectLimit = WaitLimit(silence: .seconds(5))

    /// How long the node may send nothing.
    package var patienceMilliseconds: UInt64 = 60_000
    private var connection: NodeConnection

    package init(to target: APITarget, _ trust: APITrust?) throws(ConnectionError) {
        var dialer = Dialer(group: eventLoops, trust: trust)
        connection = try blocking(&dialer) { dialer throws(ConnectionError) in
            try await NodeConnection(to: target, dialer, Self.connectLimit)
        }
    }

    private var limit: WaitLimit { WaitLimit(silence: .milliseconds(patienceMilliseconds)) }

    package func close() { connection.close() }

    /// - Returns: the head of the response.
    package func send(_ request: APIRequest) throws(ConnectionError) -> APIResponse {
        try blocking(&connection) { [limit] node throws(ConnectionError) in try await node.send(request, limit) }
    }

    /// The next piece of the response body; nil after the last.
    package func nextPiece() throws(ConnectionError) -> ByteBuffer? {
        try blocking(&connection) { [limit] node throws(ConnectionError) in try await node.nextPiece(limit) }
    }

    /// The rest of the response body.
    package func body() throws(ConnectionError) -> ByteBuffer {
        try blocking(&connection) { [limit] node throws(ConnectionError) in try await node.body(limit) }
    }
}

/// A blocking ``WatchReader``.
package struct WatchClient {
    /// Longer than a node waits for a majority, so that its own explanation arrives.
    private static let maxAttempt = Duration.seconds(6)
    private var reader: WatchReader

    package init(
        _ endpoints: [APITarget], _ trust: APITrust?, query: String, after position: VikClient.Position?,
        wantsState: Bool, timeout: Duration, whenWaiting: @escaping @Sendable (WatchWait) -> Void
    ) {
        var router = RequestRouter(endpoints, Dialer(group: eventLoops, trust: trust))
        router.maxAttempt = Self.maxAttempt
        reader = WatchReader(
            router, query: query, after: position, wantsState: wantsState, timeout: timeout, isStrict: false)
        reader.whenWaiting = whenWaiting
    }

    package mutating func next() throws(VikError) -> WatchLine {
        try blocking(&reader) { reader throws(VikError) in try await reader.next() }
    }
}

/// NIO's shared group would start a thread for each core.
private let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)

private final class Handover<Value: Sendable>: Sendable {
    let value = Mutex<Value?>(nil)
    let isReady = DispatchSemaphore(value: 0)
}

/// Runs `body` in a task, and blocks until it returns.
private func blocking<State: Sendable, Value: Sendable, Failure: Error>(
    _ state: inout State, _ body: @escaping @Sendable (inout State) async throws(Failure) -> Value
) throws(Failure) -> Value {
    let handover = Handover<(State, Result<Value, Failure>)>()
    Task { [state] in
        var state = state
        let result: Result<Value, Failure>
        do throws(Failure) {
            result = .success(try await body(&state))
        } catch {
            result = .failure(error)
        }
        handover.value.withLock { $0 = (state, result) }
        handover.isReady.signal()
    }
    handover.isReady.wait()
    let (changed, result) = handover.value.withLock { $0! }
    state = changed
    return try result.get()
}
