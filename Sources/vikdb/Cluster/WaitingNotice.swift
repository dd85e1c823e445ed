import Dispatch
import Glibc
import Synchronization
import VikClient
import VikDB

/// Reports on standard error what a slow command is waiting for. On a terminal the notice stays up during the wait.
/// Otherwise it is printed once, and only if there was an error.
enum WaitingNotice {
    private struct State {
        /// Whether a request is under way.
        var isWaiting = false
        /// Why the request has not succeeded yet.
        var trouble: String?
        var start: UInt64 = 0
        /// Whether a check is scheduled.
        var isWatched = false
        var isSaid = false
    }

    private static let state = Mutex(State())
    private static let isTerminal = isatty(STDERR_FILENO) == 1
    /// In nanoseconds. A request that completes sooner prints no notice.
    private static let delay: UInt64 = 700_000_000

    @Sendable static func observe(_ event: WaitEvent) {
        switch event {
        case .began: begin()
        case .retrying(let error): state.withLock { $0.trouble = CommandFailure(error).sentence }
        case .ended: end()
        }
    }

    private static func begin() {
        state.withLock { state in
            state.isWaiting = true
            state.start = MonotonicClock.nanoseconds
            if !state.isWatched { look(after: delay) }
            state.isWatched = true
        }
    }

    private static func end() {
        state.withLock { state in
            state.isWaiting = false
            state.trouble = nil
            guard state.isSaid, isTerminal else { return }
            StandardError.writeProgress("")
            state.isSaid = false
        }
    }

    private static func look(after nanoseconds: UInt64) {
        DispatchQueue.global().asyncAfter(deadline: .now() + .nanoseconds(Int(nanoseconds))) {
            state.withLock { state in
                state.isWatched = state.isWaiting
                guard state.isWaiting else { return }
                let passed = MonotonicClock.nanoseconds - state.start
                if passed >= delay { say(&state) }
                look(after: passed >= delay ? delay : delay - passed)
            }
        }
    }

    private static func say(_ state: inout State) {
        if isTerminal {
            StandardError.writeProgress("waiting: \(LogText.escaped(state.trouble ?? "no response yet"))")
        } else if !state.isSaid, let trouble = state.trouble {
            StandardError.write(line: "vikdb: waiting: \(LogText.escaped(trouble))")
        } else {
            return
        }
        state.isSaid = true
    }
}
