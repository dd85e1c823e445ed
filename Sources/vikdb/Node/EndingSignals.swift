import Glibc
import VikDB

/// Waits for the signals that stop the node, SIGTERM and SIGINT, and reports SIGHUP to the caller.
///
/// Create it on the main thread before any other thread starts, so that all threads inherit the signal mask. Call
/// ``wait(whenHungUp:)`` and ``restoreDefaults()`` on the main thread; ``end()`` is safe on any thread.
struct TerminationSignals: Sendable {
    private let mainThread = pthread_self()

    init() {
        var signals = Self.set(SIGTERM, SIGINT, SIGHUP)
        pthread_sigmask(SIG_BLOCK, &signals, nil)
        // Writing to a closed connection must be an error, not a signal.
        signal(SIGPIPE, SIG_IGN)
        // The same goes for exceeding the file size limit, `ulimit -f`.
        signal(SIGXFSZ, SIG_IGN)
        if Self.isFirstProcess {
            // PID 1 inherits orphans, such as those left by probes. Ignoring SIGCHLD makes the kernel reap them, except
            // for those that have already exited.
            signal(SIGCHLD, SIG_IGN)
            while waitpid(-1, nil, WNOHANG) > 0 {}
            for number in [SIGQUIT, SIGUSR1, SIGUSR2] { Self.endAtOnce(on: number) }
        }
    }

    /// Whether this is PID 1 of a container, for which signals have no default action.
    private static var isFirstProcess: Bool { getpid() == 1 }

    /// Makes the signal exit the process with the status that a shell would report.
    private static func endAtOnce(on number: Int32) {
        signal(number) { _exit(128 + $0) }
    }

    /// Waits for a signal and returns its name.
    func wait(whenHungUp: () -> Void) -> String {
        var signals = Self.set(SIGTERM, SIGINT, SIGHUP)
        while true {
            var number: Int32 = 0
            guard sigwait(&signals, &number) == 0 else { continue }
            switch number {
            case SIGINT: return "SIGINT"
            case SIGTERM: return "SIGTERM"
            default: whenHungUp()
            }
        }
    }

    /// Runs a startup step, which is slow if the log is large and never returns if a disk hangs. Meanwhile SIGTERM or
    /// SIGINT terminates the process immediately, since the node has made no promises yet.
    func endingWhile<Result>(_ body: () throws(StartError) -> Result) throws(StartError) -> Result {
        let isOver = OneTimeEvent()
        let watcherEnd = OneTimeEvent()
        // If the system cannot create a thread, `body` runs unwatched.
        let isWatched = DetachedThread.run {
            while !isOver.wait(milliseconds: 0) { Self.endIfSignalled(withinMilliseconds: Self.pauseMilliseconds) }
            watcherEnd.signal()
        }
        defer {
            isOver.signal()
            if isWatched { _ = watcherEnd.wait(milliseconds: 20 * UInt64(Self.pauseMilliseconds)) }
        }
        return try body()
    }

    private static let pauseMilliseconds = 20

    private static func endIfSignalled(withinMilliseconds limit: Int) {
        var signals = set(SIGTERM, SIGINT)
        var time = timespec(tv_sec: 0, tv_nsec: limit * 1_000_000)
        let number = sigtimedwait(&signals, nil, &time)
        guard number > 0 else { return }
        let name = number == SIGINT ? "SIGINT" : "SIGTERM"
        StandardError.end("vikdb: stopped by \(name) before the node had started", status: EXIT_SUCCESS)
    }

    /// Makes ``wait(whenHungUp:)`` return as if SIGTERM had arrived.
    func end() {
        pthread_kill(mainThread, SIGTERM)
    }

    /// From now on SIGTERM and SIGINT terminate the process immediately.
    func restoreDefaults() {
        if Self.isFirstProcess { for number in [SIGTERM, SIGINT] { Self.endAtOnce(on: number) } }
        var signals = Self.set(SIGTERM, SIGINT)
        pthread_sigmask(SIG_UNBLOCK, &signals, nil)
    }

    private static func set(_ numbers: Int32...) -> sigset_t {
        var signals = sigset_t()
        sigemptyset(&signals)
        for number in numbers { sigaddset(&signals, number) }
        return signals
    }
}
