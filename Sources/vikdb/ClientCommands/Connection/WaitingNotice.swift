import Dispatch
import Glibc
import NIOCore
import Synchronization
import VikClient
import VikPlatform

/// Reports on standard error what a slow command is waiting for. On a terminal the notice stays up during the wait.
/// Otherwise it is printed once, and only if there was an error.
enum WaitingNotice {
    private struct State {
        /// Whether a request is under way.
        var isWaiting = false
        /// Why the request has not succeeded yet.
        var lastError: String?
        var start: MonotonicInstant = .distantPast
        var isCheckScheduled = false
        /// Whether the notice has been printed and not erased.
        var isShown = false
    }

    private static let state = Mutex(State())
    private static let isTerminal = isatty(STDERR_FILENO) == 1
    /// A request that completes sooner prints no notice.
    private static let delay: TimeAmount = .milliseconds(700)

    @Sendable static func observe(_ event: WaitEvent) {
        switch event {
        case .began: begin()
        case .retrying(let error): state.withLock { $0.lastError = CommandFailure(error).sentence }
        case .ended: end()
        }
    }

    private static func begin() {
        state.withLock { state in
            state.isWaiting = true
            state.start = MonotonicClock.now
            if !state.isCheckScheduled { scheduleCheck(after: delay) }
            state.isCheckScheduled = true
        }
    }

    private static func end() {
        state.withLock { state in
            state.isWaiting = false
            state.lastError = nil
            guard state.isShown, isTerminal else { return }
            StandardError.writeProgress("")
            state.isShown = false
        }
    }

    /// After `pause`, shows the notice if the current request has taken at least ``delay``. The check repeats for as
    /// long as it finds a request under way.
    private static func scheduleCheck(after pause: TimeAmount) {
        DispatchQueue.global().asyncAfter(deadline: .now() + .nanoseconds(Int(pause.nanoseconds))) {
            state.withLock { state in
                state.isCheckScheduled = state.isWaiting
                guard state.isWaiting else { return }
                let passed = MonotonicClock.now - state.start
                if passed >= delay {
                    show(&state)
                    scheduleCheck(after: delay)
                } else {
                    scheduleCheck(after: delay - passed)
                }
            }
        }
    }

    private static func show(_ state: inout State) {
        if isTerminal {
            StandardError.writeProgress("waiting: \(LogText.escaped(state.lastError ?? "no response yet"))")
        } else if !state.isShown, let error = state.lastError {
            StandardError.write(line: "vikdb: waiting: \(LogText.escaped(error))")
        } else {
            return
        }
        state.isShown = true
    }
}
