import NIOCore
import NIOPosix
import VikGateway
import VikPlatform

/// Waits for the parts of a node to end. Each has a limit, so that a part that hangs does not hold up the stop.
struct NodeStop {
    /// The components that did not stop in time, described for an operator.
    private(set) var unfinished: [String] = []
    private let deadline: NIODeadline

    /// Each step gets this much, even if earlier ones have used up the time.
    static let minimumWait = TimeAmount.milliseconds(500)
    /// For the last lines of the audit log.
    private static let auditLimit = TimeAmount.seconds(1)

    init(limit: TimeAmount) {
        deadline = .now() + limit
    }

    /// - Returns: whether it ended in time.
    @discardableResult
    mutating func wait<Value>(
        for future: EventLoopFuture<Value>, _ what: String, atMost limit: TimeAmount? = nil
    ) -> Bool {
        let end = OneTimeEvent()
        future.whenComplete { _ in end.signal() }
        return wait(for: end, what, atMost: limit)
    }

    mutating func wait(for group: MultiThreadedEventLoopGroup, _ what: String) {
        let end = OneTimeEvent()
        let isRunning = DetachedThread.run {
            try? group.syncShutdownGracefully()
            end.signal()
        }
        // Without a thread, the wait would have no limit.
        guard isRunning else { return unfinished.append(what) }
        wait(for: end, what, atMost: nil)
    }

    mutating func wait(for executor: ThreadExecutor) {
        let lanes = executor.shutdown(atMost: timeLeft(atMost: nil))
        unfinished += lanes.map { "a job of the \($0) lane, which waits for a disk" }
    }

    mutating func wait(for log: AuditLog) {
        if !log.drain(atMost: timeLeft(atMost: Self.auditLimit)) { unfinished.append("the audit log") }
    }

    @discardableResult
    private mutating func wait(for end: OneTimeEvent, _ what: String, atMost limit: TimeAmount?) -> Bool {
        let isOver = end.wait(atMost: timeLeft(atMost: limit))
        if !isOver { unfinished.append(what) }
        return isOver
    }

    private func timeLeft(atMost limit: TimeAmount?) -> TimeAmount {
        let left = max(deadline - .now(), Self.minimumWait)
        return min(left, limit ?? left)
    }
}
