import Glibc
import NIOCore

/// A set of signals. Blocking them affects the calling thread, and the threads that it starts afterwards.
package struct SignalSet: Sendable {
    package private(set) var rawValue: sigset_t = sigset_t()

    package init(_ numbers: [Int32]) {
        sigemptyset(&rawValue)
        for number in numbers { sigaddset(&rawValue, number) }
    }

    static var all: SignalSet {
        var signals = SignalSet([])
        sigfillset(&signals.rawValue)
        return signals
    }

    /// The exit status that a shell reports for a process that this signal has killed.
    package static func exitStatus(for number: Int32) -> Int32 { 128 + number }

    package func block() {
        var signals = rawValue
        pthread_sigmask(SIG_BLOCK, &signals, nil)
    }

    package func unblock() {
        var signals = rawValue
        pthread_sigmask(SIG_UNBLOCK, &signals, nil)
    }

    /// Blocks these signals while `body` runs, and then restores the earlier mask.
    func whileBlocked<Value>(_ body: () -> Value) -> Value {
        var signals = rawValue
        var earlier = sigset_t()
        pthread_sigmask(SIG_BLOCK, &signals, &earlier)
        defer { pthread_sigmask(SIG_SETMASK, &earlier, nil) }
        return body()
    }

    /// Waits for one of these signals, and returns its number. Every thread must have blocked them, or the signal may
    /// take its default action on another thread.
    package func wait() -> Int32 {
        var signals = rawValue
        var number: Int32 = 0
        while sigwait(&signals, &number) != 0 {}
        return number
    }

    /// Like ``wait()``, but returns nil after `timeout`, or if the handler of another signal interrupts the wait.
    package func wait(atMost timeout: TimeAmount) -> Int32? {
        var signals = rawValue
        var time = timespec(timeout)
        let number = sigtimedwait(&signals, nil, &time)
        return number > 0 ? number : nil
    }
}
