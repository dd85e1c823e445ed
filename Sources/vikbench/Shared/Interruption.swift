import Dispatch
import Glibc
import Synchronization
import VikDB

/// Ends the process in good order on SIGINT, SIGTERM and SIGHUP, whatever the main thread is waiting for.
enum Interruption {
    private static let actions = Mutex<[@Sendable () -> Void]>([])
    /// Locked for good by a signal, so that the main thread cannot report the killed nodes as an error.
    private static let gate = Mutex(())

    private static let watcher: Void = {
        let signals = SignalSet([SIGINT, SIGTERM] + (isHangUpIgnored() ? [] : [SIGHUP]))
        signals.block()
        DispatchQueue(label: "signals").async {
            let number = signals.wait()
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

    /// As under nohup.
    private static func isHangUpIgnored() -> Bool {
        let handler = signal(SIGHUP, SIG_IGN)
        signal(SIGHUP, handler)
        return handler != nil
    }
}
