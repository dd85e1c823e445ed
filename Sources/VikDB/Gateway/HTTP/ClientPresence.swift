import NIOCore
import VikPlatform

/// Decides whether a connection's client still waits for its response. A pure value.
///
/// A closed input does not prove that the client has left, because some clients close their side right after a request
/// and then wait. So each question has a grace period. The more harm a wrong "still there" does, the shorter it is.
package struct ClientPresence {
    /// What the kernel knows about the connection. It learns of a close before the event loop does.
    package enum Socket: Equatable {
        case open
        /// The client has closed its side. `idleTime` has passed since its last data arrived.
        case halfClosed(idleTime: TimeAmount)
        case closed
    }

    private enum Input {
        case open
        /// Closed right after a request, by a client that may still wait for the response.
        case closedAfterRequest
        case closedWhileWaiting
    }

    /// For a request that may take a lock, which would block everybody else if its client had left.
    private static let lockGrace: TimeAmount = .milliseconds(20)
    /// For a request that this node has not begun to work on.
    private static let startGrace: TimeAmount = .milliseconds(200)
    /// For a request that waits in one of the node's queues.
    private static let queueGrace: GatewayDuration = .milliseconds(300)

    private var input: Input = .open
    private var lockRequestTime: NIODeadline = .distantPast

    package init() {}

    /// A request that may take a lock is complete.
    package mutating func noteLockRequest(at time: NIODeadline) {
        lockRequestTime = time
    }

    /// - Parameter awaitsLockRequest: whether the client's last request is in progress, and may take a lock.
    package mutating func noteInputClosed(at time: NIODeadline, awaitsLockRequest: Bool) {
        let isLate = awaitsLockRequest && time > lockRequestTime + Self.lockGrace
        input = isLate ? .closedWhileWaiting : .closedAfterRequest
    }

    /// Whether the client has left before the node could start or resend its request.
    ///
    /// After a freeze, a node finds requests that their clients have long since retried elsewhere, and followed with
    /// newer writes.
    package static func hasLeftBeforeStart(_ socket: Socket) -> Bool {
        switch socket {
        case .open: false
        case .halfClosed(let idleTime): idleTime > startGrace
        case .closed: true
        }
    }

    /// Whether a client that closes its side now has left, so that the node may drop its request from a queue.
    ///
    /// - Parameter submission: when the node got the request.
    package static func hasLeftQueue(since submission: GatewayInstant, closingAt now: GatewayInstant) -> Bool {
        now >= submission + queueGrace
    }

    /// Whether the client has left between two steps of its request.
    package func hasLeftBetweenSteps(_ socket: @autoclosure () -> Socket) -> Bool {
        switch input {
        case .open: Self.hasLeftBeforeStart(socket())
        case .closedAfterRequest: false
        case .closedWhileWaiting: true
        }
    }

    /// Whether the client has left while its request waited for another client. Any close counts.
    package func hasLeftDuringWait(_ socket: @autoclosure () -> Socket) -> Bool {
        input != .open || Self.hasLeftBeforeStart(socket())
    }
}
