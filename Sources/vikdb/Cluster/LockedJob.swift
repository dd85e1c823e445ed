import Dispatch
import Glibc
import Synchronization
import VikClient
import VikDB

/// The command of `vikdb lock`: ties its life to the lock, and decides what signals mean. Thread-safe.
final class LockedJob: Sendable {
    static let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM]
    /// Without a running command, a signal ends the process after this long even if its lease is not yet revoked.
    private static let cleanupTime = DispatchTimeInterval.seconds(2)

    private enum Phase {
        case waiting
        /// A signal ended the wait.
        case abandoned(signal: Int32)
        case running(SupervisedCommand)
        case ended(SupervisorLink.Report)
    }

    private struct State {
        var phase = Phase.waiting
        var isInterrupted = false
        /// The lock's expiry as the supervisor knows it; nil once the lock is lost.
        var expiry: ContinuousClock.Instant?
    }

    private let command: [[UInt8]]
    private let ttl: Duration
    private let state = Mutex(State())

    init(_ command: [[UInt8]], ttl: Duration) {
        self.command = command
        self.ttl = ttl
    }

    /// Whether processes of the command are known to run on without the lock.
    var hasSurvivors: Bool {
        state.withLock { if case .ended(let report) = $0.phase { report.hasSurvivors } else { false } }
    }

    /// - Returns: whether to stop waiting for the lock.
    func receive(_ signal: Signals.Received) -> Bool {
        state.withLock { state in
            state.isInterrupted = state.isInterrupted || signal.number == SIGINT
            if case .running(let command) = state.phase {
                command.send(.forward(signal))
                return false
            }
            DispatchQueue.global().asyncAfter(deadline: .now() + Self.cleanupTime) { Signals.die(by: signal.number) }
            guard case .waiting = state.phase else { return false }
            state.phase = .abandoned(signal: signal.number)
            return true
        }
    }

    /// The signal that this process should die of, now that it has released the lock.
    ///
    /// A shell continues its script after Ctrl-C unless the program that it waited for died of SIGINT.
    func fatalSignal(after status: Int32?) -> Int32? {
        state.withLock { state in
            if case .abandoned(let signal) = state.phase { return signal }
            return state.isInterrupted && status == 128 + SIGINT ? SIGINT : nil
        }
    }

    /// Runs the command. Cancellation means that the lock is lost.
    ///
    /// - Returns: its exit status.
    func run(holding lock: VikClient.Lock) async throws -> Int32 {
        let supervised = try state.withLock { state in
            guard case .waiting = state.phase, !Task.isCancelled else { throw CancellationError() }
            let expiry = lock.expiry
            let supervised = try SupervisedCommand(
                command, variables: ["VIKDB_FENCE": Array("\(lock.fence)".utf8)], deadlines(before: expiry))
            (state.phase, state.expiry) = (.running(supervised), expiry)
            return supervised
        }
        let report = await withTaskCancellationHandler {
            await supervised.wait { self.extendDeadlines(of: supervised, lock) }
        } onCancel: {
            state.withLock { $0.expiry = nil }
            supervised.send(.setDeadlines(deadlines(before: min(lock.expiry, .now + gracePeriod))))
        }
        state.withLock { $0.phase = .ended(report) }
        guard report.startError == 0 else {
            throw CommandFailure(Launch.Failure(code: report.startError).sentence(for: command), status: EX_USAGE)
        }
        guard !report.hasExpired else {
            throw VikError(.lockLost, "the lock was lost because its lease could not be renewed in time")
        }
        return report.status
    }

    private var gracePeriod: Duration { ttl / 5 }

    private func extendDeadlines(of supervised: SupervisedCommand, _ lock: VikClient.Lock) {
        // Sent under the mutex, so that a renewal cannot overtake the loss of the lock.
        state.withLock { state in
            let expiry = lock.expiry
            guard let known = state.expiry, known < expiry else { return }
            state.expiry = expiry
            supervised.send(.setDeadlines(deadlines(before: expiry)))
        }
    }

    private func deadlines(before expiry: ContinuousClock.Instant) -> SupervisorLink.Deadlines {
        // In this order, a pause between the two clocks makes the deadlines earlier.
        let (now, left) = (SupervisorLink.Deadlines.now, expiry - .now)
        func time(_ margin: Duration) -> Int64 { now + Int64((left - margin) / .nanoseconds(1)) }
        // Killing takes a moment too.
        return SupervisorLink.Deadlines(terminate: time(gracePeriod), kill: time(ttl / 50))
    }
}
