import Dispatch
import Logging
import Synchronization

/// Tells a client's user that it is waiting for the cluster: once per outage, however many calls wait. Thread-safe.
package final class WaitingNotice: Sendable {
    package struct Style: Sendable {
        /// A shorter wait is not reported. The default allows for an election and a frozen node or two.
        package var delay: Duration = .seconds(7)
        package var explain: @Sendable (VikError) -> String = { $0.message }
        /// For a terminal: replaces the warning with a line that stays up during the wait. An empty text erases it.
        package var showProgress: (@Sendable (String) -> Void)?
    }

    private struct Progress {
        var waitingCalls: Int = 0
        var start: Instant = .now
        var lastError: String?
        var isCheckScheduled: Bool = false
        var isShown: Bool = false
    }

    /// Limits the warnings while some calls succeed and others do not.
    private static let minWarningInterval: Duration = .seconds(30)

    private let style: Style
    private let progress = Mutex(Progress())
    private let hasWarned = Atomic(false)
    private let nextWarning = Mutex(Instant.now)

    init(_ style: Style) {
        self.style = style
    }

    /// Every endpoint has failed, and a call will try them again.
    ///
    /// - Parameter start: when the call began; nil if it has already outlasted its timeout.
    func noteFailure(_ error: VikError, since start: Instant?, _ logger: Logger?) {
        guard style.showProgress == nil else { return progress.withLock { $0.lastError = style.explain(error) } }
        if let start, .now < start + style.delay { return }
        let isDue = nextWarning.withLock { next in
            guard next <= .now, !hasWarned.exchange(true, ordering: .relaxed) else { return false }
            next = .now + Self.minWarningInterval
            return true
        }
        if isDue { logger?.warning("waiting for the cluster: \(style.explain(error))") }
    }

    func noteSuccess(_ logger: Logger?) {
        guard hasWarned.load(ordering: .relaxed), hasWarned.exchange(false, ordering: .relaxed) else { return }
        logger?.info("the cluster serves requests again")
    }

    func beginCall() {
        guard style.showProgress != nil else { return }
        progress.withLock { progress in
            if progress.waitingCalls == 0 { progress.start = .now }
            progress.waitingCalls += 1
            if !progress.isCheckScheduled { scheduleCheck(after: style.delay) }
            progress.isCheckScheduled = true
        }
    }

    func endCall() {
        guard let show = style.showProgress else { return }
        progress.withLock { progress in
            progress.waitingCalls -= 1
            progress.start = .now
            progress.lastError = nil
            if progress.isShown { show("") }
            progress.isShown = false
        }
    }

    /// The check repeats for as long as it finds a call under way.
    private func scheduleCheck(after pause: Duration) {
        DispatchQueue.global().asyncAfter(deadline: .now() + pause / .seconds(1)) { [self] in
            progress.withLock { progress in
                progress.isCheckScheduled = progress.waitingCalls > 0
                guard progress.isCheckScheduled else { return }
                let rest: Duration = progress.start + style.delay - Instant.now
                guard rest <= .zero else { return scheduleCheck(after: rest) }
                style.showProgress?("waiting: \(progress.lastError ?? "no response yet")")
                progress.isShown = true
                scheduleCheck(after: style.delay)
            }
        }
    }
}
