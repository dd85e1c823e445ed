import NIOCore
import Synchronization

/// Keeps running while the machine sleeps, as the cluster's clock does on other machines.
typealias Instant = ContinuousClock.Instant

/// Lets one task wait for a signal, a deadline or its own cancellation. Thread-safe.
///
/// As with a condition variable, a wait may end early, so callers check their condition in a loop.
final class Wakeup: Sendable {
    private struct State {
        var isSignalled = false
        var waiter: CheckedContinuation<Void, Never>?
    }

    /// Keeps far deadlines within the range of a timer.
    private static let maxWait = Duration.seconds(3_600)

    private let state = Mutex(State())
    let eventLoop: any EventLoop

    init(on eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    /// Ends the current wait or, if there is none, the next one.
    func signal() {
        let waiter = state.withLock { state in
            state.isSignalled = state.waiter == nil
            return state.waiter.take()
        }
        waiter?.resume()
    }

    /// - Returns: false, without waiting, if the deadline has passed or the task is cancelled.
    func wait(until deadline: Instant?) async -> Bool {
        let remaining: Duration? = deadline.map { min($0 - .now, Self.maxWait) }
        guard remaining ?? Self.maxWait > .zero, !Task.isCancelled else { return false }
        let timer = remaining.map { eventLoop.scheduleTask(in: TimeAmount($0)) { self.signal() } }
        defer { timer?.cancel() }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isSignalled = state.withLock { state in
                    if !state.isSignalled { state.waiter = continuation }
                    return exchange(&state.isSignalled, with: false)
                }
                if isSignalled { continuation.resume() }
            }
        } onCancel: {
            signal()
        }
        return true
    }
}

extension Dialer {
    /// Returns early if the task is cancelled. Unlike `Task.sleep`, it needs no free thread in the cooperative pool.
    func sleep(until end: Instant) async {
        let wakeup = Wakeup(on: group.next())
        while await wakeup.wait(until: end) {}
    }
}

/// Runs a task on an event loop, where the application's busy tasks cannot starve it.
final class EventLoopTaskExecutor: TaskExecutor {
    private let eventLoop: any EventLoop

    init(_ dialer: Dialer) {
        eventLoop = dialer.group.next()
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
