import Glibc
import NIOCore
import VikClientCommands
import VikDB
import VikPlatform

/// Waits for the signals that stop the node, SIGTERM and SIGINT, and reports SIGHUP to the caller.
///
/// Create it on the main thread before any other thread starts, so that all threads inherit the signal mask. Call
/// ``wait(whenHungUp:)`` and ``restoreDefaults()`` on the main thread; ``end()`` is safe on any thread.
struct TerminationSignals: Sendable {
    private static let stopSignals = SignalSet([SIGTERM, SIGINT])
    private static let awaitedSignals = SignalSet([SIGTERM, SIGINT, SIGHUP])
    /// How often the thread that watches a startup step checks whether the step is over.
    private static let pollInterval: TimeAmount = .milliseconds(20)

    private let mainThread = pthread_self()

    init() {
        Self.awaitedSignals.block()
        // Writing to a closed connection must be an error, not a signal.
        signal(SIGPIPE, SIG_IGN)
        // The same goes for exceeding the file size limit, `ulimit -f`.
        signal(SIGXFSZ, SIG_IGN)
        if Signals.isFirstProcess {
            // PID 1 inherits orphans, such as those left by probes. Ignoring SIGCHLD makes the kernel reap them, except
            // for those that have already exited.
            signal(SIGCHLD, SIG_IGN)
            while waitpid(-1, nil, WNOHANG) > 0 {}
            for number in [SIGQUIT, SIGUSR1, SIGUSR2] { Signals.exitAtOnce(on: number) }
        }
    }

    /// Waits for a signal and returns its name.
    func wait(whenHungUp: () -> Void) -> String {
        while true {
            switch Self.awaitedSignals.wait() {
            case SIGINT: return "SIGINT"
            case SIGTERM: return "SIGTERM"
            default: whenHungUp()
            }
        }
    }

    /// Runs a startup step, which is slow if the log is large and never returns if a disk hangs. Meanwhile SIGTERM or
    /// SIGINT terminates the process immediately, since the node has made no promises yet.
    ///
    /// - Parameter isOver: `body` signals it before it lets the node make a promise. Later signals stay pending.
    func endingWhile<Result>(
        until isOver: OneTimeEvent = OneTimeEvent(), _ body: () throws(StartError) -> Result
    ) throws(StartError) -> Result {
        let watcherEnd = OneTimeEvent()
        // If the system cannot create a thread, `body` runs unwatched.
        let isWatched = DetachedThread.run {
            Self.endIfSignalled(before: isOver)
            watcherEnd.signal()
        }
        defer {
            isOver.signal()
            if isWatched { _ = watcherEnd.wait(atMost: Self.pollInterval * 20) }
        }
        return try body()
    }

    private static func endIfSignalled(before endOfStep: OneTimeEvent) {
        while !endOfStep.wait(atMost: .zero) {
            guard let number = stopSignals.wait(atMost: pollInterval) else { continue }
            if endOfStep.wait(atMost: .zero) {
                // The node may be serving already, so the signal is left pending for an orderly stop.
                kill(getpid(), number)
                return
            }
            let name = number == SIGINT ? "SIGINT" : "SIGTERM"
            StandardError.end("vikdb: stopped by \(name) before the node had started", status: EXIT_SUCCESS)
        }
    }

    /// Makes ``wait(whenHungUp:)`` return as if SIGTERM had arrived.
    func end() {
        pthread_kill(mainThread, SIGTERM)
    }

    /// From now on SIGTERM and SIGINT terminate the process immediately.
    func restoreDefaults() {
        if Signals.isFirstProcess { for number in [SIGTERM, SIGINT] { Signals.exitAtOnce(on: number) } }
        Self.stopSignals.unblock()
    }
}
