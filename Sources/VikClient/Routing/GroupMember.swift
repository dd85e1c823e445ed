import NIOCore
import Synchronization

/// One attempt that waits for a lane or travels in a group. Thread-safe.
final class GroupMember: Sendable {
    enum Outcome {
        case responded(APIResponse)
        case failed(ConnectionError, wasSent: Bool)
        /// It must go as an ordinary request, and then release the lane if it has one.
        case alone(CallGrouper.Lane?, wasSent: Bool)

        /// Whether a node may have got it, although there is no response.
        var mayHaveArrived: Bool {
            switch self {
            case .responded: false
            case .failed(_, let wasSent), .alone(_, let wasSent): wasSent
            }
        }
    }

    private struct State {
        var isSent: Bool = false
        var isAbandoned: Bool = false
        var hasNewConnection: Bool = false
        var outcome: Outcome?
        var waiter: UnsafeContinuation<Outcome, Never>?
    }

    let request: APIRequest
    let idempotencyKey: String?
    let deadline: Instant
    /// Whether its call ends before the node has had its time, which must not cut the exchange short for the others.
    /// Otherwise the group's timer serves, because one for each call would cost more than the rest of it.
    let needsTimer: Bool
    private let state = Mutex(State())

    init(_ request: APIRequest, idempotencyKey: String?, deadline: Instant, needsTimer: Bool) {
        self.request = request
        self.idempotencyKey = idempotencyKey
        self.deadline = deadline
        self.needsTimer = needsTimer
    }

    static func bytes(of request: APIRequest) -> Int {
        request.path.utf8.count + (request.body?.readableBytes ?? 0) + (request.idempotencyKey?.utf8.count ?? 0)
    }

    /// At most this much of a group's body, even if each character of the idempotency key is escaped.
    var bytes: Int { Self.bytes(of: request) + 6 * (idempotencyKey?.utf8.count ?? 0) + 128 }

    /// Whether its caller has stopped waiting.
    var isAbandoned: Bool { state.withLock { $0.isAbandoned } }

    /// Whether its group had to make a connection.
    var hasNewConnection: Bool {
        get { state.withLock { $0.hasNewConnection } }
        set { state.withLock { $0.hasNewConnection = newValue } }
    }

    /// Waits until it is finished, its task is cancelled or its time is over.
    func outcome(on group: any EventLoopGroup, from target: APITarget) async -> Outcome {
        let timer: Scheduled<Void>? =
            needsTimer ? group.any().scheduleTask(in: TimeAmount(deadline - .now)) { self.leave(target) } : nil
        defer { timer?.cancel() }
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                let known: Outcome? = state.withLock { state in
                    if state.outcome == nil { state.waiter = continuation }
                    return state.outcome
                }
                if let known { continuation.resume(returning: known) }
            }
        } onCancel: {
            leave(target)
        }
    }

    /// - Returns: false if its caller has gone, so that it must stay unsent.
    func markAsSent() -> Bool {
        state.withLock { state in
            state.isSent = state.outcome == nil
            return state.isSent
        }
    }

    /// - Returns: false if it has an outcome already.
    @discardableResult
    func finish(_ outcome: Outcome) -> Bool { finish { _ in outcome } }

    func fail(_ error: @autoclosure () -> ConnectionError) { _ = finish { .failed(error(), wasSent: $0) } }

    private func leave(_ target: APITarget) {
        state.withLock { $0.isAbandoned = true }
        fail(ConnectionError("\(target) does not answer"))
    }

    private func finish(_ outcome: (_ wasSent: Bool) -> Outcome) -> Bool {
        let finished: (Outcome, UnsafeContinuation<Outcome, Never>?)? = state.withLock { state in
            guard state.outcome == nil else { return nil }
            let result: Outcome = outcome(state.isSent)
            state.outcome = result
            return (result, state.waiter.take())
        }
        guard let (result, waiter) = finished else { return false }
        waiter?.resume(returning: result)
        return true
    }
}
