import Dispatch
import Glibc
import Synchronization
import VikClient
import VikPlatform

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
        /// Whether SIGINT has arrived.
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
        state.withLock { state in
            guard case .ended(let report) = state.phase else { return false }
            return report.hasSurvivors
        }
    }

    /// Forwards a signal to the running command. Before or after the command, the signal ends this process instead.
    ///
    /// - Returns: whether to stop waiting for the lock.
    func receive(_ signal: Signals.Received) -> Bool {
        state.withLock { state in
            if signal.number == SIGINT { state.isInterrupted = true }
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
            let statusAfterInterrupt: Int32 = 128 + SIGINT
            guard state.isInterrupted, status == statusAfterInterrupt else { return nil }
            return SIGINT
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
            state.phase = .running(supervised)
            state.expiry = expiry
            return supervised
        }
        let report = await withTaskCancellationHandler {
            await supervised.wait { self.extendDeadlines(of: supervised, lock) }
        } onCancel: {
            state.withLock { $0.expiry = nil }
            // This makes SIGTERM due at once, and SIGKILL before the grace period or the lease ends.
            let end = min(lock.expiry, .now + gracePeriod)
            supervised.send(.setDeadlines(deadlines(before: end)))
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

    /// How long before the lock expires the command gets SIGTERM.
    private var gracePeriod: Duration { ttl / 5 }
    /// How long before the lock expires the command gets SIGKILL, since killing takes a moment too.
    private var killMargin: Duration { ttl / 50 }

    /// Moves the supervisor's deadlines if the lease was renewed, unless the lock is already lost.
    private func extendDeadlines(of supervised: SupervisedCommand, _ lock: VikClient.Lock) {
        // Sent under the mutex, so that a renewal cannot overtake the loss of the lock.
        state.withLock { state in
            let expiry = lock.expiry
            guard let known = state.expiry, known < expiry else { return }
            state.expiry = expiry
            supervised.send(.setDeadlines(deadlines(before: expiry)))
        }
    }

    /// When the supervisor must signal the command, by its own clock, so that the command is gone by `expiry`.
    private func deadlines(before expiry: ContinuousClock.Instant) -> SupervisorLink.Deadlines {
        // The supervisor's clock is read first. A pause between the two readings then makes the deadlines earlier,
        // which is safe, instead of later.
        let now = SupervisorLink.Deadlines.now
        let left = expiry - .now
        func time(_ margin: Duration) -> Int64 {
            let nanoseconds: Double = (left - margin) / .nanoseconds(1)
            return now + Int64(nanoseconds)
        }
        return SupervisorLink.Deadlines(terminate: time(gracePeriod), kill: time(killMargin))
    }
}
