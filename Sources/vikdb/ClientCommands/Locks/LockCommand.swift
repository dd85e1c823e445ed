import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikCommandLine
import VikPlatform
import VikWire

/// `vikdb lock`: runs a command while holding a cluster-wide lock.
struct LockCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock", abstract: "Runs a command while holding a cluster-wide lock.",
        discussion: """
            With this line in the crontab of several machines, the job runs on only one of them, even if their clocks \
            differ:

              vikdb lock nightly -wait 0 -keep 10m -- ./backup.sh

            The lock is a key attached to a lease, which is renewed while the command runs and expires if this machine \
            fails. Waiters are served in order. If the lease cannot be renewed in time or the key is deleted, the \
            command and all its descendants receive SIGTERM, then SIGKILL about a fifth of -ttl later, before the \
            lease expires. They are also killed if vikdb lock itself is killed. It cannot stop another user's \
            processes, such as those started with sudo, and only reports them. docs/locks.md lists what else can \
            outlive the lock.

            SIGTERM, SIGINT and SIGQUIT are passed to all descendants, and the lock is held until the last has exited. \
            SIGHUP, SIGUSR1, SIGUSR2 and SIGALRM go to the command alone. If the command exits normally, the lock is \
            held until its background processes have ended too. Only those in a session of their own, as after \
            setsid, and those that ignore SIGHUP, as most programs do after nohup, are left running without the lock.

            The command gets a fencing token in the environment variable VIKDB_FENCE: a number that increases with \
            each holder of the lock. A resource that rejects older fencing tokens is safe even if the whole machine \
            pauses.

            The exit status is the command's own, 2 if another client holds the lock, or 4 if the lock was lost or no \
            node responds. Once the command has reached the cluster, it keeps waiting for the lock through any outage. \
            Other errors have the statuses that vikdb -help lists.
            """)

    private static let times: ClosedRange<Duration> = .zero...FlagValues.lifetimes.upperBound

    @Argument(help: "The key to use as the lock.")
    var name: String

    @Option(
        name: .both("wait"),
        help: .time(
            "How long to wait for the lock; 0 does not wait. If no node responds, the command may take -timeout "
                + "longer.", in: LockCommand.times,
            default: "forever"),
        transform: FlagValues.duration(LockCommand.times))
    var wait: Duration?

    @Option(
        name: .both("keep"),
        help: .time(
            "Hold the lock at least this long, even if the command exits sooner (unless this machine fails).",
            in: LockCommand.times, default: "0"),
        transform: FlagValues.duration(LockCommand.times))
    var keep: Duration = .zero

    @Option(
        name: .both("ttl"),
        help: .value("time", "How soon the lock expires if this machine fails. From 5s to 1h.", default: "30s"),
        transform: FlagValues.duration(.seconds(5) ... .seconds(3_600)))
    var ttl: Duration = .seconds(30)

    @Option(
        name: .both("value"),
        help: .value(
            "text", "The value of the lock's key while it is held, such as a leader's address.",
            default: "host name and process id"))
    var value: String?

    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    @Argument(parsing: .postTerminator, help: "The command to run, after --.")
    var command: [String] = []

    var mayWaitMidLine: Bool { true }

    func validate() throws {
        guard !command.isEmpty else {
            throw ValidationError("expected a command after --, as in vikdb lock name -- ls")
        }
    }

    func run(_ db: VikClient) async throws {
        var options = VikClient.LockOptions(ttl: ttl, wait: wait)
        options.value = value?.vikBytes
        options.minimumHold = keep
        options.allowsUpdates = true
        options.whenHeld = nameHolder
        let key = try keys.key(name)
        let job = LockedJob(Arguments.all.suffix(command.count), ttl: options.ttl)
        // The handler must be in place before the task exists, so it cancels the task by ending this stream.
        let (interruptions, interrupt) = AsyncStream<Never>.makeStream()
        try Signals.handle(LockedJob.signals) { signal in
            let stopsWaiting = job.receive(signal)
            if stopsWaiting { interrupt.finish() }
        }
        let work = Task { [options] in
            try await db.withLock(key, options: options) { lock in try await job.run(holding: lock) }
        }
        Task {
            for await _ in interruptions {}
            work.cancel()
        }
        let result = await work.result
        if let signal = job.fatalSignal(after: try? result.get()) {
            StandardError.drain()
            Signals.die(by: signal)
        }
        switch result {
        case .success(let status): if status != 0 { throw CommandFailure("", status: status) }
        case .failure(let error as VikError): throw failure(error, job)
        case .failure(let error): throw error
        }
    }

    private func failure(_ error: VikError, _ job: LockedJob) -> CommandFailure {
        switch error.code {
        // Another holder is an ordinary outcome, so only the exit status reports it.
        case .lockHeld: return CommandFailure("", status: ClusterStatus.conditionFailed)
        case .lockLost:
            let fate = job.hasSurvivors ? "could not be stopped entirely" : "was stopped"
            return CommandFailure("\(error.message); the command \(fate)", status: ClusterStatus.unavailable)
        default: return CommandFailure(error)
        }
    }

    /// Reports who holds the lock, but only in a terminal, because cron would mail any output.
    @Sendable private func nameHolder(_ key: VikClient.Entry) {
        guard key.lease != nil || key.expiresIn != nil, isatty(STDERR_FILENO) == 1 else { return }
        let holder = LogText.escaped(key.value.description)
        StandardError.write(line: "vikdb lock: \(holder) has the lock" + (wait == .zero ? "" : ", waiting"))
    }
}
