import Dispatch
import Glibc
import NIOCore

/// A mutex with a condition variable, whose waits can have a deadline on the monotonic clock.
///
/// `@unchecked Sendable`: it consists of two constant pointers to objects that are safe on any thread.
final class Monitor: @unchecked Sendable {
    private let mutex: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>

    init() {
        // On the heap, because their addresses must not change.
        mutex = .allocate(capacity: 1)
        condition = .allocate(capacity: 1)
        mutex.initialize(to: pthread_mutex_t())
        condition.initialize(to: pthread_cond_t())
        check(pthread_mutex_init(mutex, nil), "pthread_mutex_init")
        var attributes = pthread_condattr_t()
        check(pthread_condattr_init(&attributes), "pthread_condattr_init")
        check(pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC), "pthread_condattr_setclock")
        check(pthread_cond_init(condition, &attributes), "pthread_cond_init")
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    func locked<Result>(_ body: () -> Result) -> Result {
        check(pthread_mutex_lock(mutex), "pthread_mutex_lock")
        defer { check(pthread_mutex_unlock(mutex), "pthread_mutex_unlock") }
        return body()
    }

    /// Waits for a notification. The caller must hold the lock.
    func wait() {
        check(pthread_cond_wait(condition, mutex), "pthread_cond_wait")
    }

    /// Waits until `isDone` returns true, or until `deadline` on ``MonotonicClock``. The caller must hold the lock.
    ///
    /// - Returns: The last result of `isDone`.
    func wait(until deadline: MonotonicInstant, _ isDone: () -> Bool) -> Bool {
        let (seconds, nanoseconds) = deadline.nanoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
        var time = timespec(tv_sec: Int(seconds), tv_nsec: Int(nanoseconds))
        while !isDone() {
            let code = pthread_cond_timedwait(condition, mutex, &time)
            if code == ETIMEDOUT { return isDone() }
            check(code, "pthread_cond_timedwait")
        }
        return true
    }

    func notifyAll() {
        check(pthread_cond_broadcast(condition), "pthread_cond_broadcast")
    }

    func notifyOne() {
        check(pthread_cond_signal(condition), "pthread_cond_signal")
    }
}

/// Stops the process if a pthread call failed, which means that it was misused.
package func check(_ code: Int32, _ call: StaticString) {
    precondition(code == 0, "\(call): \(errorText(code))")
}

/// A counting semaphore, like `DispatchSemaphore`. Safe on any thread.
///
/// On Linux, `DispatchSemaphore` measures timeouts on the wall clock: a wait lasts an hour longer if the clock is set
/// back an hour, and ends early if it is set forward.
///
/// `@unchecked Sendable`: `signals` is only accessed under the monitor's lock.
package final class Semaphore: @unchecked Sendable {
    private let monitor = Monitor()
    /// The number of signals not yet consumed.
    private var signals = 0

    package init() {}

    package func signal() {
        monitor.locked { signals += 1 }
        monitor.notifyOne()
    }

    /// Consumes a signal, waiting for one if necessary.
    package func wait(timeout: DispatchTime) -> DispatchTimeoutResult {
        monitor.locked {
            // Both clocks count from boot.
            let deadline = MonotonicInstant(nanoseconds: timeout.uptimeNanoseconds)
            guard monitor.wait(until: deadline, { signals > 0 }) else { return .timedOut }
            signals -= 1
            return .success
        }
    }
}

/// An event that happens once. Any thread may wait for it, with a timeout.
///
/// `@unchecked Sendable`: `isReached` is only accessed under the monitor's lock.
package final class OneTimeEvent: @unchecked Sendable {
    private let monitor = Monitor()
    private var isReached = false

    package init() {}

    package func signal() {
        monitor.locked { isReached = true }
        monitor.notifyAll()
    }

    /// - Returns: False if the event did not happen within `limit`.
    package func wait(atMost limit: TimeAmount) -> Bool {
        let deadline = MonotonicClock.now + limit
        return monitor.locked { monitor.wait(until: deadline) { isReached } }
    }
}
