import Dispatch
import Glibc
import Synchronization
import VikDB

/// Ends the process in good order on SIGINT, SIGTERM and SIGHUP, whatever the main thread is waiting for.
enum Interruption {
    private static let actions = Mutex<[@Sendable () -> Void]>([])
    /// Locked for good by a signal, so that the main thread cannot report the killed nodes as an error.
    private static let gate = Mutex(())
    private static let interception = Mutex(Interception())
    /// `timeout` signals both a process and its group, which is not a second request.
    private static let echoTime: Duration = .milliseconds(200)

    private struct Interception {
        var handler: (@Sendable () -> Void)?
        var signal: Int32?
    }

    private static let watcher: Void = {
        let signals = SignalSet([SIGINT, SIGTERM] + (isHangUpIgnored() ? [] : [SIGHUP]))
        signals.block()
        DispatchQueue(label: "signals").async {
            var number = signals.wait()
            if intercept(number) {
                let end = ContinuousClock.now + echoTime
                repeat { number = signals.wait() } while .now < end
            }
            gate.withLock { _ in
                for action in actions.withLock({ $0 }).reversed() { action() }
                _exit(SignalSet.exitStatus(for: number))
            }
        }
    }()

    /// Call it on the main thread before any other thread starts, so that all threads inherit the signal mask.
    static func watch() {
        _ = watcher
    }

    /// Actions run on another thread, the latest first.
    static func onSignal(_ action: @escaping @Sendable () -> Void) {
        actions.withLock { $0.append(action) }
    }

    /// A signal waits until `body` is done. After a signal, this never returns. Calls must not be nested.
    static func postponed<Value: Sendable>(during body: () throws -> Value) rethrows -> Value {
        try gate.withLock { _ in try body() }
    }

    /// During `body`, the first signal calls `handler` on another thread instead of ending the process.
    static func intercepting<Value>(_ body: () throws -> Value, onSignal handler: @escaping @Sendable () -> Void)
        rethrows -> Value
    {
        interception.withLock { $0.handler = handler }
        defer { interception.withLock { $0.handler = nil } }
        return try body()
    }

    static var interceptedSignal: Int32? { interception.withLock { $0.signal } }

    private static func intercept(_ signal: Int32) -> Bool {
        interception.withLock { interception in
            guard let handler = interception.handler else { return false }
            interception.signal = signal
            handler()
            return true
        }
    }

    /// As under nohup.
    private static func isHangUpIgnored() -> Bool {
        let handler = signal(SIGHUP, SIG_IGN)
        signal(SIGHUP, handler)
        return handler != nil
    }
}
