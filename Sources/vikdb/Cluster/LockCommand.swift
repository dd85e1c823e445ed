import ArgumentParser
import FoundationEssentials
import Glibc
import VikClient
import VikDB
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
            lease expires. They are also killed if vikdb lock is. Processes that it may not signal, as under sudo, are \
            reported and run on; docs/locks.md lists all limits.

            SIGTERM, SIGINT and SIGQUIT are passed to all descendants, and the lock is held until the last has exited. \
            SIGHUP, SIGUSR1, SIGUSR2 and SIGALRM go to the command alone. If the command exits normally, its \
            background processes are left running, without the lock.

            The command gets a fencing token in the environment variable VIKDB_FENCE: a number that increases with \
            each holder of the lock. A resource that rejects older tokens is safe even if the whole machine pauses.

            The exit status is the command's own, 2 if another client holds the lock, or 4 if the lock was lost or no \
            node responds. Once one has responded, waiting outlasts outages. Other errors have the statuses \
            that vikdb -help lists.
            """)

    @Argument(help: "The key to use as the lock.")
    var name: String

    @Option(
        name: .both("wait"),
        help: .value(
            "time", "How long to wait for the lock, such as 30, 10m or 2h; 0 does not wait. An outage adds -timeout.",
            default: "forever"),
        transform: FlagValues.duration(0...WireLimits.lifetimes.upperBound))
    var wait: UInt64?

    @Option(
        name: .both("keep"),
        help: .value(
            "time",
            "Hold the lock at least this long, even if the command exits sooner (unless this machine fails).",
            default: "0"),
        transform: FlagValues.duration(0...WireLimits.lifetimes.upperBound))
    var keep: UInt64 = 0

    @Option(
        name: .both("ttl"),
        help: .value("time", "How soon the lock expires if this machine fails: 5s to 1h.", default: "30s"),
        transform: FlagValues.duration(5_000...3_600_000))
    var ttl: UInt64 = 30_000

    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    @Argument(parsing: .postTerminator, help: "The command to run, after --.")
    var command: [String] = []

    func validate() throws {
        guard !command.isEmpty else {
            throw ValidationError("expected a command after --, as in vikdb lock name -- ls")
        }
    }

    func run(_ db: VikClient) async throws {
        var options = VikClient.LockOptions(ttl: .milliseconds(ttl), wait: wait.map { .milliseconds($0) })
        options.minimumHold = .milliseconds(keep)
        options.allowsUpdates = true
        options.whenHeld = nameHolder
        let key = try keys.key(name)
        let job = LockedJob(Arguments.all.suffix(command.count), ttl: options.ttl)
        let (interruptions, interrupt) = AsyncStream<Never>.makeStream()
        try Signals.handle(LockedJob.signals) { if job.receive($0) { interrupt.finish() } }
        let work = Task { [options] in try await db.withLock(key, options: options) { try await job.run(holding: $0) } }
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
        case .lockHeld: CommandFailure("", status: ClusterStatus.conditionFailed)
        case .lockLost:
            CommandFailure(
                "\(error.message); the command \(job.hasSurvivors ? "could not be stopped entirely" : "was stopped")",
                status: ClusterStatus.unavailable)
        default: CommandFailure(error)
        }
    }

    /// Outside a terminal it reports only problems, because cron would mail the output.
    @Sendable private func nameHolder(_ key: VikClient.Entry) {
        if key.lease == nil, key.expiresIn == nil {
            StandardError.write(
                line: "vikdb lock: the key has no lease or time to live, so it stays locked until it is deleted")
        } else if isatty(STDERR_FILENO) == 1 {
            let holder = LogText.escaped(key.value.description)
            StandardError.write(line: "vikdb lock: \(holder) has the lock" + (wait == 0 ? "" : ", waiting"))
        }
    }
}
